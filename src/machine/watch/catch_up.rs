//! Events from the store, for watches that are behind.
//!
//! After a restart of their node or a change of leader, many watches resume at about the same revision. They catch up as a
//! group, because they share what is read: each of the `segments` of the revision index is read and sorted by key once, and each
//! version that several want is cached. The first watch waits for the disk, so the others reach it and stay with it.

use std::{
    hash::{BuildHasherDefault, DefaultHasher},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::{
    Weighter,
    unsync::{Cache, DefaultLifecycle},
};

use super::segments::{ENTRY_BYTES, Segment, SegmentBounds, Segments};
use crate::{
    ChangeEvent, ChangePlace, KeyRange, KeyValue, MachineError, Reader, WatchPage,
    env::{rare, task::Semaphore},
    kv::{mvcc, scan_turns::Slices},
    lsm::ValuePart,
    read::reader::View,
    sharding::SomeShards,
    types::Revision,
};

/// What watches have read from the store. A revision never changes, so nothing here becomes wrong.
pub(crate) struct HistoryCache {
    segments: Mutex<Segments>,
    /// The right to read a segment. Those who wait for it often want the same one.
    reading: Semaphore,
    versions: Mutex<VersionCache>,
}

/// Keys as they were at a revision. The hasher is the same in every run.
type VersionCache =
    Cache<(Revision, Bytes), Option<KeyValue>, VersionWeight, BuildHasherDefault<DefaultHasher>>;

#[derive(Clone)]
struct VersionWeight;

impl Weighter<(Revision, Bytes), Option<KeyValue>> for VersionWeight {
    fn weight(&self, (_, key): &(Revision, Bytes), kv: &Option<KeyValue>) -> u64 {
        (2 * ENTRY_BYTES + key.len() + kv.as_ref().map_or(0, |kv| kv.value.len())) as u64
    }
}

impl HistoryCache {
    /// Creates an empty cache of this size for segments, and half as much for versions.
    pub fn new(bytes_max: usize) -> Self {
        let bytes_max = rare::bound("the size of the cached history", bytes_max, 256);
        let (hasher, lifecycle) = (Default::default(), DefaultLifecycle::default());
        let versions = Cache::with(bytes_max as u64 / 2, VersionWeight, hasher, lifecycle);
        HistoryCache {
            segments: Mutex::new(Segments::new(bytes_max)),
            reading: Semaphore::new(1),
            versions: Mutex::new(versions),
        }
    }

    /// Forgets the versions, some of which may be of keys that a split has taken.
    pub fn forget_versions(&self) {
        self.versions.lock().clear();
    }

    /// Empties the cache, and gives it another size.
    pub fn resize(&self, bytes_max: usize) {
        let empty = HistoryCache::new(bytes_max);
        *self.segments.lock() = empty.segments.into_inner();
        *self.versions.lock() = empty.versions.into_inner();
    }
}

impl Reader {
    /// Reads events from the store. The result is right only if the view is still valid afterwards.
    pub(crate) async fn history(
        &self,
        view: &View,
        keys: &KeyRange,
        from: ChangePlace,
        through: Revision,
        bytes_max: usize,
    ) -> Result<WatchPage, MachineError> {
        let from = (self.caches.history.segments.lock()).skip(keys, from, partial_shards(view));
        let segment = self.segment(view, from).await?;
        let mut end = (segment.bounds.end).min(ChangePlace::first_of(through + 1));
        let mut events = Vec::<ChangeEvent>::new();
        let (mut bytes, mut slices) = (0, Slices::taking(&self.turns));
        slices.next().await;
        let selected = segment.select(keys, from..end);
        if let Some(shards) = view.gathered.as_ref().filter(|it| it.has_remote()) {
            let changes = selected.iter().map(|number| segment.change(*number));
            let missing = changes.filter(|(place, key)| !self.has_version(key, place.revision));
            shards.expect(missing.map(|(place, key)| (key, place.revision, ValuePart::Whole)));
            shards.fetch_expected().await;
        }
        for number in selected {
            let (place, key) = segment.change(number).clone();
            let revision = place.revision;
            if let Some(last) = events.last().filter(|_| bytes >= bytes_max) {
                end = match last.revision < revision {
                    true => ChangePlace::first_of(revision),
                    false => place,
                };
                break;
            }
            let kv = match segment.mark_read(number) || self.has_version(&key, revision) {
                true => self.version(view, &key, revision).await?,
                false => self.read_version(view, &key, revision).await?,
            };
            let event = ChangeEvent { revision, key, kv };
            bytes += event.page_bytes();
            if slices.ends_with(event.bytes()) {
                slices.next().await;
            }
            events.push(event);
        }
        Ok(WatchPage::until(events, end))
    }

    /// Returns a key as it was at a revision. The result is right only if the view is still valid afterwards.
    pub(crate) async fn version(
        &self,
        view: &View,
        key: &Bytes,
        at: Revision,
    ) -> Result<Option<KeyValue>, MachineError> {
        let versions = &self.caches.history.versions;
        if let Some(kv) = versions.lock().get(&(at, key.clone())) {
            return Ok(kv.clone());
        }
        let key = Bytes::copy_from_slice(key);
        let kv = self.read_version(view, &key, at).await?;
        let is_same_map = self.view.borrow().map == view.map;
        if at <= view.revision && is_same_map && self.is_valid(view, at) {
            versions.lock().insert((at, key), kv.clone());
        }
        Ok(kv)
    }

    /// Returns true if the cache has a key as it was at a revision.
    pub(crate) fn has_version(&self, key: &Bytes, at: Revision) -> bool {
        (self.caches.history.versions.lock()).contains_key(&(at, key.clone()))
    }

    /// Caches a key as another replica has read it at a revision.
    pub(crate) fn keep_version(&self, at: Revision, kv: KeyValue) {
        let kv = mvcc::detach(kv);
        (self.caches.history.versions.lock()).insert((at, kv.key.clone()), Some(kv));
    }

    /// Reads a key as it was at a revision, past the cache.
    async fn read_version(
        &self,
        view: &View,
        key: &Bytes,
        at: Revision,
    ) -> Result<Option<KeyValue>, MachineError> {
        let kv = mvcc::read(view.keyspace(&self.db), key, at, ValuePart::Whole).await?;
        Ok(kv.map(mvcc::detach))
    }

    /// Returns true if a cached version or segment differs from the engines.
    pub(crate) async fn has_outdated_history(&self) -> bool {
        let cache = &self.caches.history;
        let mut versions: Vec<_> = (cache.versions.lock().iter())
            .map(|(id, kv)| (id.clone(), kv.clone()))
            .collect();
        let mut segments = cache.segments.lock().all();
        if versions.is_empty() && segments.is_empty() {
            return false;
        }
        let mut view = self.steady().await;
        view.revision = view.revision.min(self.resolved());
        let readable = view.compacted..=view.revision;
        let last = view.revision;
        versions.retain(|((at, _), _)| readable.contains(at));
        let end = ChangePlace::first_of(last + 1);
        segments.retain(|it| readable.contains(&it.bounds.from.revision) && it.bounds.end <= end);
        let view = self.gather(view, &KeyRange::all(), last).await;
        for ((at, key), kv) in versions {
            let stored = self.read_version(&view, &key, at).await;
            if stored.is_ok_and(|stored| stored != kv) && self.is_valid(&view, at) {
                return true;
            }
        }
        for cached in segments {
            let view = match cached.bounds.shards {
                Some((count, _)) if Some(count) != self.data_shards() => continue,
                Some((_, shards)) => self.gather_shards(view.clone(), |_| shards, last).await,
                None => view.clone(),
            };
            let from = cached.bounds.from;
            let stored = self.read_segment(&view, from).await;
            if stored.is_ok_and(|it| it.differs_from(&cached))
                && self.is_valid(&view, from.revision)
            {
                return true;
            }
        }
        false
    }

    /// Returns a segment that has the place `from`.
    async fn segment(&self, view: &View, from: ChangePlace) -> Result<Arc<Segment>, MachineError> {
        let cache = &self.caches.history;
        let shards = partial_shards(view);
        if let Some(segment) = cache.segments.lock().find(from, shards) {
            return Ok(segment);
        }
        let _reading = cache.reading.acquire().await;
        if let Some(segment) = cache.segments.lock().find(from, shards) {
            rare::probe("watches shared a segment of the history");
            return Ok(segment);
        }
        let segment = Arc::new(self.read_segment(view, from).await?);
        if self.is_valid(view, from.revision) {
            cache.segments.lock().add(&segment);
        }
        Ok(segment)
    }

    async fn read_segment(&self, view: &View, from: ChangePlace) -> Result<Segment, MachineError> {
        let mut end = ChangePlace::first_of(view.revision + 1);
        let [first, last] = [from, end].map(|it| mvcc::index_key(it.revision, it.operation));
        let mut index =
            (view.keyspace(&self.db)).range([&first, &last], view.revision, ValuePart::Whole);
        let (mut changes, mut bytes) = (Vec::<(ChangePlace, Bytes)>::new(), 0);
        let mut slices = Slices::default();
        let mut last_stored = Bytes::new();
        let partial = view.gathered.as_ref().filter(|it| it.partial().is_some());
        while let Some((stored, change)) = index.next().await? {
            // A parent and its child both have the changes from before their split.
            if std::mem::replace(&mut last_stored, stored) == last_stored {
                continue;
            }
            let wrong = |error| MachineError::record(&last_stored, change.seq, error);
            let (revision, operation) = mvcc::index_place(&last_stored).map_err(wrong)?;
            let place = ChangePlace {
                revision,
                operation,
            };
            if Segment::is_full(changes.len(), bytes) {
                end = place;
                break;
            }
            let key = change.value;
            if slices.ends_with(key.len()) {
                slices.next().await;
            }
            // Only some replicas of a parent have the changes of the keys that it gave away.
            if partial.is_none_or(|shards| shards.has_shard_of(&key)) {
                bytes += ENTRY_BYTES + key.len();
                changes.push((place, key));
            }
        }
        let shards = partial_shards(view);
        Ok(Segment::new(
            SegmentBounds { shards, from, end },
            changes,
            bytes,
        ))
    }
}

/// Returns the shards of a view that has only some; `None` if it has all keys.
fn partial_shards(view: &View) -> Option<SomeShards> {
    view.gathered.as_ref()?.partial()
}
