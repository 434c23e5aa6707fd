//! Events from the store, for watches that are behind.
//!
//! After a restart of their node or a change of leader, many watches resume at about the same revision. They catch up as a
//! group, because they share what is read: each *segment* of the revision index is read and sorted by key once, and each
//! version that several want is cached. The first watch waits for the disk, so the others reach it and stay with it.

use std::{
    collections::VecDeque,
    hash::{BuildHasherDefault, DefaultHasher},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::{
    Weighter,
    unsync::{Cache, DefaultLifecycle},
};

use super::events::part_within;
use crate::{
    ChangeEvent, EventPage, KeyRange, KeyValue, MachineError, Reader,
    env::{rare, task::Semaphore},
    kv::{mvcc, scan_turns::Slices},
    lsm::ValuePart,
    read::reader::View,
    sharding::SomeShards,
    types::Revision,
};

/// The number of changes in a segment. It ends with a whole revision, so it may have more.
const SEGMENT_CHANGES: usize = 10_000;

/// The size of the keys of a segment, in bytes, with the same exception.
const SEGMENT_BYTES: usize = 2 << 20;

/// The most segments that are kept, however small.
const SEGMENTS_MAX: usize = 256;

/// The memory of a change or version beside its key and value, in bytes.
const ENTRY_BYTES: usize = 64;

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

struct Segments {
    /// The segments, the one that was used last at the back.
    kept: VecDeque<Arc<Segment>>,
    bytes_max: usize,
    /// The segment that was read last, while it is in use. It may be too large to keep.
    last: Weak<Segment>,
}

/// The changes of consecutive revisions.
struct Segment {
    /// The shards whose changes it has; `None` for all.
    shards: Option<SomeShards>,
    from: Revision,
    through: Revision,
    /// The revision and key of each change, in the order in which they happened.
    changes: Vec<(Revision, Bytes)>,
    /// The places in `changes`, by key.
    by_key: Vec<u32>,
    /// True for each change that a watch has read. Most have one reader, and would only churn the cache.
    was_read: Vec<AtomicBool>,
    bytes: usize,
}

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
        let versions = Cache::with(
            1 << 10,
            bytes_max as u64 / 2,
            VersionWeight,
            hasher,
            lifecycle,
        );
        HistoryCache {
            segments: Mutex::new(Segments {
                kept: VecDeque::new(),
                bytes_max,
                last: Weak::new(),
            }),
            reading: Semaphore::new(1),
            versions: Mutex::new(versions),
        }
    }

    /// Empties the cache, and gives it another size.
    pub fn resize(&self, bytes_max: usize) {
        let empty = HistoryCache::new(bytes_max);
        *self.segments.lock() = empty.segments.into_inner();
        *self.versions.lock() = empty.versions.into_inner();
    }
}

impl Segments {
    /// Returns a segment that has this revision of these shards.
    fn find(&mut self, revision: Revision, shards: Option<SomeShards>) -> Option<Arc<Segment>> {
        let has = |segment: &Arc<Segment>| {
            (segment.from..=segment.through).contains(&revision)
                && (segment.shards.is_none() || segment.shards == shards)
        };
        let Some(place) = self.kept.iter().rposition(has) else {
            return self.last.upgrade().filter(has);
        };
        let segment = self.kept.remove(place)?;
        self.kept.push_back(segment.clone());
        Some(segment)
    }

    fn add(&mut self, segment: &Arc<Segment>) {
        self.last = Arc::downgrade(segment);
        self.kept.push_back(segment.clone());
        let mut bytes: usize = self.kept.iter().map(|segment| segment.bytes).sum();
        while (bytes > self.bytes_max || self.kept.len() > SEGMENTS_MAX)
            && let Some(oldest) = self.kept.pop_front()
        {
            bytes -= oldest.bytes;
        }
    }
}

impl Segment {
    /// Returns the changes up to a revision.
    fn changes_through(&self, through: Revision) -> &[(Revision, Bytes)] {
        &self.changes[..self.changes.partition_point(|(at, _)| *at <= through)]
    }

    /// Returns the places of the changes of a range within these revisions, ascending.
    fn select(&self, keys: &KeyRange, from: Revision, through: Revision) -> Vec<u32> {
        let change = |place: &u32| &self.changes[*place as usize];
        let places = part_within(&self.by_key, keys, |place| &change(place).1).iter();
        let places = places.filter(|place| (from..=through).contains(&change(place).0));
        let mut places: Vec<u32> = places.copied().collect();
        places.sort_unstable();
        places
    }
}

