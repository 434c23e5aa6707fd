//! The keys of ranges that are often overwritten, kept up to date by the recent events.
//!
//! A list of such keys seeks past their old versions, in every memtable and table. So a page that has passed more old
//! versions than it has keys stays in memory. A later read that begins within it costs only the changes since.
//! One at an earlier revision takes the keys that have changed since from earlier events, and looks up those that have none in memory.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    KeyRange, KeyValue, MachineError, Page, Query, RangeEnd,
    env::rare,
    kv::{
        cursor::{Change, TxnOverlay, within},
        keyspace::Keyspace,
        mvcc,
        scan_turns::Slices,
    },
    lsm::ValuePart,
    types::{Revision, key_after},
    watch::events::{ChangeEvent, RecentEvents},
};

/// The number of ranges that are kept.
const RANGES: usize = 64;

/// A shorter list is cheap enough, and needs no turn.
const KEYS_MIN: usize = 32;

/// One range takes at most this part of the memory. That also bounds the time to copy it.
const RANGE_SHARE: usize = 4;

/// The memory of a key beside its bytes and those of its value.
const ENTRY_BYTES: usize = 384;

/// The hot ranges of a shard.
pub(crate) struct HotRanges {
    /// The ranges, the one that was used last at the back.
    ranges: Mutex<VecDeque<HotRange>>,
    bytes_max: AtomicUsize,
}

/// All keys of a range at a revision. Clones share them.
#[derive(Clone)]
pub(crate) struct HotRange {
    pub keys: KeyRange,
    /// The keys that exist, without deletions.
    pub kvs: Arc<TxnOverlay>,
    pub at: Revision,
    /// [`ValuePart::Head`] if values may be missing.
    pub part: ValuePart,
    bytes: usize,
}

/// A list that may be read from a hot range.
pub(super) struct LongList<'a> {
    pub keys: &'a KeyRange,
    /// The most keys that it returns; 0 for all.
    pub limit: u64,
    pub at: Revision,
    pub part: ValuePart,
    /// The store for lookups at its revision; `None` if a later range is of no use.
    pub past: Option<Keyspace<'a>>,
}

impl HotRanges {
    /// Creates an empty cache of this size.
    pub fn new(bytes_max: usize) -> Self {
        let ranges = Mutex::default();
        let bytes_max = bytes_max.into();
        HotRanges { ranges, bytes_max }
    }

    /// Empties the cache, and gives it another size.
    pub fn resize(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Ordering::Relaxed);
        self.ranges.lock().clear();
    }

    /// Returns all ranges.
    pub fn items(&self) -> Vec<HotRange> {
        self.ranges.lock().iter().cloned().collect()
    }

    fn bytes_max(&self) -> usize {
        self.bytes_max.load(Ordering::Relaxed)
    }

    /// Returns a range with which a long list begins, as it is at the list's revision. `None` if there is none, or the changes in
    /// between are too many or not in memory. The result is right only if the revision is still readable afterwards.
    ///
    /// Takes the turn of the scan first: a range that changes while it is read is copied, so only few may hold one.
    pub(super) async fn get(
        &self,
        list: LongList<'_>,
        recent: &RecentEvents,
        slices: &mut Slices<'_>,
    ) -> Result<Option<HotRange>, MachineError> {
        if list.source_in(&self.ranges.lock()).is_none() {
            return Ok(None);
        }
        slices.next().await;
        let range = match (self.follow_or_copy(&list, recent), list.past) {
            (Some(later), Some(db)) if later.at > list.at => {
                Box::pin(self.rewind(later, db, &list, recent, slices)).await?
            }
            (range, _) => range,
        };
        Ok(range.inspect(|range| slices.hold(range.bytes)))
    }

    /// Returns the range for a list. An earlier one is brought to the list's revision, and a later one stays as it is.
    fn follow_or_copy(&self, list: &LongList<'_>, recent: &RecentEvents) -> Option<HotRange> {
        let (mut ranges, at) = (self.ranges.lock(), list.at);
        let place = list.source_in(&ranges)?;
        if ranges[place].at > at {
            return Some(ranges[place].clone());
        }
        let mut range = ranges.remove(place)?;
        let changes = recent.read(&range.keys, range.at + 1, at, range.bytes);
        for event in changes.filter(|page| page.through == at)?.events {
            range.follow(&event);
        }
        range.at = at;
        rare::probe("a list was read from a hot range");
        self.push(&mut ranges, range.clone());
        Some(range)
    }

    /// Undoes the changes of a range since the revision of a list. `None` if more keys have changed than the list has.
    async fn rewind(
        &self,
        mut range: HotRange,
        db: Keyspace<'_>,
        &LongList {
            limit, at, part, ..
        }: &LongList<'_>,
        recent: &RecentEvents,
        slices: &mut Slices<'_>,
    ) -> Result<Option<HotRange>, MachineError> {
        let (keys, mut changed) = (range.keys.clone(), BTreeSet::new());
        let is_complete = recent.visit(&keys, at + 1, range.at, |event| {
            if !changed.contains(&event.key) {
                changed.insert(event.key.clone());
            }
        });
        let is_beyond_limit = (1..changed.len() as u64).contains(&limit);
        if is_complete.is_none() || changed.len() > range.kvs.len() || is_beyond_limit {
            return Ok(None);
        }
        (range.at, range.part) = (at, part);
        recent.visit_back(&keys, at, |event| {
            if changed.remove(&event.key) {
                range.follow(event);
            }
            match changed.is_empty() || !self.admits(range.bytes) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        });
        for key in changed {
            if !self.admits(range.bytes) {
                return Ok(None);
            }
            let found = db.get(&key, at, part).await?;
            let bytes = found.as_ref().map_or(0, |found| found.value.len());
            let kv = found.map(|found| mvcc::decode_part(key.clone(), found, part));
            range.set(&key, kv.transpose()?.map(mvcc::detach));
            if slices.ends_with(bytes) {
                slices.next().await;
            }
        }
        rare::probe("a list of the past was read from a later hot range");
        Ok(Some(range).filter(|range| self.admits(range.bytes)))
    }

    /// Returns the range that the first page of `keys` covers, if it is worth keeping after so many `hidden` versions. A page
    /// of the past is not, if a later one with its start is here.
    pub fn of_page(
        &self,
        keys: &KeyRange,
        at: Revision,
        part: ValuePart,
        page: &Page,
        hidden: u64,
    ) -> Option<HotRange> {
        let last = page.kvs.last()?;
        let is_later = |range: &HotRange| range.keys.start == keys.start && range.at > at;
        if !(keys_min()..=hidden as usize).contains(&page.kvs.len())
            || self.ranges.lock().iter().any(is_later)
            || !self.admits(page.kvs.iter().map(memory).sum())
        {
            return None;
        }
        let end = match page.more {
            true => RangeEnd::Before(key_after(&last.key).into()),
            false => keys.end.clone(),
        };
        let start = keys.start.clone();
        let mut range = HotRange {
            keys: KeyRange { start, end },
            kvs: Arc::default(),
            at,
            part,
            bytes: 0,
        };
        for kv in &page.kvs {
            range.set(&kv.key, Some(mvcc::detach(kv.clone())));
        }
        Some(range)
    }

    /// Stores a range, in place of one with the same start.
    pub fn put(&self, range: HotRange) {
        let mut ranges = self.ranges.lock();
        ranges.retain(|other| other.keys.start != range.keys.start);
        self.push(&mut ranges, range);
    }

    fn admits(&self, bytes: usize) -> bool {
        bytes <= self.bytes_max() / RANGE_SHARE
    }

    /// Adds a range unless it is too large, and removes the oldest ones until the rest is within the limits.
    fn push(&self, ranges: &mut VecDeque<HotRange>, range: HotRange) {
        ranges.extend(Some(range).filter(|range| self.admits(range.bytes)));
        let mut bytes: usize = ranges.iter().map(|range| range.bytes).sum();
        while (bytes > self.bytes_max() || ranges.len() > rare::bound("hot ranges", RANGES, 1))
            && let Some(oldest) = ranges.pop_front()
        {
            bytes -= oldest.bytes;
        }
    }
}

