//! The answers of a replica to the queries of other nodes.

use std::{collections::VecDeque, ops::Bound, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{
    ShardAnswer, ShardQuery,
    engine::PAGE_BYTES_MAX,
    message::{EnginePage, EngineRead, StoredBounds},
};
use crate::{
    MachineError, Reader,
    env::{
        rare,
        task::{Semaphore, timeout},
    },
    kv::{
        keyspace::{PinnedKeys, PinnedVersions},
        scan_turns::Slices,
    },
    lsm::{self, LsmError, Seq, VALUE_HEAD_BYTES, ValuePart},
    read::reader::View,
    types::{Revision, ShardId},
    watch::filter::EventFilter,
};

/// The most reads that fill a page at a time.
const READS_MAX: usize = 16;

/// The most summaries at a time. Each may scan a whole shard, so they do not count among the reads.
const SUMMARIES_MAX: usize = 8;

/// The keys that are counted for one answer, in slices of so many.
const COUNTED_SLICES: usize = 16;
const COUNTED_KEYS: usize = 2_048;

/// The size that a version counts beside its key and value, in bytes.
const VERSION_BYTES: usize = 16;

/// The most engines that are pinned for the backups of other nodes.
const PINS_MAX: usize = 128;

/// The most filters of feeds that are kept: a few for each node.
const FILTERS_MAX: usize = 64;

/// What the answers of a node share. They take no turns of scans: the asker has one, and might wait for itself in a circle.
pub struct QueryResources {
    reads: Semaphore,
    summaries: Semaphore,
    /// The engines as backups have found them, so that a later compaction does not end those. The one used last is at the back.
    pins: Mutex<VecDeque<PinnedEngine>>,
    /// The filters of other nodes by their ids, in the same order.
    filters: Mutex<VecDeque<(u64, EventFilter)>>,
}

struct PinnedEngine {
    shard: ShardId,
    /// The first and the last revision that it has.
    span: [Revision; 2],
    replica: Reader,
    installs: u64,
    keys: PinnedKeys,
    /// True if it was read since the last sweep.
    is_used: bool,
    /// True if the last page that was read is its last one. That page may be asked for again, until the next backup begins.
    is_exhausted: bool,
}

/// A page that is being filled.
struct PageBuilder {
    page: EnginePage,
    bytes_left: usize,
    slices: Slices<'static>,
}

impl Default for QueryResources {
    fn default() -> Self {
        QueryResources {
            reads: Semaphore::new(rare::bound("reads for other nodes", READS_MAX, 1)),
            summaries: Semaphore::new(rare::bound("summaries for other nodes", SUMMARIES_MAX, 1)),
            pins: Mutex::default(),
            filters: Mutex::default(),
        }
    }
}

impl PinnedEngine {
    /// Returns true if it has these revisions of a shard.
    fn has(&self, shard: ShardId, [from, through]: [Revision; 2]) -> bool {
        self.shard == shard && self.span[0] <= from && through <= self.span[1]
    }
}

impl QueryResources {
    /// Releases the engines that no backup has read since the last call.
    pub fn sweep(&self) {
        (self.pins.lock()).retain_mut(|pin| std::mem::take(&mut pin.is_used));
    }

    /// Answers a query about the keys or events of a replica. `None` if it does not reach the revision within `patience`, or is
    /// replaced or removed meanwhile.
    pub async fn answer(
        &self,
        (shard, replica): (ShardId, &Reader),
        query: ShardQuery,
        patience: Duration,
    ) -> Result<Option<ShardAnswer>, MachineError> {
        let (need, bytes_max, read) = match query {
            ShardQuery::Read {
                need,
                bytes_max,
                read,
                ..
            } => (need, bytes_max, read),
            ShardQuery::Events(after) => {
                let span = [after, Revision::MAX];
                return events((shard, replica), span, &EventFilter::all(), false, patience).await;
            }
            ShardQuery::WatchedEvents {
                span,
                filter_id,
                filter,
                wants_previous,
            } => {
                let Some(filter) = self.filter(filter_id, filter) else {
                    return Ok(Some(ShardAnswer::UnknownFilter));
                };
                return events((shard, replica), span, &filter, wants_previous, patience).await;
            }
            ShardQuery::Leader | ShardQuery::Replica(_) | ShardQuery::Trace { .. } => {
                return Ok(None);
            }
        };
        let Ok(Some(view)) = timeout(patience, replica.steady_at(need)).await else {
            return Ok(None);
        };
        let _turn = match read {
            EngineRead::Summary(..) => self.summaries.acquire().await,
            _ => self.reads.acquire().await,
        };
        let mut builder = PageBuilder {
            page: EnginePage::default(),
            bytes_left: bytes_max.min(PAGE_BYTES_MAX) as usize,
            slices: Slices::default(),
        };
        let (filled, at) = match read {
            EngineRead::Keys(part, keys) => {
                let at = keys.iter().map(|(_, at)| *at).min();
                (
                    builder
                        .keys(&replica.db, keys, part)
                        .await
                        .map_err(Into::into),
                    at,
                )
            }
            EngineRead::Range(bounds, part, keys_max) => {
                let range = range_of(replica, &bounds).with_part(part);
                (
                    builder
                        .range(range, part, keys_max)
                        .await
                        .map_err(Into::into),
                    Some(bounds.at),
                )
            }
            EngineRead::Count(bounds) => {
                let range = range_of(replica, &bounds).with_part(ValuePart::Head);
                (
                    builder.count(range).await.map_err(Into::into),
                    Some(bounds.at),
                )
            }
            EngineRead::Summary(keys, at, is_kept) => {
                let found = replica.summarise(&keys, at.min(need), is_kept).await;
                (found.map(|summary| builder.page = summary.into()), Some(at))
            }
            EngineRead::Versions(from, behind) => {
                match self.entries((shard, replica), &view, [from, need], behind) {
                    Some(entries) => {
                        let mut page = builder.versions(entries).await?;
                        page.shards = shards_after_further_split(replica);
                        let mut pins = self.pins.lock();
                        if let Some(pin) = pins.iter_mut().rfind(|it| it.has(shard, [from, need])) {
                            pin.is_exhausted = !page.has_more;
                        }
                        return Ok(Some(ShardAnswer::Read(page)));
                    }
                    None if replica.compacted() > from => (Ok(()), None),
                    None => return Ok(None),
                }
            }
        };
        if !replica.is_same(view.installs) {
            return Ok(None);
        }
        builder.page.compacted = replica.compacted();
        builder.page.shards = shards_after_further_split(replica);
        if at.is_none_or(|at| at >= builder.page.compacted) {
            filled?;
        }
        Ok(Some(ShardAnswer::Read(builder.page)))
    }

    /// Returns the filter with an id, and keeps one that was `sent`.
    fn filter(&self, id: u64, sent: Option<EventFilter>) -> Option<EventFilter> {
        let mut filters = self.filters.lock();
        let place = filters.iter().rposition(|(known, _)| *known == id);
        let kept = place.and_then(|place| filters.remove(place));
        let filter = sent.or(kept.map(|(_, filter)| filter))?;
        filters.push_back((id, filter.clone()));
        if filters.len() > rare::bound("the filters of other nodes", FILTERS_MAX, 1) {
            filters.pop_front();
        }
        Some(filter)
    }

    /// Returns the versions of an engine that has all these revisions; `None` if there is none.
    fn entries(
        &self,
        (shard, replica): (ShardId, &Reader),
        view: &View,
        span: [Revision; 2],
        behind: Option<(Bytes, Seq)>,
    ) -> Option<PinnedVersions> {
        let mut pins = self.pins.lock();
        pins.retain(|pin| pin.replica.is_same(pin.installs));
        let mut pin = match pins.iter().position(|it| it.has(shard, span)) {
            Some(place) => pins.remove(place)?,
            None => PinnedEngine {
                shard,
                // In this order: no version that is readable afterwards was removed before.
                keys: PinnedKeys {
                    snapshot: replica.db.pin(),
                    slots: view.map.as_ref().and_then(|map| map.remaining(shard)),
                },
                span: [replica.compacted(), view.revision],
                replica: replica.clone(),
                installs: view.installs,
                is_used: true,
                is_exhausted: false,
            },
        };
        if !pin.has(shard, span) || !pin.replica.is_same(pin.installs) {
            return None;
        }
        let entries = pin.keys.versions(behind);
        (pin.is_used, pin.is_exhausted) = (true, false);
        pins.retain(|other| other.shard != shard || !other.is_exhausted);
        pins.push_back(pin);
        if pins.len() > rare::bound("pinned engines", PINS_MAX, 1) {
            pins.pop_front();
        }
        Some(entries)
    }
}

/// Returns the events between two revisions, as soon as the replica is beyond the first.
async fn events(
    (shard, replica): (ShardId, &Reader),
    [after, through]: [Revision; 2],
    filter: &EventFilter,
    wants_previous: bool,
    patience: Duration,
) -> Result<Option<ShardAnswer>, MachineError> {
    let reached = replica.steady_at(after.saturating_add(1));
    let Ok(Some(view)) = timeout(patience, reached).await else {
        return Ok(None);
    };
    let through = through.clamp(after, view.revision);
    let bytes_max = rare::bound("the size of remote events", PAGE_BYTES_MAX as usize, 1);
    let (span, events) = replica.recent.after([after, through], filter, bytes_max);
    let wanted = if wants_previous { &events[..] } else { &[] };
    // The asker fetches those that are missing.
    let previous = timeout(patience, replica.previous_values(shard, wanted, bytes_max)).await;
    let previous = previous.unwrap_or(Ok(Vec::new()))?;
    Ok(Some(ShardAnswer::Events(span, events, previous)))
}

/// Returns the number of shards in the map of a replica; 0 unless the cluster was split further.
fn shards_after_further_split(replica: &Reader) -> u32 {
    let view = replica.view.borrow();
    let map = view.map.as_ref().filter(|map| map.previous().is_some());
    map.map_or(0, |map| map.shards())
}

fn range_of(replica: &Reader, StoredBounds { start, end, at }: &StoredBounds) -> lsm::Range {
    let bounds = (Bound::Included(&start[..]), Bound::Excluded(&end[..]));
    replica.db.range(bounds, *at)
}

impl PageBuilder {
    /// Adds a version. False if the page is full then.
    async fn add(&mut self, key: Bytes, seq: Seq, value: Option<Bytes>, part: ValuePart) -> bool {
        let value = value.map(|value| match part {
            ValuePart::Whole => value,
            ValuePart::Head => value.slice(..value.len().min(VALUE_HEAD_BYTES)),
        });
        let bytes = VERSION_BYTES + key.len() + value.as_ref().map_or(0, Bytes::len);
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.page.versions.push((key, seq, value));
        self.page.count += 1;
        if self.slices.ends_with(bytes) {
            self.slices.next().await;
        }
        self.bytes_left > 0
    }

    async fn keys(
        &mut self,
        db: &lsm::Db,
        keys: Vec<(Bytes, Revision)>,
        part: ValuePart,
    ) -> Result<(), LsmError> {
        for (key, at) in keys {
            let found = db.get_part(&key, || at, part).await?;
            let (seq, value) = found.map_or((0, None), |it| (it.seq, Some(it.value)));
            if !self.add(Bytes::new(), seq, value, part).await {
                break;
            }
        }
        Ok(())
    }

    async fn range(
        &mut self,
        mut range: lsm::Range,
        part: ValuePart,
        keys_max: u64,
    ) -> Result<(), LsmError> {
        while let Some((key, found)) = range.next().await? {
            let has_room = self.add(key, found.seq, Some(found.value), part).await;
            if !has_room || self.page.count >= keys_max {
                self.page.has_more = true;
                break;
            }
        }
        Ok(())
    }

    async fn count(&mut self, mut range: lsm::Range) -> Result<(), LsmError> {
        let keys_max = rare::bound("the keys of a remote count", COUNTED_KEYS, 1) as u64;
        for _ in 0..rare::bound("the slices of a remote count", COUNTED_SLICES, 1) {
            match range.skip(keys_max).await? {
                0 => return Ok(()),
                keys => self.page.count += keys,
            }
            self.slices.next().await;
        }
        self.range(range, ValuePart::Head, 0).await
    }

    async fn versions(mut self, mut entries: PinnedVersions) -> Result<EnginePage, MachineError> {
        while let Some((key, seq, value)) = entries.next().await? {
            if !self.add(key, seq, value, ValuePart::Whole).await {
                self.page.has_more = true;
                break;
            }
        }
        Ok(self.page)
    }
}