impl Reader {
    /// Reads events from the store. The result is right only if the view is still valid afterwards.
    pub(crate) async fn history(
        &self,
        view: &View,
        keys: &KeyRange,
        [from, through]: [Revision; 2],
        bytes_max: usize,
    ) -> Result<EventPage, MachineError> {
        let segment = self.segment(view, from).await?;
        let mut page = EventPage {
            events: Vec::new(),
            through: through.min(segment.through),
        };
        let (mut bytes, mut slices) = (0, Slices::taking(&self.turns));
        slices.next().await;
        let places = segment.select(keys, from, through);
        if let Some(shards) = &view.gathered {
            let changes = places.iter().map(|place| &segment.changes[*place as usize]);
            shards.expect(changes.map(|(revision, key)| (key, *revision, ValuePart::Whole)));
        }
        for place in places {
            let (revision, key) = segment.changes[place as usize].clone();
            let is_next = page.events.last().is_some_and(|it| it.revision < revision);
            if is_next && bytes >= bytes_max {
                page.through = revision - 1;
                break;
            }
            let kv = match segment.was_read[place as usize].swap(true, Ordering::Relaxed) {
                true => self.version(view, &key, revision).await?,
                false => self.read_version(view, &key, revision).await?,
            };
            let event = ChangeEvent { revision, key, kv };
            bytes += event.bytes();
            if slices.ends_with(event.bytes()) {
                slices.next().await;
            }
            page.events.push(event);
        }
        Ok(page)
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
        if at <= view.revision && self.is_valid(view, at) {
            versions.lock().insert((at, key), kv.clone());
        }
        Ok(kv)
    }

    /// Does the same past the cache.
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
        let mut segments = cache.segments.lock().kept.clone();
        if versions.is_empty() && segments.is_empty() {
            return false;
        }
        let mut view = self.steady().await;
        view.revision = view.revision.min(self.resolved());
        let readable = view.compacted..=view.revision;
        let last = view.revision;
        versions.retain(|((at, _), _)| readable.contains(at));
        segments.retain(|it| readable.contains(&it.from) && it.through <= last);
        let view = self.gather(view, &KeyRange::all(), last).await;
        for ((at, key), kv) in versions {
            let stored = self.read_version(&view, &key, at).await;
            if stored.is_ok_and(|stored| stored != kv) && self.is_valid(&view, at) {
                return true;
            }
        }
        for cached in segments {
            let view = match cached.shards {
                Some((count, _)) if Some(count) != self.data_shards() => continue,
                Some((_, shards)) => self.gather_shards(view.clone(), |_| shards, last).await,
                None => view.clone(),
            };
            let stored = self.read_segment(&view, cached.from).await;
            let differs = |stored: Segment| {
                let through = stored.through.min(cached.through);
                stored.changes_through(through) != cached.changes_through(through)
            };
            if stored.is_ok_and(differs) && self.is_valid(&view, cached.from) {
                return true;
            }
        }
        false
    }

    /// Returns a segment that has the revision `from`.
    async fn segment(&self, view: &View, from: Revision) -> Result<Arc<Segment>, MachineError> {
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
        if self.is_valid(view, from) {
            cache.segments.lock().add(&segment);
        }
        Ok(segment)
    }

    async fn read_segment(&self, view: &View, from: Revision) -> Result<Segment, MachineError> {
        let mut through = view.revision;
        let [first, end] = [from, through + 1].map(|at| mvcc::index_key(at, 0));
        let mut index = (view.keyspace(&self.db)).range([&first, &end], through, ValuePart::Whole);
        let changes_max = rare::bound("the changes of a page of history", SEGMENT_CHANGES, 1);
        let (mut changes, mut bytes) = (Vec::<(Revision, Bytes)>::new(), 0);
        let mut slices = Slices::default();
        let mut last_place = Bytes::new();
        let partial = view.gathered.as_ref().filter(|it| it.partial().is_some());
        while let Some((place, change)) = index.next().await? {
            // A parent and its child both have the changes from before their split.
            if std::mem::replace(&mut last_place, place) == last_place {
                continue;
            }
            let (key, revision) = (change.value, change.seq);
            let is_full = changes.len() >= changes_max || bytes >= SEGMENT_BYTES;
            if is_full && changes.last().is_some_and(|(last, _)| *last < revision) {
                through = revision - 1;
                break;
            }
            if slices.ends_with(key.len()) {
                slices.next().await;
            }
            // Only some replicas of a parent have the changes of the keys that it gave away.
            if partial.is_none_or(|shards| shards.has_shard_of(&key)) {
                bytes += ENTRY_BYTES + key.len();
                changes.push((revision, key));
            }
        }
        // A revision has a million changes at most. Those of a large deletion are in order already.
        let mut by_key: Vec<u32> = (0..changes.len() as u32).collect();
        by_key.sort_by_key(|place| &changes[*place as usize].1);
        Ok(Segment {
            shards: partial_shards(view),
            from,
            through,
            was_read: changes.iter().map(|_| AtomicBool::new(false)).collect(),
            changes,
            by_key,
            bytes,
        })
    }
}

/// Returns the shards of a view that has only some; `None` if it has all keys.
fn partial_shards(view: &View) -> Option<SomeShards> {
    view.gathered.as_ref()?.partial()
}
