//! Write batches, in the format of the log.
//!
//! ```text
//! record:  check │ write │ write │ …
//! write:   1 │ key length varint │ key │ value length varint │ value     put
//!          0 │ key length varint │ key                                   delete
//!          2 │ key length varint │ key │ end length varint │ end         delete from key on and
//!                                                                        before end, which is larger
//! ```
//! Writes have consecutive numbers, within a record and from one record to the next, so they are
//! not stored. The check, the lowest byte of the first number, only detects a miscount.

use crate::{
    codec::{DecodeError, VARINT_BYTES_MAX, split_varint},
    lsm::{KeyVersion, Mutation, RangeDelete, Seq},
};

/// The largest batch, in bytes. It bounds the memtable that receives it.
pub(super) const BATCH_BYTES_MAX: usize = 64 << 20;

const DELETE: u8 = 0;
const PUT: u8 = 1;
const DELETE_RANGE: u8 = 2;

/// The most bytes before a key or a value: a kind and a length.
const HEAD_BYTES_MAX: usize = 1 + VARINT_BYTES_MAX;

/// An atomic list of writes: after a crash all of them are present or none, and no reader sees some
/// without the others. Of several writes of one key the last one counts.
#[derive(Clone, Debug, Default)]
pub struct WriteBatch {
    bytes: Vec<u8>,
    writes: u64,
}

impl WriteBatch {
    /// An empty batch.
    pub fn new() -> Self {
        WriteBatch::default()
    }

    /// Sets the value of `key`.
    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        self.push(&SingleWrite::put(key, value));
    }

    /// Deletes `key`.
    pub fn delete(&mut self, key: &[u8]) {
        self.push(&SingleWrite::delete(key));
    }

    /// Deletes every key from `start` up to, but not including, `end`. An empty or reversed range
    /// is ignored.
    pub fn delete_range(&mut self, start: &[u8], end: &[u8]) {
        if let Some(write) = SingleWrite::delete_range(start, end) {
            self.push(&write);
        }
    }

    /// The number of writes.
    pub fn len(&self) -> usize {
        self.writes as usize
    }

    /// True if there are no writes.
    pub fn is_empty(&self) -> bool {
        self.writes == 0
    }

    /// Removes all writes and keeps the memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.writes = 0;
    }

    fn push(&mut self, write: &SingleWrite<'_>) {
        write.pieces().put(&mut self.bytes);
        self.writes += 1;
    }
}

/// The write of one key or range.
#[derive(Clone, Copy)]
pub(super) struct SingleWrite<'a> {
    /// The kind, as in the layout above.
    kind: u8,
    key: &'a [u8],
    /// The value, or the end of the range; `None` to delete the key.
    other: Option<&'a [u8]>,
}

impl<'a> SingleWrite<'a> {
    /// Sets the value of `key`.
    pub(super) fn put(key: &'a [u8], value: &'a [u8]) -> Self {
        let (kind, other) = (PUT, Some(value));
        SingleWrite { kind, key, other }
    }

    /// Deletes `key`.
    pub(super) fn delete(key: &'a [u8]) -> Self {
        let (kind, other) = (DELETE, None);
        SingleWrite { kind, key, other }
    }

    /// Deletes the keys of a range; `None` if it is empty.
    pub(super) fn delete_range(start: &'a [u8], end: &'a [u8]) -> Option<Self> {
        let (kind, other) = (DELETE_RANGE, Some(end));
        let key = start;
        (start < end).then_some(SingleWrite { kind, key, other })
    }

    /// The write with the number `seq`; `None` if it is an empty range.
    fn numbered(&self, seq: Seq) -> Option<Mutation<'a>> {
        let SingleWrite { kind, key, other } = *self;
        let range = other.filter(|_| kind == DELETE_RANGE);
        match range {
            Some(end) if key < end => Some(Mutation::DeleteRange(RangeDelete {
                start: key,
                end,
                seq,
            })),
            Some(_) => None,
            None => Some(Mutation::Version(KeyVersion {
                key,
                seq,
                value: other,
            })),
        }
    }

    fn pieces(&self) -> Pieces<'a> {
        let other_head = self.other.map(|other| LengthPrefix::of(None, other.len()));
        Pieces {
            key_head: LengthPrefix::of(Some(self.kind), self.key.len()),
            key: self.key,
            other_head: other_head.unwrap_or_default(),
            other: self.other.unwrap_or_default(),
        }
    }
}

/// An encoded write in pieces. So the caller's key and value are copied once, into the buffer of
/// the log.
struct Pieces<'a> {
    key_head: LengthPrefix,
    key: &'a [u8],
    other_head: LengthPrefix,
    other: &'a [u8],
}

