//! The keys of ranges that are often overwritten, kept up to date by the recent events.
//!
//! A list of such keys seeks past their old versions, in every memtable and table. So a page that has passed more old
//! versions than it has keys stays in memory. A later read that begins within it costs only the changes since.
//! One at an earlier revision looks up the keys that have changed since, each of which ends at the first memtable or table that has it.

use std::{
    collections::{BTreeSet, VecDeque},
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
    watch::events::RecentEvents,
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

    /// Returns a range with which a long list begins, as it is at a revision. `None` if there is no earlier one, or the
    /// changes since are not in memory or larger than the range.
    ///
    /// Takes the turn of the scan first: a range that changes while it is read is copied, so only few may hold one.
    pub async fn get(
        &self,
        keys: &KeyRange,
        at: Revision,
        part: ValuePart,
        recent: &RecentEvents,
        slices: &mut Slices<'_>,
    ) -> Option<HotRange> {
        let is_wanted = |range: &HotRange| range.at <= at && range.begins_list(keys, part);
        self.ranges.lock().iter().rposition(is_wanted)?;
        slices.next().await;
        let mut ranges = self.ranges.lock();
        let place = ranges.iter().rposition(is_wanted)?;
        let mut range = ranges.remove(place)?;
        let changes = recent.read(&range.keys, range.at + 1, at, range.bytes);
        for event in changes.filter(|page| page.through == at)?.events {
            range.remove(&event.key);
            if let Some(mut kv) = event.kv {
                // The value of an event shares the memory of a whole message.
                kv.value = match range.part {
                    ValuePart::Whole => Bytes::copy_from_slice(&kv.value),
                    ValuePart::Head => Bytes::new(),
                };
                range.insert(kv);
            }
        }
        range.at = at;
        slices.hold(range.bytes);
        rare::probe("a list was read from a hot range");
        self.push(&mut ranges, range.clone());
        Some(range)
    }

    /// Does the same from a later range, which stays as it is. `None` if more keys have changed since than the list has, or than its
    /// `limit`, unless that is 0. The result is right only if the revision is still readable afterwards.
    pub async fn rewind(
        &self,
        db: Keyspace<'_>,
        (keys, limit): (&KeyRange, u64),
        (at, part): (Revision, ValuePart),
        recent: &RecentEvents,
        slices: &mut Slices<'_>,
    ) -> Result<Option<HotRange>, MachineError> {
        let is_wanted = |range: &&HotRange| range.at > at && range.begins_list(keys, part);
        if self.ranges.lock().iter().rfind(is_wanted).is_none() {
            return Ok(None);
        }
        slices.next().await;
        let later = self.ranges.lock().iter().rfind(is_wanted).cloned();
        let with_changes = later.and_then(|range| {
            let mut changed = BTreeSet::new();
            recent.visit(&range.keys, at + 1, range.at, |event| {
                if !changed.contains(&event.key) {
                    changed.insert(event.key.clone());
                }
            })?;
            let is_beyond_limit = (1..changed.len() as u64).contains(&limit);
            (changed.len() <= range.kvs.len() && !is_beyond_limit).then_some((range, changed))
        });
        let Some((mut range, changed)) = with_changes else {
            return Ok(None);
        };
        for key in changed {
            range.remove(&key);
            let found = db.get(&key, at, part).await?;
            let bytes = found.as_ref().map_or(0, |found| found.value.len());
            if let Some(found) = found {
                range.insert(mvcc::detach(mvcc::decode_part(key, found, part)?));
            }
            if !self.admits(range.bytes) {
                return Ok(None);
            }
            if slices.ends_with(bytes) {
                slices.next().await;
            }
        }
        slices.hold(range.bytes);
        rare::probe("a list of the past was read from a later hot range");
        Ok(Some(HotRange { at, part, ..range }))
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
            range.insert(mvcc::detach(kv.clone()));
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

    /// Adds a key that is not there.
    fn insert(&mut self, mut kv: KeyValue) {
        kv.key = Bytes::copy_from_slice(&kv.key);
        self.bytes += memory(&kv);
        let key = kv.key.clone();
        let change = Change {
            operation: 0,
            to: Some(kv),
            lease_before: 0,
        };
        Arc::make_mut(&mut self.kvs).insert(key, change);
    }

    fn remove(&mut self, key: &Bytes) {
        let removed = Arc::make_mut(&mut self.kvs).remove(key);
        self.bytes -= removed
            .and_then(|change| change.to)
            .as_ref()
            .map_or(0, memory);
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
