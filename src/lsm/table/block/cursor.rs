//! Reading a block forwards.

use std::ops::Range;

use super::{Block, StoredValue};
use crate::{
    codec::DecodeError,
    lsm::key_version::{KeyVersion, Seq, order},
};

/// A cursor in a block: before the first entry, on one, or behind the last.
#[derive(Clone, Debug)]
pub(crate) struct BlockCursor {
    block: Block,
    /// The current key, assembled from its parts.
    key: Vec<u8>,
    seq: Seq,
    /// The range of the value; `None` for a tombstone.
    value: Option<Range<usize>>,
    is_reference: bool,
    /// The offset of the next entry.
    next: usize,
    on_entry: bool,
}

impl BlockCursor {
    /// Returns a cursor before the first entry.
    pub(crate) fn new(block: Block) -> Self {
        BlockCursor {
            block,
            key: Vec::new(),
            seq: 0,
            value: None,
            is_reference: false,
            next: 0,
            on_entry: false,
        }
    }

    /// Moves before the first entry of another block, and keeps the buffer of the key.
    pub(crate) fn reset(&mut self, block: Block) {
        self.block = block;
        self.rewind(0);
    }

    /// The entry under the cursor; `None` before the first and behind the last.
    pub(crate) fn entry(&self) -> Option<KeyVersion<'_>> {
        self.on_entry.then(|| KeyVersion {
            key: &self.key,
            seq: self.seq,
            value: self.value.clone().map(|range| &self.block.bytes[range]),
        })
    }

    /// The key and the number of that entry.
    pub(crate) fn version(&self) -> Option<(&[u8], Seq)> {
        self.on_entry.then_some((&self.key, self.seq))
    }

    /// The bytes beside the key under the cursor; `None` for a tombstone, or if there is no entry.
    pub(crate) fn value(&self) -> Option<StoredValue> {
        let value = self.value.clone().filter(|_| self.on_entry);
        value.map(|range| self.block.stored(range, self.is_reference))
    }

    /// True if the entry under the cursor has a reference in place of its value.
    pub(crate) fn is_reference(&self) -> bool {
        self.on_entry && self.is_reference
    }

    /// Moves to the first version at or behind `(key, seq)`.
    pub(crate) fn seek(&mut self, key: &[u8], seq: Seq) -> Result<(), DecodeError> {
        let restart = self.block.restart_before(key, seq)?;
        self.rewind(self.block.restart(restart)?);
        self.advance()?;
        while self.on_entry && order((&self.key, self.seq), (key, seq)).is_lt() {
            self.advance()?;
        }
        Ok(())
    }

    /// Moves to the next entry, or behind the last one.
    pub(crate) fn advance(&mut self) -> Result<(), DecodeError> {
        self.on_entry = false;
        if self.next >= self.block.entries_end {
            return Ok(());
        }
        let placed = self.block.placed(self.next, self.key.len())?;
        self.key.truncate(placed.shared);
        self.key.extend_from_slice(&self.block.bytes[placed.rest]);
        self.seq = placed.seq;
        self.value = placed.value;
        self.is_reference = placed.is_reference;
        self.next = placed.end;
        self.on_entry = true;
        Ok(())
    }

    /// Moves before the entry at `offset`, which is a restart.
    fn rewind(&mut self, offset: usize) {
        self.next = offset;
        self.key.clear();
        self.value = None;
        self.on_entry = false;
    }
}
