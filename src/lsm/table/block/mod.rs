//! Blocks: a few kilobytes of sorted versions. Each key is stored without the prefix that it shares
//! with the key before it. `table/format.rs` describes the bytes.
//!
//! Every few entries, one is a *restart*, whose key is stored in full. A search bisects the
//! restarts and then reads entry by entry. To save memory accesses, it compares four bytes of each
//! restart's key, the *head*, which are stored side by side at the end of the block; they follow
//! the prefix that all keys of the block share.
//!
//! There are three ways to read a block: [`Block::find`] looks up one key without assembling any,
//! [`BlockCursor`] reads forwards, and [`ReverseBlockCursor`] backwards.
//!
//! # Invariants
//! 1. Versions are in the order of [`key_version::order`](crate::lsm::key_version::order).
//! 2. The first entry is a restart. Restarts ascend, and so do their heads.
//! 3. Reading terminates for any bytes, with entries or with an error.

mod builder;
mod cursor;
mod find;
mod reverse;

use std::{cmp::Ordering, ops::Range};

use bytes::Bytes;

use crate::{
    codec::{DecodeError, split_varint},
    lsm::key_version::{Seq, order},
};

pub(super) use builder::BlockBuilder;
pub(super) use cursor::BlockCursor;
pub(super) use reverse::ReverseBlockCursor;

/// The payload of a block that was read. Clones share its memory.
#[derive(Clone, Debug)]
pub(super) struct Block {
    bytes: Bytes,
    /// The offset at which the entries end and the restarts begin.
    entries_end: usize,
    restarts: usize,
    /// The length of the prefix that all keys share.
    common: usize,
}

/// The size of a restart: its offset u32 and its head u32.
const RESTART_BYTES: usize = 8;

/// The size of the end of a block: the length of the prefix that all keys share u32, and the number
/// of restarts u32.
const END_BYTES: usize = 8;

/// The summand in the tag of an entry whose value is in a value block. No other tag is as large.
const REFERENCE_TAG: u64 = 1 << 32;

/// The bytes beside a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredValue {
    /// The bytes, which share the memory of their block.
    pub(super) bytes: Bytes,
    /// True if they are a reference to a value block, false if they are the value.
    pub(super) is_reference: bool,
}

/// The layout of an entry in a block.
struct EntryLayout {
    /// The length of the prefix that its key shares with the key before it.
    shared: usize,
    /// The range of the rest of its key.
    rest: Range<usize>,
    seq: Seq,
    /// The range of its value; `None` for a tombstone.
    value: Option<Range<usize>>,
    /// True if that range holds a reference.
    is_reference: bool,
    /// The offset of the next entry.
    end: usize,
}

impl Block {
    /// A block without entries, which must not be searched: a value block.
    pub(super) fn without_entries(bytes: Bytes) -> Block {
        Block {
            bytes,
            entries_end: 0,
            restarts: 0,
            common: 0,
        }
    }

    /// Parses the end of a payload, which locates its entries.
    pub(super) fn new(bytes: Bytes) -> Result<Block, DecodeError> {
        let error = |what| DecodeError { what, offset: 0 };
        let (body, end) = bytes
            .split_last_chunk::<END_BYTES>()
            .ok_or(error("a block with a number of restarts"))?;
        let (common, restarts) = split_restart(end);
        let restarts = restarts as usize;
        let entries_end = restarts
            .checked_mul(RESTART_BYTES)
            .and_then(|length| body.len().checked_sub(length))
            .ok_or(error("a block with its restarts"))?;
        if restarts == 0 || entries_end == 0 {
            return Err(error("a block with an entry"));
        }
        Ok(Block {
            bytes,
            entries_end,
            restarts,
            common: common as usize,
        })
    }

