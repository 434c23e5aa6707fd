//! Value blocks: large values are stored apart from their keys.
//!
//! A data block then has a *reference* in place of such a value, with the value's first bytes, its *head*. Counts, lists
//! of keys and skipped versions read data blocks alone, so their cost does not depend on the size of the values.
//!
//! This is the design of Pebble's value blocks. The block is in the table's own file, or in a value file (`large_values`).
//!
//! A value is *repeated* if it differs from that of the next newer version in its head alone, as after a change of a key's deadline.
//! Both references then end at the same byte, and the head of each replaces the first bytes at its start. Nothing refers to
//! another version, so the removal of versions needs no further rule, and no higher layer knows of it.

use bytes::Bytes;

use super::{
    block::{Block, StoredValue},
    blocks::Blocks,
    cache::Caching,
    format::{Handle, REPEATED_VALUES_VERSION},
    reader::{Table, TableInfo, TableTail},
};
use crate::{
    codec::{DecodeError, put_varint, split_varint},
    lsm::{
        error::Result,
        key_version::{VALUE_HEAD_BYTES, ValuePart},
    },
};

/// The third number of a reference into a value file. In other references it is the length of a value, which is never 0.
const IN_VALUE_FILE: u64 = 0;

/// The place of a value in a value block.
pub(crate) struct ValueReference {
    /// The id of the file that has the value block.
    pub(crate) file: u64,
    /// The location of the value block.
    pub(super) block: Handle,
    start: usize,
    /// The length of the value.
    pub(crate) length: usize,
    /// The first bytes of the value.
    pub(super) head: Bytes,
    /// The format version of the table that has the reference.
    pub(super) version: u32,
}

/// Counts the bytes of value files that a table uses.
#[derive(Default)]
pub(super) struct ForeignUses {
    /// The file, block and end of the last value.
    last: Option<(u64, Handle, usize)>,
}

impl ForeignUses {
    /// Returns the bytes that the next reference adds: its block, unless the value is repeated.
    pub(super) fn count(&mut self, value: &ValueReference) -> u64 {
        let end = (
            value.file,
            value.block,
            value.start.saturating_add(value.length),
        );
        match self.last.replace(end) == Some(end) {
            true => 0,
            false => value.block.length,
        }
    }
}

/// Appends the reference to a value at `start` of the block that has this place among all blocks.
pub(super) fn put_reference(out: &mut Vec<u8>, place: u32, start: usize, value: [&[u8]; 2]) {
    let length = value[0].len() + value[1].len();
    for number in [place.into(), start as u64, length as u64] {
        put_varint(out, number);
    }
    for piece in ValuePart::Head.of(value) {
        out.extend_from_slice(piece);
    }
}

impl ValueReference {
    /// Parses a reference in the data block `from` of a table.
    pub(super) fn decode(
        table: &Table,
        tail: &TableTail,
        from: Handle,
        bytes: &Bytes,
    ) -> Result<Self> {
        let (what, offset) = ("a reference to a value block", 0);
        let reference = ValueReference::split(table.info(), tail, bytes);
        reference.ok_or_else(|| table.block_error(from, DecodeError { what, offset }))
    }

    fn split(table: &TableInfo, tail: &TableTail, bytes: &Bytes) -> Option<Self> {
        let (file, block, [start, length], head) = match split_numbers(bytes)? {
            ([file, offset, IN_VALUE_FILE], rest) => {
                let ([length, within @ ..], head) = split_numbers(rest)?;
                let is_inside = offset.checked_add(length)? <= table.values.files.get(file)?.bytes;
                (
                    file,
                    is_inside.then_some(Handle { offset, length })?,
                    within,
                    head,
                )
            }
            ([place, within @ ..], head) => {
                let block = tail.index.value_handle(place.try_into().ok()?)?;
                (table.id, block, within, head)
            }
        };
        Some(ValueReference {
            file,
            block,
            start: start.try_into().ok()?,
            length: length.try_into().ok()?,
            head: bytes.slice_ref(head),
            version: tail.version,
        })
    }

    /// Appends the form in which other tables refer to the value.
    pub(super) fn put_foreign(&self, out: &mut Vec<u8>) {
        let Handle { offset, length } = self.block;
        let within = [self.start as u64, self.length as u64];
        for number in [self.file, offset, IN_VALUE_FILE, length]
            .into_iter()
            .chain(within)
        {
            put_varint(out, number);
        }
        out.extend_from_slice(&self.head);
    }

    /// Returns the bytes at the place of the value. Errors: the block has none there that fit the head.
    pub(super) fn bytes_in<'a>(&self, table: &Table, block: &'a Block) -> Result<&'a [u8]> {
        let rest = block.payload().get(self.start..);
        let bytes = rest.and_then(|rest| rest.get(..self.length));
        let fits = |bytes: &&[u8]| {
            self.head.len() == self.length.min(VALUE_HEAD_BYTES)
                && (self.version >= REPEATED_VALUES_VERSION || bytes.starts_with(&self.head))
        };
        let (what, offset) = ("the value that its key refers to", self.start);
        let error = || table.error_in(self.file, self.block, DecodeError { what, offset });
        bytes.filter(fits).ok_or_else(error)
    }

    /// Returns the value. Unless it is repeated, it shares the memory of its block.
    fn value_in(&self, table: &Table, block: &Block) -> Result<Bytes> {
        let bytes = self.bytes_in(table, block)?;
        Ok(match bytes.starts_with(&self.head) {
            true => block.payload().slice_ref(bytes),
            false => [&self.head, &bytes[self.head.len()..]].concat().into(),
        })
    }
}

fn split_numbers(bytes: &[u8]) -> Option<([u64; 3], &[u8])> {
    let (first, rest) = split_varint(bytes)?;
    let (second, rest) = split_varint(rest)?;
    let (third, rest) = split_varint(rest)?;
    Some(([first, second, third], rest))
}

/// Reads the values of a cursor. Neighbouring keys often share a value block.
pub(super) struct ValueReader {
    blocks: Blocks,
    /// The value block that was read last, behind its file and location.
    last: Option<((u64, Handle), Block)>,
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
        let reference = ValueReference::decode(table, table.tail().await?, from, reference)?;
        if part == ValuePart::Head {
            return Ok(reference.head);
        }
        let place @ (file, handle) = (reference.file, reference.block);
        let block = match self.last.take().filter(|(last, _)| *last == place) {
            Some((_, block)) => block,
            None => self.blocks.read_values(table, file, handle).await?,
        };
        reference.value_in(table, &self.last.insert((place, block)).1)
    }
}
