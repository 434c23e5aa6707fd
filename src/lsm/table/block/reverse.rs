//! Reading a block backwards.

use std::ops::Range;

use super::{Block, StoredValue};
use crate::{
    codec::DecodeError,
    lsm::key_version::{KeyVersion, Seq, order},
};

/// A cursor that moves towards the beginning of a block: on an entry, or before the first.
///
/// An entry can only be read after those before it. So the entries from one restart to the next are
/// read together, and kept until the cursor has passed them.
#[derive(Debug)]
pub(crate) struct ReverseBlockCursor {
    block: Block,
    /// The entries from the restart on. The cursor is on the last of them.
    entries: Vec<Kept>,
    /// The keys of these entries, back to back.
    keys: Vec<u8>,
    /// The restart at which they begin.
    restart: usize,
}

/// An entry that was read.
#[derive(Debug)]
struct Kept {
    /// The range of its key in `keys`.
    key: Range<usize>,
    seq: Seq,
    /// The range of its value in the block; `None` for a tombstone.
    value: Option<Range<usize>>,
    is_reference: bool,
}

impl ReverseBlockCursor {
    /// Returns a cursor on the last entry.
    pub(crate) fn last(block: Block) -> Result<Self, DecodeError> {
        let restart = block.restarts - 1;
        ReverseBlockCursor::begin(block, restart, None)
    }

    /// Returns a cursor on the last version in front of `(key, seq)`.
    pub(crate) fn before(block: Block, key: &[u8], seq: Seq) -> Result<Self, DecodeError> {
        let restart = block.restart_before(key, seq)?;
        ReverseBlockCursor::begin(block, restart, Some((key, seq)))
    }

    fn begin(
        block: Block,
        restart: usize,
        target: Option<(&[u8], Seq)>,
    ) -> Result<Self, DecodeError> {
        let mut cursor = ReverseBlockCursor {
            block,
            entries: Vec::new(),
            keys: Vec::new(),
            restart,
        };
        cursor.fill(cursor.block.entries_end, target)?;
        Ok(cursor)
    }

    /// The entry under the cursor; `None` before the first one.
    pub(crate) fn entry(&self) -> Option<KeyVersion<'_>> {
        self.entries.last().map(|kept| KeyVersion {
            key: &self.keys[kept.key.clone()],
            seq: kept.seq,
            value: kept.value.clone().map(|range| &self.block.bytes[range]),
        })
    }

    /// The bytes beside the key under the cursor; `None` for a tombstone, or if there is no entry.
    pub(crate) fn value(&self) -> Option<StoredValue> {
        let kept = self.entries.last()?;
        Some(self.block.stored(kept.value.clone()?, kept.is_reference))
    }

    /// Moves to the previous entry, or before the first one. After an error the cursor must not be
    /// used.
    pub(crate) fn retreat(&mut self) -> Result<(), DecodeError> {
        self.entries.pop();
        if self.entries.is_empty() && self.restart > 0 {
            let end = self.block.restart(self.restart)?;
            self.restart -= 1;
            self.fill(end, None)?;
            if self.entries.is_empty() {
                let what = "restarts that ascend";
                return Err(DecodeError { what, offset: end });
            }
        }
        Ok(())
    }

    /// Reads the entries from the restart on, up to `end` and as long as they are in front of the
    /// target.
    fn fill(&mut self, end: usize, target: Option<(&[u8], Seq)>) -> Result<(), DecodeError> {
        self.entries.clear();
        self.keys.clear();
        let mut offset = self.block.restart(self.restart)?;
        let mut last = 0..0;
        while offset < end {
            let placed = self.block.placed(offset, last.len())?;
            let start = self.keys.len();
            self.keys
                .extend_from_within(last.start..last.start + placed.shared);
            self.keys.extend_from_slice(&self.block.bytes[placed.rest]);
            last = start..self.keys.len();
            let version = (&self.keys[last.clone()], placed.seq);
            if target.is_some_and(|target| order(version, target).is_ge()) {
                break;
            }
            self.entries.push(Kept {
                key: last.clone(),
                seq: placed.seq,
                value: placed.value,
                is_reference: placed.is_reference,
            });
            offset = placed.end;
        }
        Ok(())
    }
}
