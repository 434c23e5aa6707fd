//! Reading a table forwards, block by block.

use bytes::Bytes;

use super::{
    block::BlockCursor,
    blocks::Blocks,
    cache::Caching,
    format::Handle,
    reader::Table,
    value_blocks::{ValueReader, ValueReference},
};
use crate::lsm::{
    error::Result,
    key_version::{KeyVersion, Seq, ValuePart},
};

/// A cursor in a table: before the first version, on one, or behind the last. It does not hold the
/// table; every call receives it.
pub(crate) struct TableCursor {
    blocks: Blocks,
    values: ValueReader,
    /// The number of the next block.
    next: usize,
    /// The current block; `None` before the first and behind the last.
    block: Option<(Handle, BlockCursor)>,
}

impl TableCursor {
    /// Returns a cursor on the first version at or behind `(key, seq)`.
    pub(crate) async fn seek(
        table: &Table,
        key: &[u8],
        seq: Seq,
        caching: Caching,
    ) -> Result<TableCursor> {
        let mut cursor = TableCursor::new(caching);
        cursor.seek_forward(table, key, seq, caching).await?;
        Ok(cursor)
    }

    /// Returns a cursor on the first version.
    pub(crate) async fn first(table: &Table, caching: Caching) -> Result<TableCursor> {
        let mut cursor = TableCursor::new(caching);
        cursor.next_block(table).await?;
        Ok(cursor)
    }

    fn new(caching: Caching) -> Self {
        TableCursor {
            blocks: Blocks::new(caching),
            values: ValueReader::new(caching),
            next: 0,
            block: None,
        }
    }

    /// Moves to the first version at or behind `(key, seq)`, which must lie ahead. A seek past whole blocks is a lookup, however
    /// long the scan has been: it uses the cache in this way.
    pub(crate) async fn seek_forward(
        &mut self,
        table: &Table,
        key: &[u8],
        seq: Seq,
        caching: Caching,
    ) -> Result<()> {
        let slot = table.find(table.tail().await?, key, seq, self.next.checked_sub(1))?;
        if slot > self.next {
            self.blocks = Blocks::new(caching);
        }
        if slot >= self.next {
            self.next = slot;
            self.load(table).await?;
        }
        if let Some((handle, block)) = &mut self.block {
            block
                .seek(key, seq)
                .map_err(|error| table.block_error(*handle, error))?;
            if block.entry().is_none() {
                // The target lies between the last version of this block and its index entry.
                self.next_block(table).await?;
            }
        }
        Ok(())
    }

    /// The version under the cursor. It may have [a reference](Self::reference) in place of its value.
    pub(crate) fn entry(&self) -> Option<KeyVersion<'_>> {
        self.block.as_ref()?.1.entry()
    }

    /// The key and the number of that version.
    pub(crate) fn version(&self) -> Option<(&[u8], Seq)> {
        self.block.as_ref()?.1.version()
    }

    /// Returns at least this part of the value under the cursor, which shares the memory of a block;
    /// `None` for a tombstone.
    pub(crate) async fn value(&mut self, table: &Table, part: ValuePart) -> Result<Option<Bytes>> {
        let block = self.block.as_ref();
        match block.and_then(|(handle, block)| Some((*handle, block.value()?))) {
            Some((from, stored)) => self.values.read(table, from, stored, part).await.map(Some),
            None => Ok(None),
        }
    }

    /// Returns the place of the value under the cursor; `None` unless it is in a value block.
    pub(crate) async fn reference(&self, table: &Table) -> Result<Option<ValueReference>> {
        let block = self
            .block
            .as_ref()
            .filter(|(_, block)| block.is_reference());
        match block.and_then(|(handle, block)| Some((*handle, block.value()?))) {
            Some((from, stored)) => {
                ValueReference::decode(table, table.tail().await?, from, &stored.bytes).map(Some)
            }
            None => Ok(None),
        }
    }

    /// Moves to the next version of the same block. False if there is none: [`Self::next_block`]
    /// must follow.
    pub(crate) fn step(&mut self, table: &Table) -> Result<bool> {
        let Some((handle, block)) = &mut self.block else {
            return Ok(false);
        };
        block
            .advance()
            .map_err(|error| table.block_error(*handle, error))?;
        Ok(block.version().is_some())
    }

    /// Moves to the first version of the next block, or behind the last version of all.
    pub(crate) async fn next_block(&mut self, table: &Table) -> Result<()> {
        self.load(table).await?;
        if let Some((handle, block)) = &mut self.block {
            block
                .advance()
                .map_err(|error| table.block_error(*handle, error))?;
        }
        Ok(())
    }

    /// Reads the next block. The cursor is then before its first version.
    async fn load(&mut self, table: &Table) -> Result<()> {
        let Some(handle) = table.tail().await?.index.handle(self.next) else {
            self.block = None;
            return Ok(());
        };
        self.next += 1;
        let loaded = self.blocks.read(table, handle).await?;
        match &mut self.block {
            Some((current, cursor)) => {
                *current = handle;
                cursor.reset(loaded);
            }
            none => *none = Some((handle, BlockCursor::new(loaded))),
        }
        Ok(())
    }
}