impl HotRange {
    /// Returns true if a long list of `keys` begins here, and finds this part of their values.
    fn begins_list(&self, keys: &KeyRange, part: ValuePart) -> bool {
        let has_part = self.part == part || self.part == ValuePart::Whole;
        let last_needed = |bounds| self.kvs.range::<Bytes, _>(bounds).nth(keys_min() - 1);
        has_part && self.keys.contains(&keys.start) && within(keys).and_then(last_needed).is_some()
    }

    /// Gives a key the state that it has after an event.
    fn follow(&mut self, event: &ChangeEvent) {
        let kv = event.kv.as_ref().map(|kv| KeyValue {
            // The value of an event shares the memory of a whole message.
            value: match self.part {
                ValuePart::Whole => Bytes::copy_from_slice(&kv.value),
                ValuePart::Head => Bytes::new(),
            },
            ..kv.clone()
        });
        self.set(&event.key, kv);
    }

    /// Adds, replaces or removes a key.
    fn set(&mut self, key: &Bytes, kv: Option<KeyValue>) {
        let kvs = Arc::make_mut(&mut self.kvs);
        self.bytes += kv.as_ref().map_or(0, memory);
        let former = match (kv, kvs.get_mut(key).and_then(|it| it.to.as_mut())) {
            (None, _) => kvs.remove(key).and_then(|change| change.to),
            (Some(kv), Some(present)) => {
                let key = present.key.clone();
                Some(std::mem::replace(present, KeyValue { key, ..kv }))
            }
            (Some(mut kv), None) => {
                kv.key = Bytes::copy_from_slice(key);
                let key = kv.key.clone();
                let change = Change {
                    operation: 0,
                    to: Some(kv),
                    lease_before: 0,
                };
                kvs.insert(key, change);
                None
            }
        };
        self.bytes -= former.as_ref().map_or(0, memory);
    }
}

impl LongList<'_> {
    /// Returns the place of the range that this list is read from: an earlier one if possible.
    fn source_in(&self, ranges: &VecDeque<HotRange>) -> Option<usize> {
        let begins = |range: &HotRange| range.begins_list(self.keys, self.part);
        let earlier = (ranges.iter()).rposition(|range| range.at <= self.at && begins(range));
        earlier.or_else(|| self.past.and_then(|_| ranges.iter().rposition(begins)))
    }
}

/// Returns true if a query may return enough keys for a hot range.
pub(super) fn may_be_long(query: &Query) -> bool {
    query.keys.end != RangeEnd::Single && !(1..keys_min() as u64).contains(&query.limit)
}

fn keys_min() -> usize {
    rare::bound("the keys of a hot range", KEYS_MIN, 1)
}

fn memory(kv: &KeyValue) -> usize {
    ENTRY_BYTES + kv.key.len() + kv.value.len()
}