    /// The length of the payload in bytes.
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The payload.
    pub(super) fn payload(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the bytes beside a key.
    fn stored(&self, value: Range<usize>, is_reference: bool) -> StoredValue {
        StoredValue {
            bytes: self.bytes.slice(value),
            is_reference,
        }
    }

    /// The number of restarts: at least one.
    pub(super) fn restarts(&self) -> usize {
        self.restarts
    }

    /// The key and version number of a restart. `number` must be below the number of restarts.
    pub(super) fn restart_entry(&self, number: usize) -> Result<(&[u8], Seq), DecodeError> {
        let offset = self.restart(number)?;
        let placed = self.placed(offset, 0)?;
        Ok((&self.bytes[placed.rest], placed.seq))
    }

    /// The offset of a restart. `number` must be below the number of restarts.
    fn restart(&self, number: usize) -> Result<usize, DecodeError> {
        let from = self.entries_end + RESTART_BYTES * number;
        let offset = self
            .bytes
            .get(from..)
            .and_then(|tail| tail.first_chunk())
            .map(|bytes| split_restart(bytes).0 as usize)
            .filter(|offset| *offset < self.entries_end);
        offset.ok_or(DecodeError {
            what: "a restart that leads to an entry",
            offset: from,
        })
    }

    /// Returns the last restart in front of `(key, seq)`, or the first if there is none. The target
    /// lies behind it, and at or before the next restart.
    fn restart_before(&self, key: &[u8], seq: Seq) -> Result<usize, DecodeError> {
        let (first, _) = self.restart_entry(0)?;
        let known = &first[..self.common.min(first.len())];
        match key[..known.len().min(key.len())].cmp(known) {
            Ordering::Less => Ok(0),
            Ordering::Equal => self.restart_before_alike(key, seq),
            Ordering::Greater => Ok(self.restarts - 1),
        }
    }

    /// As [`Self::restart_before`], for a key that has the prefix that all keys of the block share.
    /// For other keys the result is any restart.
    fn restart_before_alike(&self, key: &[u8], seq: Seq) -> Result<usize, DecodeError> {
        let end = self.entries_end + RESTART_BYTES * self.restarts;
        let (restarts, _) = self.bytes[self.entries_end..end].as_chunks();
        let wanted = head(key, self.common);
        let mut low = restarts.partition_point(|restart| split_restart(restart).1 < wanted);
        let alike = restarts[low..].partition_point(|restart| split_restart(restart).1 == wanted);
        let mut high = low + alike;
        while low < high {
            let middle = low + (high - low) / 2;
            match order(self.restart_entry(middle)?, (key, seq)).is_lt() {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        Ok(low.saturating_sub(1))
    }

    /// Parses the entry at `offset`, which follows a key of `key_length` bytes.
    #[inline(always)]
    fn placed(&self, offset: usize, key_length: usize) -> Result<EntryLayout, DecodeError> {
        let placed = self.split_placed(offset);
        placed
            .filter(|placed| placed.shared <= key_length)
            .ok_or(DecodeError {
                what: "an entry of a block",
                offset,
            })
    }

    #[inline(always)]
    fn split_placed(&self, offset: usize) -> Option<EntryLayout> {
        let entries = &self.bytes[..self.entries_end];
        let input = entries.get(offset..)?;
        let (shared, input) = split_length(input)?;
        let (rest, input) = split_length(input)?;
        let (seq, input) = split_varint(input)?;
        let (tag, is_reference, input) = split_tag(input)?;
        let from = entries.len() - input.len();
        let middle = from + rest;
        let end = middle + tag.saturating_sub(1);
        (end <= entries.len()).then(|| EntryLayout {
            shared,
            rest: from..middle,
            seq,
            value: (tag > 0).then_some(middle..end),
            is_reference,
            end,
        })
    }
}

/// Splits two adjacent numbers.
fn split_restart(bytes: &[u8; RESTART_BYTES]) -> (u32, u32) {
    let both = u64::from_le_bytes(*bytes);
    (both as u32, (both >> 32) as u32)
}

/// The four bytes of a key behind the first `common`, padded with zeros, as a number with the same
/// order.
fn head(key: &[u8], common: usize) -> u32 {
    let rest = key.get(common..).unwrap_or_default();
    let mut bytes = [0; 4];
    let length = rest.len().min(4);
    bytes[..length].copy_from_slice(&rest[..length]);
    u32::from_be_bytes(bytes)
}

fn split_length(input: &[u8]) -> Option<(usize, &[u8])> {
    // Most lengths are one byte.
    if let [first @ 0..0x80, rest @ ..] = input {
        return Some((usize::from(*first), rest));
    }
    let (length, input) = split_varint(input)?;
    // Nothing in memory is longer, so sums of a few lengths do not overflow.
    let length = u32::try_from(length).ok()?;
    Some((length as usize, input))
}

/// Splits off the tag of an entry, without [`REFERENCE_TAG`], and whether it had that.
fn split_tag(input: &[u8]) -> Option<(usize, bool, &[u8])> {
    // Most references are shorter than 127 bytes.
    if let [first @ 0x81..=0xff, 0x80, 0x80, 0x80, 0x10, rest @ ..] = input {
        return Some((usize::from(first & 0x7f), true, rest));
    }
    if let Some((tag, input)) = split_length(input) {
        return Some((tag, false, input));
    }
    let (tag, input) = split_varint(input)?;
    let tag = u32::try_from(tag.checked_sub(REFERENCE_TAG)?).ok()?;
    (tag > 0).then_some((tag as usize, true, input))
}

/// Returns the length of the common prefix of two keys.
pub(super) fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let mut common = 0;
    for (a, b) in a.as_chunks().0.iter().zip(b.as_chunks().0) {
        let difference = u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b);
        if difference != 0 {
            return common + difference.trailing_zeros() as usize / 8;
        }
        common += 8;
    }
    let rest = a[common..].iter().zip(&b[common..]);
    common + rest.take_while(|(a, b)| a == b).count()
}

#[cfg(test)]
mod tests;
