//! Reading a table forwards, block by block.

use bytes::Bytes;

use super::{block::BlockCursor, blocks::Blocks, cache::Caching, format::Handle, reader::Table};
use crate::lsm::{
    error::Result,
    key_version::{KeyVersion, Seq},
};

/// A cursor in a table: before the first version, on one, or behind the last. It does not hold the
/// table; every call receives it.
pub(crate) struct TableCursor {
    blocks: Blocks,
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
        let tail = table.tail().await?;
        let mut cursor = TableCursor {
            blocks: Blocks::new(caching),
            next: table.find(tail, key, seq)?,
            block: None,
        };
        cursor.load(table).await?;
        if let Some((handle, block)) = &mut cursor.block {
            block
                .seek(key, seq)
                .map_err(|error| table.block_error(*handle, error))?;
            if block.entry().is_none() {
                // The target lies between the last version of this block and its index entry.
                cursor.next_block(table).await?;
            }
        }
        Ok(cursor)
    }

    /// Returns a cursor on the first version.
    pub(crate) async fn first(table: &Table, caching: Caching) -> Result<TableCursor> {
        let mut cursor = TableCursor {
            blocks: Blocks::new(caching),
            next: 0,
            block: None,
        };
        cursor.next_block(table).await?;
        Ok(cursor)
    }

    /// The version under the cursor.
    pub(crate) fn entry(&self) -> Option<KeyVersion<'_>> {
        self.block.as_ref()?.1.entry()
    }

    /// The key and the number of that version.
    pub(crate) fn version(&self) -> Option<(&[u8], Seq)> {
        self.block.as_ref()?.1.version()
    }

    /// The value under the cursor, which shares the block's memory; `None` for a tombstone.
    pub(crate) fn value(&self) -> Option<Bytes> {
        self.block.as_ref()?.1.value()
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
