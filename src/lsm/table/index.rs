//! The index of a table in memory, which finds the block of a version.

use bytes::Bytes;

use super::{
    block::{Block, BlockCursor, common_prefix},
    format::{Handle, TRAILER_BYTES},
};
use crate::{
    codec::{DecodeError, split_varint},
    lsm::key_version::{Seq, order},
};

/// The index: one entry for each data block, in order.
///
/// A search has to be fast, and the keys are far apart in memory. So the prefix that all keys share
/// is skipped, and the next eight bytes of each are stored side by side as numbers. The search
/// bisects these, and reads whole keys only where they are equal. This takes 20 bytes for each
/// data block besides the keys, and 10 for each value block.
pub(super) struct BlockIndex {
    /// The payload of the index block, in which every entry is a restart.
    entries: Block,
    /// The length of the prefix that all keys share.
    common: usize,
    /// The eight bytes of each key behind the prefix, padded with zeros.
    heads: Box<[u64]>,
    /// The end of each data block and value block, as an offset in the file.
    ends: Box<[u64]>,
    /// The place of each data block in `ends`.
    places: Box<[u32]>,
}

impl BlockIndex {
    /// The index of a table without versions.
    pub(super) fn empty() -> BlockIndex {
        BlockIndex {
            entries: Block::without_entries(Bytes::new()),
            common: 0,
            heads: Box::default(),
            ends: Box::default(),
            places: Box::default(),
        }
    }

    /// Parses the payload of the index block of a table with this many bytes of data blocks.
    pub(super) fn decode(payload: Bytes, data_bytes: u64) -> Result<BlockIndex, DecodeError> {
        let entries = Block::new(payload)?;
        let (ends, places) = read_ends(&entries, data_bytes)?;
        let count = places.len();
        let (first, last) = (
            entries.restart_entry(0)?.0,
            entries.restart_entry(count - 1)?.0,
        );
        // All other keys are between these two.
        let common = common_prefix(first, last);
        let head_of = |slot| {
            entries
                .restart_entry(slot)
                .map(|(key, _)| head(key, common))
        };
        let heads = (0..count).map(head_of).collect::<Result<_, _>>()?;
        Ok(BlockIndex {
            entries,
            common,
            heads,
            ends: ends.into(),
            places: places.into(),
        })
    }

    /// The number of data blocks.
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    /// The number of value blocks.
    pub(super) fn value_blocks(&self) -> usize {
        self.ends.len() - self.places.len()
    }

    /// The location of data block `slot`; `None` if there is no such block.
    pub(super) fn handle(&self, slot: usize) -> Option<Handle> {
        self.handle_at(*self.places.get(slot)? as usize)
    }

    /// The location of the value block at this place among all blocks; `None` if there is none.
    pub(super) fn value_handle(&self, place: u32) -> Option<Handle> {
        self.places.binary_search(&place).err()?;
        self.handle_at(place as usize)
    }

    fn handle_at(&self, place: usize) -> Option<Handle> {
        let end = *self.ends.get(place)?;
        let offset = place.checked_sub(1).map_or(0, |before| self.ends[before]);
        Some(Handle {
            offset,
            length: end - offset,
        })
    }

    /// Returns the first block that may have versions at or behind `(key, seq)`, or the number of
    /// blocks if none has. A cursor names its `current` block, which must not be behind that one.
    pub(super) fn find(
        &self,
        key: &[u8],
        seq: Seq,
        current: Option<usize>,
    ) -> Result<usize, DecodeError> {
        if self.ends.is_empty() {
            return Ok(0);
        }
        let (first, _) = self.entries.restart_entry(0)?;
        let start = &key[..self.common.min(key.len())];
        if start != &first[..self.common] {
            return Ok(if start < &first[..self.common] {
                0
            } else {
                self.len()
            });
        }
        let wanted = head(key, self.common);
        let mut low = self.heads.partition_point(|head| *head < wanted);
        if self.heads.get(low) != Some(&wanted) {
            return Ok(low);
        }
        let mut high = low + self.heads[low..].partition_point(|head| *head == wanted);
        // A cursor mostly moves a short way, or to one of the newest versions of a key. So its search gallops.
        let mut stride = high - low;
        if let Some(current) = current.filter(|it| *it < high) {
            (low, stride) = (low.max(current), 1);
        }
        while low < high {
            let middle = low + stride.min((high - low) / 2);
            stride = stride.saturating_mul(2);
            match order(self.entries.restart_entry(middle)?, (key, seq)).is_lt() {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        Ok(low)
    }
}

/// The eight bytes of a key behind the first `common`, padded with zeros, as a number with the same
/// order.
fn head(key: &[u8], common: usize) -> u64 {
    let rest = key.get(common..).unwrap_or_default();
    match rest.first_chunk::<8>() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => {
            let mut bytes = [0; 8];
            bytes[..rest.len()].copy_from_slice(rest);
            u64::from_be_bytes(bytes)
        }
    }
}

/// Reads all entries. Checks that they are in order, that every one is a restart, and that the
/// blocks fill the data part of the file. Returns the ends of all blocks, and the places of the data
/// blocks among them.
fn read_ends(entries: &Block, data_bytes: u64) -> Result<(Vec<u64>, Vec<u32>), DecodeError> {
    let error = |what, offset| DecodeError { what, offset };
    let mut ends = Vec::with_capacity(entries.restarts());
    let mut places = Vec::with_capacity(entries.restarts());
    let mut cursor = BlockCursor::new(entries.clone());
    cursor.advance()?;
    while let Some(entry) = cursor.entry() {
        let slot = places.len();
        let is_restart =
            slot < entries.restarts() && entries.restart_entry(slot)? == (entry.key, entry.seq);
        let is_behind =
            slot == 0 || order(entries.restart_entry(slot - 1)?, (entry.key, entry.seq)).is_lt();
        if !is_restart || !is_behind {
            return Err(error("an index in order", slot));
        }
        let mut lengths = entry.value.unwrap_or_default();
        loop {
            let block = split_varint(lengths).filter(|(length, _)| *length >= TRAILER_BYTES as u64);
            let (length, rest) = block.ok_or(error("the length of a block", slot))?;
            let end = ends.last().copied().unwrap_or(0_u64).checked_add(length);
            let end = end.filter(|end| *end <= data_bytes);
            ends.push(end.ok_or(error("a block within the table", slot))?);
            lengths = rest;
            if lengths.is_empty() {
                break;
            }
        }
        // The index block has a byte for each block, and less than 4 GiB.
        places.push((ends.len() - 1) as u32);
        cursor.advance()?;
    }
    if places.len() != entries.restarts() || ends.last() != Some(&data_bytes) {
        return Err(error("an index of all blocks", places.len()));
    }
    Ok((ends, places))
}
