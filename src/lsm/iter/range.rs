//! Iteration over keys as of one version number.

use std::{borrow::Cow, ops::Bound, sync::Arc};

use bytes::Bytes;

use super::{
    copies::CopyBuffer,
    merge::MergeIter,
    range_tombstones::RangeTombstoneIter,
    view::{ReadView, is_before},
};
use crate::{
    env::{rare, task::yield_now},
    lsm::{
        error::{LsmError, Result},
        key_version::{KeyVersion, Seq, ValuePart},
        table::Caching,
        version::is_beyond,
    },
};

/// The number of versions that are skipped one by one. Behind them the iterators seek, so that a key with many
/// versions costs no more than a few.
const SKIPPED_MAX: u32 = 6;

/// The number of keys behind one with many versions that are expected to have many, too.
const EAGER_SEEKS: u32 = 8;

/// The number of invisible versions after which a range yields. A long run of them would block its thread.
const HIDDEN_PER_TURN: u64 = 2_048;

/// Returns true for the keys that count.
pub type KeyFilter = Arc<dyn Fn(&[u8]) -> bool + Send + Sync>;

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
    part: ValuePart,
    /// Accepts the keys that are shown; `None` for all.
    filter: Option<KeyFilter>,
    /// The number of invisible versions that were visited.
    hidden: u64,
    /// The number of keys that are left with a seek at once, because those before them needed one.
    eager_seeks: u32,
    progress: RangeState,
    /// The last key that was decided on. Its other versions are skipped.
    key: Vec<u8>,
    has_key: bool,
    /// The memory for the keys that are returned.
    keys: CopyBuffer,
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
            part: ValuePart::Whole,
            filter: None,
            hidden: 0,
            eager_seeks: 0,
            progress: RangeState::Begun,
            key: Vec::new(),
            has_key: false,
            keys: CopyBuffer::default(),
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

    /// Reads only this part of each value.
    #[doc(hidden)]
    #[must_use]
    pub fn with_part(self, part: ValuePart) -> Self {
        Range { part, ..self }
    }

    /// Shows only the keys that a filter accepts.
    pub(crate) fn with_filter(self, filter: Option<KeyFilter>) -> Self {
        Range { filter, ..self }
    }

    /// The number of tombstones and invisible versions that were visited so far.
    #[doc(hidden)]
    pub fn hidden(&self) -> u64 {
        self.hidden
    }

    /// Returns the next key with its value, or `None` at the end. After an error it fails again.
    pub async fn next(&mut self) -> Result<Option<(Bytes, VersionedValue)>> {
        let next = self.read_next().await;
        self.keep_error(next)
    }

    /// Passes up to `keys_max` keys of an ascending range without reading their values. Returns their number.
    #[doc(hidden)]
    pub async fn skip(&mut self, keys_max: u64) -> Result<u64> {
        assert!(!self.is_reversed, "only an ascending range skips");
        let skipped = self.pass(keys_max).await;
        self.keep_error(skipped)
    }

    fn keep_error<T>(&mut self, result: Result<T>) -> Result<T> {
        if let Err(error) = &result {
            self.progress = RangeState::Failed(error.clone());
        }
        result
    }

    async fn read_next(&mut self) -> Result<Option<(Bytes, VersionedValue)>> {
        if self.is_reversed {
            return Box::pin(self.find_previous()).await;
        }
        if self.pass(1).await? == 0 {
            return Ok(None);
        }
        let (merge, _) = self.progress.reading()?;
        let seq = merge.entry().expect("the key has a version").seq;
        let value = merge.value(self.part).await?.expect("the version is a put");
        let key = self.keys.copy(&self.key);
        Ok(Some((key, VersionedValue { seq, value })))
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

    /// Moves over up to `keys_max` visible keys, and returns their number. If there are as many, the iterators stand on
    /// the version of the last one.
    async fn pass(&mut self, keys_max: u64) -> Result<u64> {
        if matches!(self.progress, RangeState::Begun) {
            Box::pin(self.begin()).await?;
        }
        let end = self.end.as_ref().map(Vec::as_slice);
        let (merge, tombstones) = self.progress.reading()?;
        let skipped_max = match rare::buggify("seek past few versions") {
            true => 0,
            false => rare::bound("skipped versions", SKIPPED_MAX as usize, 1) as u32,
        };
        let (mut keys, mut skipped) = (0, 0);
        while keys < keys_max
            && let Some(entry) = merge.entry()
        {
            let is_decided = self.has_key && self.key == entry.key;
            if !is_decided && is_beyond(end, entry.key) {
                break;
            }
            if is_decided || entry.seq > self.at {
                skipped += 1;
                let seq = if is_decided { 0 } else { self.at };
                let is_eager = is_decided && self.eager_seeks > 0;
                if (skipped > skipped_max || is_eager) && entry.seq > seq {
                    skipped = 0;
                    self.eager_seeks = if is_eager {
                        self.eager_seeks - 1
                    } else {
                        EAGER_SEEKS
                    };
                    let key = if is_decided {
                        Cow::from(&self.key)
                    } else {
                        Cow::from(entry.key.to_vec())
                    };
                    merge.skip_newer(&key, seq).await?;
                } else {
                    merge.advance().await?;
                }
                // The first step behind a decision leaves the version that was decided on.
                if skipped != 1 || !is_decided {
                    count_hidden(&mut self.hidden).await;
                }
                continue;
            }
            skipped = 0;
            let (seq, is_put) = (entry.seq, entry.value.is_some());
            self.key.clear();
            self.key.extend_from_slice(entry.key);
            self.has_key = true;
            let is_shown = is_put && self.filter.as_ref().is_none_or(|it| it(&self.key));
            if is_shown && (tombstones.newest(&self.key, self.at).await?).is_none_or(|it| it <= seq)
            {
                keys += 1;
            } else {
                count_hidden(&mut self.hidden).await;
            }
            if keys + 1 < keys_max && tombstones.is_empty() {
                let shown = (self.at, self.filter.as_ref());
                keys +=
                    pass_plain_keys(merge, &mut self.key, end, shown, keys_max - keys - 1).await?;
                skipped = 1;
            }
        }
        Ok(keys)
    }

    /// Reads the next key of a descending range. The oldest version of a key comes first, so the newest
    /// visible one is known only when the next key follows.
    async fn find_previous(&mut self) -> Result<Option<(Bytes, VersionedValue)>> {
        if matches!(self.progress, RangeState::Begun) {
            self.begin().await?;
        }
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
                    newest = Some((entry.seq, merge.value(self.part).await?));
                }
                merge.advance().await?;
            }
            let is_shown = self.filter.as_ref().is_none_or(|it| it(&self.key));
            let Some((seq, Some(value))) = newest.filter(|_| is_shown) else {
                count_hidden(&mut self.hidden).await;
                continue;
            };
            let covering = tombstones.newest(&self.key, self.at).await?;
            if covering.is_none_or(|number| number <= seq) {
                let key = self.keys.copy(&self.key);
                return Ok(Some((key, VersionedValue { seq, value })));
            }
        }
        Ok(None)
    }
}

/// Leaves the version of the key `last`, and passes up to `keys_max` further keys while they are in the same source, and have one
/// version each, which a reader at `at` sees. Returns their number.
async fn pass_plain_keys(
    merge: &mut MergeIter,
    last: &mut Vec<u8>,
    end: Bound<&[u8]>,
    (at, filter): (Seq, Option<&KeyFilter>),
    keys_max: u64,
) -> Result<u64> {
    let end = match end {
        Bound::Included(end) | Bound::Excluded(end) => Some(end),
        Bound::Unbounded => None,
    };
    let mut keys = 0;
    let passes = |entry: KeyVersion<'_>| {
        let is_visible = entry.value.is_some() && entry.seq <= at && last != entry.key;
        let counts = is_visible && keys < keys_max && filter.is_none_or(|it| it(entry.key));
        if counts {
            entry.key.clone_into(last);
            keys += 1;
        }
        counts
    };
    merge.advance_while(end, passes).await?;
    Ok(keys)
}

/// Counts an invisible version, and yields now and then.
async fn count_hidden(hidden: &mut u64) {
    *hidden += 1;
    if hidden.is_multiple_of(HIDDEN_PER_TURN) {
        yield_now().await;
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
