//! Iteration over keys as of one version number.

use std::ops::Bound;

use bytes::Bytes;

use super::{
    merge::MergeIter,
    range_tombstones::RangeTombstoneIter,
    view::{ReadView, is_before},
};
use crate::{
    env::rare,
    lsm::{
        error::{LsmError, Result},
        key_version::Seq,
        table::Caching,
        version::is_beyond,
    },
};

/// The number of versions that are skipped one by one. Behind them the iterators seek, so that a key with many
/// versions costs no more than a few.
const SKIPPED_MAX: u32 = 32;

/// A value together with the number of its version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionedValue {
    /// The number of the version.
    pub seq: Seq,
    /// The value. It may share the memory of a block, which has [`Options::block_bytes`] or more:
    /// to keep small values for long, copy them.
    ///
    /// [`Options::block_bytes`]: crate::lsm::Options::block_bytes
    pub value: Bytes,
}

/// An iterator over the keys within bounds, ascending or descending, each with its newest version
/// at or below a number. It shows what existed when it was created, whatever is written, flushed
/// and compacted meanwhile.
pub struct Range {
    view: ReadView,
    start: Bound<Vec<u8>>,
    end: Bound<Vec<u8>>,
    at: Seq,
    is_reversed: bool,
    progress: RangeState,
    /// The last key that was decided on. Its other versions are skipped.
    key: Vec<u8>,
    has_key: bool,
}

/// The state of a range.
enum RangeState {
    /// Nothing was read yet.
    Begun,
    /// Reading has begun.
    Reading(Box<(MergeIter, RangeTombstoneIter)>),
    /// A read failed, and so does every further call.
    Failed(LsmError),
}

impl Range {
    /// A range of a view.
    pub(crate) fn new(view: ReadView, bounds: (Bound<&[u8]>, Bound<&[u8]>), at: Seq) -> Self {
        Range {
            view,
            start: bounds.0.map(<[u8]>::to_vec),
            end: bounds.1.map(<[u8]>::to_vec),
            at,
            is_reversed: false,
            progress: RangeState::Begun,
            key: Vec::new(),
            has_key: false,
        }
    }

    /// Reverses the order. Panics if reading has begun.
    #[must_use]
    pub fn reversed(mut self) -> Self {
        assert!(
            matches!(self.progress, RangeState::Begun),
            "a range is reversed before it is read"
        );
        self.is_reversed = !self.is_reversed;
        self
    }

    /// Returns the next key with its value, or `None` at the end. After an error it fails again.
    pub async fn next(&mut self) -> Result<Option<(Bytes, VersionedValue)>> {
        let begun = match self.progress {
            RangeState::Begun => Box::pin(self.begin()).await,
            _ => Ok(()),
        };
        let next = match (begun, self.is_reversed) {
            (Err(error), _) => Err(error),
            (Ok(()), false) => self.find_next().await,
            (Ok(()), true) => self.find_previous().await,
        };
        if let Err(error) = &next {
            self.progress = RangeState::Failed(error.clone());
        }
        next
    }

    /// Moves to the first key.
    async fn begin(&mut self) -> Result<()> {
        let start = self.start.as_ref().map(Vec::as_slice);
        let end = self.end.as_ref().map(Vec::as_slice);
        let tombstones = self.view.range_tombstones();
        let merge = match self.is_reversed {
            false => self.view.merge(start, end, Caching::Fill).await?,
            true => self.view.merge_back(start, end, Caching::Fill).await?,
        };
        self.progress = RangeState::Reading(Box::new((merge, tombstones)));
        Ok(())
    }

    async fn find_next(&mut self) -> Result<Option<(Bytes, VersionedValue)>> {
        let end = self.end.as_ref().map(Vec::as_slice);
        let (merge, tombstones) = self.progress.reading()?;
        let skipped_max = match rare::buggify("seek past few versions") {
            true => 0,
            false => rare::bound("skipped versions", SKIPPED_MAX as usize, 1) as u32,
        };
        let mut skipped = 0;
        while let Some(entry) = merge.entry() {
            if is_beyond(end, entry.key) {
                return Ok(None);
            }
            let is_decided = self.has_key && self.key == entry.key;
            if is_decided || entry.seq > self.at {
                skipped += 1;
                let seq = if is_decided { 0 } else { self.at };
                if skipped > skipped_max && entry.seq > seq {
                    skipped = 0;
                    let key = entry.key.to_vec();
                    let rest = self.view.merge_from(&key, seq, end, Caching::Fill);
                    *merge = Box::pin(rest).await?;
                } else {
                    merge.advance().await?;
                }
                continue;
            }
            self.key.clear();
            self.key.extend_from_slice(entry.key);
            self.has_key = true;
            let seq = entry.seq;
            let covering = tombstones.newest(&self.key, self.at).await?;
            let value = merge.value();
            if let Some(value) = value.filter(|_| covering.is_none_or(|number| number <= seq)) {
                let key = Bytes::copy_from_slice(&self.key);
                return Ok(Some((key, VersionedValue { seq, value })));
            }
            merge.advance().await?;
        }
        Ok(None)
    }

    /// As [`Self::find_next`], descending. The oldest version of a key comes first, so the newest
    /// visible one is known only when the next key follows.
    async fn find_previous(&mut self) -> Result<Option<(Bytes, VersionedValue)>> {
        let start = self.start.as_ref().map(Vec::as_slice);
        let (merge, tombstones) = self.progress.reading()?;
        while let Some(entry) = merge.entry() {
            if is_before(start, entry.key) {
                return Ok(None);
            }
            self.key.clear();
            self.key.extend_from_slice(entry.key);
            let mut newest = None;
            while let Some(entry) = merge.entry().filter(|entry| entry.key == self.key) {
                if entry.seq <= self.at {
                    newest = Some((entry.seq, merge.value()));
                }
                merge.advance().await?;
            }
            let Some((seq, Some(value))) = newest else {
                continue;
            };
            let covering = tombstones.newest(&self.key, self.at).await?;
            if covering.is_none_or(|number| number <= seq) {
                let key = Bytes::copy_from_slice(&self.key);
                return Ok(Some((key, VersionedValue { seq, value })));
            }
        }
        Ok(None)
    }
}

impl RangeState {
    /// The iterators, once reading has begun. Errors: the earlier failure.
    fn reading(&mut self) -> Result<&mut (MergeIter, RangeTombstoneIter)> {
        match self {
            RangeState::Reading(reading) => Ok(reading),
            RangeState::Failed(error) => Err(error.clone()),
            RangeState::Begun => unreachable!("the range has begun to read"),
        }
    }
}
