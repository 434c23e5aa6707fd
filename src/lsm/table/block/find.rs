//! Lookup of one key in a block.

use std::cmp::Ordering;

use super::{Block, StoredValue, common_prefix};
use crate::{codec::DecodeError, lsm::key_version::Seq};

impl Block {
    /// Returns the newest version of `key` at or below `at`: its number, and its value, or `None`
    /// if it is a tombstone. The value shares the block's memory.
    ///
    /// No key is assembled. It is enough to know the length of the prefix that the last entry in
    /// front of the target shares with it. An entry that shares more than that with its neighbour
    /// is in front of the target like the neighbour; one that shares less is behind it. Only if
    /// both lengths are equal are the entry's own bytes compared.
    pub(crate) fn find(
        &self,
        key: &[u8],
        at: Seq,
    ) -> Result<Option<(Seq, Option<StoredValue>)>, DecodeError> {
        // A key without the prefix that all keys share is not in the block, wherever the search
        // begins.
        let restart = self.restart_before_alike(key, at)?;
        let mut offset = self.restart(restart)?;
        let next_restart = match restart + 1 < self.restarts {
            true => self.restart(restart + 1)?,
            false => self.entries_end,
        };
        let (mut common, mut key_length) = (0, 0);
        while offset < self.entries_end {
            if offset == next_restart {
                // A restart shares nothing with its neighbour, so nothing follows from the length.
                common = 0;
            }
            let placed = self.placed(offset, key_length)?;
            offset = placed.end;
            key_length = placed.shared + placed.rest.len();
            match placed.shared.cmp(&common) {
                Ordering::Greater => continue,
                Ordering::Less => return Ok(None),
                Ordering::Equal => {}
            }
            let (rest, wanted) = (&self.bytes[placed.rest], &key[common..]);
            let more = common_prefix(rest, wanted);
            match rest[more..].cmp(&wanted[more..]) {
                Ordering::Equal if placed.seq <= at => {
                    let stored = |range| self.stored(range, placed.is_reference);
                    return Ok(Some((placed.seq, placed.value.map(stored))));
                }
                Ordering::Greater => return Ok(None),
                Ordering::Equal | Ordering::Less => common += more,
            }
        }
        Ok(None)
    }
}