impl Pieces<'_> {
    fn parts(&self) -> [&[u8]; 4] {
        let other_head = self.other_head.bytes();
        [self.key_head.bytes(), self.key, other_head, self.other]
    }

    fn put(&self, out: &mut Vec<u8>) {
        self.parts()
            .iter()
            .for_each(|part| out.extend_from_slice(part));
    }
}

/// The kind and the length before a key or a value.
#[derive(Clone, Copy, Default)]
struct LengthPrefix {
    bytes: [u8; HEAD_BYTES_MAX],
    length: usize,
}

impl LengthPrefix {
    fn of(kind: Option<u8>, mut length: usize) -> LengthPrefix {
        let mut head = LengthPrefix::default();
        kind.into_iter().for_each(|kind| head.push(kind));
        while length >= 0x80 {
            head.push(length as u8 | 0x80);
            length >>= 7;
        }
        head.push(length as u8);
        head
    }

    fn push(&mut self, byte: u8) {
        self.bytes[self.length] = byte;
        self.length += 1;
    }

    fn bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

/// The writes of one call.
#[derive(Clone, Copy)]
pub(super) enum Writes<'a> {
    /// One key or range.
    One(SingleWrite<'a>),
    /// Several, encoded.
    Many(&'a WriteBatch),
}

impl Writes<'_> {
    /// The number of sequence numbers that they take.
    pub(super) fn count(&self) -> u64 {
        match self {
            Writes::One(_) => 1,
            Writes::Many(batch) => batch.writes,
        }
    }

    /// The approximate size in the log, in bytes.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Writes::One(write) => {
                2 * HEAD_BYTES_MAX + write.key.len() + write.other.map_or(0, <[u8]>::len)
            }
            Writes::Many(batch) => batch.bytes.len(),
        }
    }

    /// Appends them to a record that is being assembled.
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        match self {
            Writes::One(write) => write.pieces().put(out),
            Writes::Many(batch) => out.extend_from_slice(&batch.bytes),
        }
    }

    /// Passes the parts of the record that begins with number `first` to the log.
    pub(super) fn record(&self, first: Seq, append: impl FnOnce(&[&[u8]])) {
        let check = [check(first)];
        match self {
            Writes::One(write) => {
                let pieces = write.pieces();
                let [key_head, key, other_head, other] = pieces.parts();
                append(&[&check, key_head, key, other_head, other]);
            }
            Writes::Many(batch) => append(&[&check, &batch.bytes]),
        }
    }

    /// The writes, numbered from `first` on.
    pub(super) fn mutations(&self, first: Seq) -> impl Iterator<Item = Mutation<'_>> {
        let (one, many) = match self {
            Writes::One(write) => (write.numbered(first), &[][..]),
            Writes::Many(batch) => (None, &batch.bytes[..]),
        };
        one.into_iter().chain(our_mutations(many, first))
    }
}

/// The check with which a record begins if its first write has this number.
pub(super) fn check(first: Seq) -> u8 {
    first.to_le_bytes()[0]
}

/// Decodes writes that this process has encoded.
pub(super) fn our_mutations(writes: &[u8], first: Seq) -> impl Iterator<Item = Mutation<'_>> {
    let decoded = Mutations::new(writes, first);
    decoded.map(|mutation| mutation.expect("this process encoded the writes"))
}

/// A decoder that numbers writes one by one.
pub(super) struct Mutations<'a> {
    rest: &'a [u8],
    length: usize,
    next: Seq,
}

impl<'a> Mutations<'a> {
    /// The writes of a record whose first one has the number `first`.
    pub(super) fn new(writes: &'a [u8], first: Seq) -> Self {
        Mutations {
            rest: writes,
            length: writes.len(),
            next: first,
        }
    }

    fn decode(&mut self) -> std::result::Result<Mutation<'a>, DecodeError> {
        let kind = self.rest.split_off_first().copied();
        let kind = kind.filter(|kind| [DELETE, PUT, DELETE_RANGE].contains(kind));
        let kind = kind.ok_or(self.error("a kind of write"))?;
        let key = self.bytes().ok_or(self.error("a key"))?;
        let other = match kind {
            DELETE => None,
            _ => Some(self.bytes().ok_or(self.error("a value or an end"))?),
        };
        let mutation = SingleWrite { kind, key, other }.numbered(self.next);
        self.next += 1;
        mutation.ok_or(self.error("a range of keys"))
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let (length, rest) = split_varint(self.rest)?;
        self.rest = rest;
        self.rest.split_off(..usize::try_from(length).ok()?)
    }

    fn error(&self, what: &'static str) -> DecodeError {
        let offset = self.length - self.rest.len();
        DecodeError { what, offset }
    }
}

impl<'a> Iterator for Mutations<'a> {
    type Item = std::result::Result<Mutation<'a>, DecodeError>;

    fn next(&mut self) -> Option<Self::Item> {
        (!self.rest.is_empty()).then(|| self.decode())
    }
}
