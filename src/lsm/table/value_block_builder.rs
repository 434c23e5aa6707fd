//! The value block that a table is writing, and the detection of repeated values (`value_blocks`).

use super::compression::{Compression, Compressor};
use crate::lsm::key_version::{VALUE_HEAD_BYTES, ValuePart};

/// The newest value block of a table. It keeps its contents until the next one begins.
pub(super) struct ValueBlockBuilder {
    payload: Vec<u8>,
    is_open: bool,
    /// The start of the last value; `None` if that belongs to an earlier key.
    last_start: Option<usize>,
    /// Keys may be worth compressing where values are not.
    compressor: Compressor,
}

impl ValueBlockBuilder {
    /// A builder without a block.
    pub(super) fn new(compression: Compression) -> Self {
        ValueBlockBuilder {
            payload: Vec::new(),
            is_open: false,
            last_start: None,
            compressor: Compressor::new(compression),
        }
    }

    /// The size of the open block in bytes; 0 if there is none.
    pub(super) fn open_bytes(&self) -> usize {
        if self.is_open { self.payload.len() } else { 0 }
    }

    /// Adds a value that has two pieces, to a new block if none is open. Returns its start.
    pub(super) fn add(&mut self, value: [&[u8]; 2]) -> usize {
        let start = self.open_bytes();
        self.payload.truncate(start);
        for piece in value {
            self.payload.extend_from_slice(piece);
        }
        self.is_open = true;
        self.last_start = Some(start);
        start
    }

    /// Begins the values of another key. Those repeat no earlier ones, because a compaction may part two keys.
    pub(super) fn next_key(&mut self) {
        self.last_start = None;
    }

    /// Returns the start at which the block has this value, except for its head, as the end of its last one.
    pub(super) fn find_repeated(&self, value @ [first, tail]: [&[u8]; 2]) -> Option<usize> {
        let start = self.payload.len().checked_sub(first.len() + tail.len())?;
        if start.checked_sub(self.last_start?)? >= VALUE_HEAD_BYTES {
            return None;
        }
        let [in_first, in_tail] = ValuePart::Head.of(value).map(<[u8]>::len);
        let before_tail = self.payload.strip_suffix(&tail[in_tail..])?;
        before_tail.ends_with(&first[in_first..]).then_some(start)
    }

    /// Closes the open block, and returns its stored bytes; `None` if there is none.
    pub(super) fn close(&mut self) -> Option<(Compression, &[u8])> {
        std::mem::take(&mut self.is_open).then(|| self.compressor.compress(&self.payload))
    }
}
