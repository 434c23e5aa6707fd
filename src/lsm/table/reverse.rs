//! Reading a table backwards, block by block.

use bytes::Bytes;

use super::{
    block::{Block, ReverseBlockCursor},
    blocks::Blocks,
    cache::Caching,
    format::Handle,
    reader::Table,
    value_blocks::ValueReader,
};
use crate::lsm::{
    error::Result,
    key_version::{KeyVersion, Seq, ValuePart},
};

/// A cursor that moves towards the beginning of a table: on a version, or before the first. It does
/// not hold the table; every call receives it.
pub(crate) struct ReverseTableCursor {
    blocks: Blocks,
    values: ValueReader,
    /// The number of the current block.
    slot: usize,
    /// The current block; `None` before the first.
    block: Option<(Handle, ReverseBlockCursor)>,
}

impl ReverseTableCursor {
    /// Returns a cursor on the last version in front of `(key, seq)`.
    pub(crate) async fn before(
        table: &Table,
        key: &[u8],
        seq: Seq,
        caching: Caching,
    ) -> Result<ReverseTableCursor> {
        let tail = table.tail().await?;
        // All versions of the blocks before this one are in front of the target.
        let slot = table.find(tail, key, seq, None)?;
        let mut cursor = ReverseTableCursor::at(slot, caching);
        if slot == tail.index.len() {
            cursor.previous_block(table).await?;
            return Ok(cursor);
        }
        let (handle, block) = cursor.load(table).await?;
        let placed = ReverseBlockCursor::before(block, key, seq);
        let placed = placed.map_err(|error| table.block_error(handle, error))?;
        let is_here = placed.entry().is_some();
        cursor.block = Some((handle, placed));
        if !is_here {
            cursor.previous_block(table).await?;
        }
        Ok(cursor)
    }

    /// Returns a cursor on the last version.
    pub(crate) async fn last(table: &Table, caching: Caching) -> Result<ReverseTableCursor> {
        let blocks = table.tail().await?.index.len();
        let mut cursor = ReverseTableCursor::at(blocks, caching);
        cursor.previous_block(table).await?;
        Ok(cursor)
    }

    fn at(slot: usize, caching: Caching) -> Self {
        ReverseTableCursor {
            blocks: Blocks::new(caching),
            values: ValueReader::new(caching),
            slot,
            block: None,
        }
    }

    /// The version under the cursor. It may have a reference in place of its value.
    pub(crate) fn entry(&self) -> Option<KeyVersion<'_>> {
        self.block.as_ref()?.1.entry()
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

    /// Moves to the previous version of the same block. False if there is none:
    /// [`Self::previous_block`] must follow.
    pub(crate) fn step(&mut self, table: &Table) -> Result<bool> {
        let Some((handle, block)) = &mut self.block else {
            return Ok(false);
        };
        block
            .retreat()
            .map_err(|error| table.block_error(*handle, error))?;
        Ok(block.entry().is_some())
    }

    /// Moves to the last version of the previous block, or before the first version of all.
    pub(crate) async fn previous_block(&mut self, table: &Table) -> Result<()> {
        self.block = None;
        let Some(slot) = self.slot.checked_sub(1) else {
            return Ok(());
        };
        self.slot = slot;
        let (handle, block) = self.load(table).await?;
        let last = ReverseBlockCursor::last(block);
        let last = last.map_err(|error| table.block_error(handle, error))?;
        self.block = Some((handle, last));
        Ok(())
    }

    /// Reads the current block.
    async fn load(&mut self, table: &Table) -> Result<(Handle, Block)> {
        let handle = table.tail().await?.index.handle(self.slot);
        let handle = handle.expect("a cursor stands in a block of its table");
        let block = self.blocks.read(table, handle).await?;
        Ok((handle, block))
    }
}
