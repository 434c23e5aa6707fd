//! The record of a version in the arena.
//!
//! ```text
//! header (seq, lengths) │ key │ value
//! header (seq, lengths) │ key │ first part of the value │ address and length of its tail
//! ```
//!
//! A *shared tail* stays in its writer's buffer, which the arena keeps alive. The value of a replicated write is part of a log entry
//! that stays in memory until the flush anyway, so a copy would take time and double its memory.

#![allow(unsafe_code, reason = "versions of variable size")]
#![deny(clippy::undocumented_unsafe_blocks)]

use std::{alloc::Layout, ptr::NonNull, slice};

use bytes::Bytes;

use super::{arena::Arena, sync::Written};
use crate::lsm::key_version::{KeyVersion, Seq};

/// The value length that marks a tombstone.
const TOMBSTONE: u32 = u32::MAX;

/// The bit of the key length that marks a record with a shared tail.
const HAS_TAIL: u32 = 1 << 31;

/// A repeated tail counts as one part in so many of its size. It takes no memory, but a flush and a replay of the log must read it.
const REPEATED_SHARE: usize = 16;

/// A version in memory, followed by its key and its value.
#[repr(C)]
pub(crate) struct VersionRecord {
    header: Written<RecordHeader>,
}

#[derive(Clone, Copy)]
struct RecordHeader {
    seq: Seq,
    /// The length of the key, and [`HAS_TAIL`].
    key_length: u32,
    /// The length of the value within the record, or [`TOMBSTONE`].
    value_length: u32,
}

/// The continuation of a value that is being written.
#[derive(Clone, Copy)]
pub(crate) enum ValueTail<'a> {
    /// It is copied into the record.
    Copied(&'a [u8]),
    /// It stays where it is.
    Shared(&'a Bytes),
    /// The same, but an equal tail of the previous version may take its place.
    Repeatable(&'a Bytes),
}

impl ValueTail<'_> {
    /// Its size in bytes.
    pub(crate) fn bytes(self) -> usize {
        match self {
            ValueTail::Copied(tail) => tail.len(),
            ValueTail::Shared(tail) | ValueTail::Repeatable(tail) => tail.len(),
        }
    }
}

/// Writes a version into the arena, with `tail` behind its value. Returns it with its size in bytes, which includes a shared tail.
///
/// # Safety `repeated` must live as long as the arena. It takes the place of a shared tail.
pub(crate) unsafe fn new_record(
    arena: &mut Arena,
    entry: KeyVersion<'_>,
    tail: ValueTail<'_>,
    repeated: Option<&[u8]>,
) -> (NonNull<VersionRecord>, usize) {
    let (copied, shared) = match tail {
        ValueTail::Copied(tail) => (tail, None),
        ValueTail::Shared(tail) | ValueTail::Repeatable(tail) => {
            let place = |_| repeated.map_or_else(|| arena.keep(tail.clone()), NonNull::from);
            (&[][..], entry.value.map(place))
        }
    };
    let header = RecordHeader {
        seq: entry.seq,
        key_length: length(entry.key.len(), HAS_TAIL) | shared.map_or(0, |_| HAS_TAIL),
        value_length: (entry.value).map_or(TOMBSTONE, |value| {
            length(value.len() + copied.len(), TOMBSTONE)
        }),
    };
    let before_tail = size_of::<VersionRecord>() + entry.bytes();
    let bytes = before_tail + shared.as_ref().map_or(copied.len(), size_of_val);
    let layout = Layout::from_size_align(bytes, align_of::<VersionRecord>())
        .expect("keys and values are far smaller than the address space");
    let record: NonNull<VersionRecord> = arena.allocate(layout).cast();
    // SAFETY: the piece is used by nobody else, aligned for a record, and `bytes` long: the header,
    // the key, the value, and the tail or its address, each where the accessors read it.
    unsafe {
        (&raw mut (*record.as_ptr()).header).write(Written::new(header));
        let mut next = record.as_ptr().add(1).cast::<u8>();
        for part in [entry.key, entry.value.unwrap_or_default(), copied] {
            next.copy_from_nonoverlapping(part.as_ptr(), part.len());
            next = next.add(part.len());
        }
        if let Some(shared) = shared {
            next.cast::<NonNull<[u8]>>().write_unaligned(shared);
        }
    }
    let tail_bytes = repeated.map_or(tail.bytes(), |it| it.len() / REPEATED_SHARE);
    (record, before_tail + tail_bytes)
}

/// The length of a key or value, which is below `end`. The layers above limit it to far less.
fn length(bytes: usize, end: u32) -> u32 {
    let length = u32::try_from(bytes).ok();
    length
        .filter(|length| *length < end)
        .expect("a key under 2 GiB, and a value under 4 GiB")
}

/// Reads a record, without its shared tail.
///
/// # Safety The record must be alive for `'a`.
pub(crate) unsafe fn entry<'a>(record: NonNull<VersionRecord>) -> KeyVersion<'a> {
    // SAFETY: a reachable record is complete and does not change. Its header contains the lengths
    // of the key and the value behind it, which `new_record` wrote.
    unsafe {
        let header = (*record.as_ptr()).header.get();
        let key_length = (header.key_length & !HAS_TAIL) as usize;
        let key = record.as_ptr().add(1).cast::<u8>();
        let value = (header.value_length != TOMBSTONE)
            .then(|| slice::from_raw_parts(key.add(key_length), header.value_length as usize));
        KeyVersion {
            key: slice::from_raw_parts(key, key_length),
            seq: header.seq,
            value,
        }
    }
}

/// Reads the shared tail of a record; it is empty if there is none.
///
/// # Safety The record must be alive for `'a`.
pub(crate) unsafe fn shared_tail<'a>(record: NonNull<VersionRecord>) -> &'a [u8] {
    // SAFETY: as in `entry`. With the mark, the address follows the value, and its buffer lives as long as the record.
    unsafe {
        if (*record.as_ptr()).header.get().key_length & HAS_TAIL == 0 {
            return &[];
        }
        let address = record
            .as_ptr()
            .add(1)
            .cast::<u8>()
            .add(entry(record).bytes());
        address.cast::<NonNull<[u8]>>().read_unaligned().as_ref()
    }
}
