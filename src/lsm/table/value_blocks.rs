//! Value blocks: large values are stored apart from their keys, in the same file.
//!
//! A data block then has a *reference* in place of such a value, with the value's first bytes, its *head*. Counts, lists
//! of keys and skipped versions read data blocks alone, so their cost does not depend on the size of the values.
//!
//! This is the design of Pebble's value blocks. Separate files, as in WiscKey, would also spare compactions the rewriting
//! of values, but need a garbage collection of their own. Here a table stays one immutable file that can be linked.

use std::result;

use bytes::Bytes;

use super::{
    block::{Block, StoredValue},
    blocks::Blocks,
    cache::Caching,
    format::Handle,
    reader::{Table, TableTail},
};
use crate::{
    codec::{DecodeError, put_varint, split_varint},
    lsm::{
        error::Result,
        key_version::{VALUE_HEAD_BYTES, ValuePart},
    },
};

/// The place of a value in a value block.
pub(super) struct ValueReference {
    /// The location of the value block.
    pub(super) block: Handle,
    start: usize,
    length: usize,
    /// The first bytes of the value.
    pub(super) head: Bytes,
}

/// Appends the reference to a value at `start` of the block that has this place among all blocks.
pub(super) fn put_reference(out: &mut Vec<u8>, place: u32, start: usize, value: &[u8]) {
    for number in [place.into(), start as u64, value.len() as u64] {
        put_varint(out, number);
    }
    out.extend_from_slice(&value[..value.len().min(VALUE_HEAD_BYTES)]);
}

impl ValueReference {
    /// Parses a reference in a table.
    pub(super) fn decode(tail: &TableTail, bytes: &Bytes) -> result::Result<Self, DecodeError> {
        let (what, offset) = ("a reference to a value block", 0);
        ValueReference::split(tail, bytes).ok_or(DecodeError { what, offset })
    }

    fn split(tail: &TableTail, bytes: &Bytes) -> Option<Self> {
        let (place, rest) = split_varint(bytes)?;
        let (start, rest) = split_varint(rest)?;
        let (length, head) = split_varint(rest)?;
        Some(ValueReference {
            block: tail.index.value_handle(place.try_into().ok()?)?,
            start: start.try_into().ok()?,
            length: length.try_into().ok()?,
            head: bytes.slice_ref(head),
        })
    }

    /// Returns the value, which shares the memory of its block. Errors: the block has none there that begins with the head.
    pub(super) fn value_in(&self, block: &Block) -> result::Result<Bytes, DecodeError> {
        let rest = block.payload().get(self.start..);
        let value = rest.and_then(|rest| rest.get(..self.length));
        let value = value.filter(|value| *ValuePart::Head.of(value) == self.head);
        let (what, offset) = ("the value that its key refers to", self.start);
        let value = value.ok_or(DecodeError { what, offset })?;
        Ok(block.payload().slice_ref(value))
    }
}

/// Reads the values of a cursor. Neighbouring keys often share a value block.
pub(super) struct ValueReader {
    blocks: Blocks,
    /// The value block that was read last.
    last: Option<(Handle, Block)>,
}

impl ValueReader {
    /// A reader that has read nothing.
    pub(super) fn new(caching: Caching) -> Self {
        ValueReader {
            blocks: Blocks::new(caching),
            last: None,
        }
    }

    /// Returns at least this part of a value that was found in the data block `from`.
    pub(super) async fn read(
        &mut self,
        table: &Table,
        from: Handle,
        stored: StoredValue,
        part: ValuePart,
    ) -> Result<Bytes> {
        match stored.is_reference {
            false => Ok(stored.bytes),
            true => Box::pin(self.follow(table, from, &stored.bytes, part)).await,
        }
    }

    async fn follow(
        &mut self,
        table: &Table,
        from: Handle,
        reference: &Bytes,
        part: ValuePart,
    ) -> Result<Bytes> {
        let reference = ValueReference::decode(table.tail().await?, reference);
        let reference = reference.map_err(|error| table.block_error(from, error))?;
        if part == ValuePart::Head {
            return Ok(reference.head);
        }
        let handle = reference.block;
        let block = match self.last.take().filter(|(last, _)| *last == handle) {
            Some((_, block)) => block,
            None => self.blocks.read_values(table, handle).await?,
        };
        let value = reference.value_in(&self.last.insert((handle, block)).1);
        value.map_err(|error| table.block_error(handle, error))
    }
}
