//! The engine of a shard on other nodes, as one read sees it.
//!
//! A read that meets a compaction or a split finds nothing, and is [invalid](RemoteShard::is_valid) afterwards, like a local one.

use std::{
    collections::VecDeque,
    io::ErrorKind,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{
    SentQuery, ShardAnswer, ShardQuery,
    message::{EnginePage, EngineRead, StoredBounds, StoredVersion},
};
use crate::{
    KeyRange, Reader,
    env::{DiskError, rare, task::timeout},
    lsm::{LsmError, Seq, ValuePart, VersionedValue},
    read::range_summaries::PartialSummary,
    sharding::local::LocalShards,
    since,
    types::{Revision, ShardId, key_after},
};

/// The size of the largest pages of all shards of a read together, and of one at most, in bytes.
const PAGES_BYTES: u64 = 4 << 20;
pub(super) const PAGE_BYTES_MAX: u64 = 256 << 10;

/// The keys of a range's first page. It has this part of the largest size, and each further page is so many times as large.
const FIRST_KEYS: usize = 64;
const FIRST_SHARE: u64 = 16;
const GROWTH: u64 = 4;

/// The most keys that are looked up together: in the first query of a transaction, and in others.
const FIRST_LOOKUPS_MAX: usize = 2_048;
const LOOKUPS_MAX: usize = 256;

/// The time for which a backup waits for a page.
const BACKUP_PATIENCE: Duration = Duration::from_secs(30);

/// A shard that has reached a revision by the time that it is read. Clones are the same read.
#[derive(Clone)]
pub(crate) struct RemoteShard(Arc<RemoteRead>);

struct RemoteRead {
    local: Arc<LocalShards>,
    shard: ShardId,
    /// The number of shards in the map of the read.
    shards: u32,
    need: Revision,
    is_stale: bool,
    page_bytes: u64,
    /// True once a query was given up.
    is_void: AtomicBool,
    /// The keys that will be looked up, in this order. Some may be left out.
    expected: Mutex<VecDeque<ExpectedKey>>,
    ranges: Mutex<ExpectedRanges>,
}

#[derive(Default)]
struct ExpectedRanges {
    /// The ranges that will be read, in this order. Some may be left out.
    queue: VecDeque<ExpectedRange>,
    /// The number of those whose first pages are asked for ahead.
    ahead: usize,
}

struct ExpectedKey {
    key: Bytes,
    at: Revision,
    part: ValuePart,
    /// `None` until it has been fetched.
    version: Option<StoredVersion>,
}

struct ExpectedRange {
    bounds: StoredBounds,
    part: ValuePart,
    /// The query of its first page, once that is sent.
    call: Option<SentQuery>,
}

/// The keys of a range, ascending.
pub(crate) struct RemoteRange {
    shard: RemoteShard,
    /// The part of the range that is not fetched; `None` at its end.
    rest: Option<StoredBounds>,
    part: ValuePart,
    /// The most keys and bytes of the next page.
    limits: (u64, u64),
    /// The query of the next page. All shards of a range work on their first ones at the same time.
    call: Option<SentQuery>,
    page: std::vec::IntoIter<StoredVersion>,
    /// The number of keys that were counted, and not passed yet.
    counted: u64,
}

/// All versions that can be read from a revision on, by key and from new to old.
pub(crate) struct RemoteVersions {
    shard: RemoteShard,
    from: Revision,
    /// The query of the next page; `None` after the last one.
    call: Option<SentQuery>,
    page: std::vec::IntoIter<StoredVersion>,
}

impl RemoteShard {
    /// Begins a read of one of so many shards, which must have reached `need`.
    pub fn new(system: &Reader, shard: ShardId, shards: u32, need: Revision) -> Self {
        let page_bytes = (PAGES_BYTES / u64::from(shards)).min(rare::bound(
            "the size of a remote page",
            PAGE_BYTES_MAX as usize,
            64,
        ) as u64);
        RemoteShard(Arc::new(RemoteRead {
            local: system.shards.clone(),
            shard,
            shards,
            need,
            is_stale: system.is_stale() && system.cluster_version() >= since::STALE_QUERIES,
            page_bytes: rare::bound("the size of a remote page", page_bytes as usize, 16) as u64,
            is_void: false.into(),
            expected: Mutex::default(),
            ranges: Mutex::default(),
        }))
    }

    /// Returns true if all that was read at a revision is right.
    pub fn is_valid(&self, revision: Revision) -> bool {
        !self.0.is_void.load(Relaxed) && self.compacted() <= revision && !self.is_outdated()
    }

    /// Returns true if a shard on another node has shown a later map than that of the read.
    fn is_outdated(&self) -> bool {
        self.0.local.remote_shards.load(Relaxed) > self.0.shards
    }

    /// Returns the highest compacted revision that any shard on another node has shown.
    pub fn compacted(&self) -> Revision {
        self.0.local.remote_compacted.load(Relaxed)
    }

    /// Waits until a replica has reached the revision.
    pub async fn reach(&self) {
        let nothing = EngineRead::Keys(ValuePart::Head, Vec::new());
        self.receive(&mut self.ask(nothing, 0)).await;
    }

    /// Announces the lookup of a stored key, so that it is fetched together with an earlier one.
    pub fn expect(&self, key: Bytes, at: Revision, part: ValuePart) {
        let key = ExpectedKey::new(key, at, part);
        self.0.expected.lock().push_back(key);
    }

    /// Announces the read of a range.
    pub fn expect_range(&self, [start, end]: [Bytes; 2], at: Revision, part: ValuePart) {
        let bounds = StoredBounds { start, end, at };
        let call = None;
        let range = ExpectedRange { bounds, part, call };
        self.0.ranges.lock().queue.push_back(range);
    }

    /// Asks for the announced keys at once, and for the first pages of so many ranges at a time. The future receives the keys.
    pub fn fetch_expected(&self, ranges_ahead: usize) -> impl Future<Output = ()> {
        self.0.ranges.lock().ahead = ranges_ahead;
        self.ask_for_ranges();
        let parts = [ValuePart::Head, ValuePart::Whole];
        let calls = parts.map(|part| {
            (
                part,
                self.ask_for_keys(part, rare::bound("first lookups", FIRST_LOOKUPS_MAX, 1)),
            )
        });
        async move {
            for (part, call) in calls {
                self.receive_keys(part, call).await;
            }
        }
    }

    /// Looks up a stored key.
    pub async fn get(&self, key: Bytes, at: Revision, part: ValuePart) -> Option<VersionedValue> {
        let missing = {
            let mut expected = self.0.expected.lock();
            let place = expected.iter().position(|it| {
                let has_part = it.part == part || it.part == ValuePart::Whole;
                it.key == key && self.is_same_state(it.at, at) && has_part
            });
            match place {
                Some(place) => drop(expected.drain(..place)),
                None => expected.push_front(ExpectedKey::new(key, at, part)),
            }
            expected[0].version.is_none().then_some(expected[0].part)
        };
        if let Some(part) = missing {
            let call = self.ask_for_keys(part, rare::bound("later lookups", LOOKUPS_MAX, 1));
            self.receive_keys(part, call).await;
        }
        let version = self.0.expected.lock().pop_front()?.version?;
        found(version).map(|(_, value)| value)
    }

    /// Begins to read the stored keys from `start` up to, but without, `end`.
    pub fn range(&self, [start, end]: [&[u8]; 2], at: Revision, part: ValuePart) -> RemoteRange {
        let [start, end] = [start, end].map(Bytes::copy_from_slice);
        let bounds = StoredBounds { start, end, at };
        let mut range = RemoteRange {
            shard: self.clone(),
            call: self.take_first_page(&bounds, part),
            rest: Some(bounds).filter(|it| it.start < it.end),
            part,
            limits: self.first_limits(),
            page: Vec::new().into_iter(),
            counted: 0,
        };
        range.ask();
        range
    }

    /// Asks for the summary of a range at once. The future receives it.
    pub fn summarise(
        &self,
        keys: &KeyRange,
        at: Revision,
        is_kept: bool,
    ) -> impl Future<Output = PartialSummary> + use<'_> {
        let mut call = self.ask(EngineRead::Summary(keys.clone(), at, is_kept), 0);
        async move { self.receive(&mut call).await.into() }
    }

    /// Begins to read all versions that can be read from a revision on.
    pub fn versions(&self, from: Revision) -> RemoteVersions {
        RemoteVersions {
            call: Some(self.ask(EngineRead::Versions(from, None), self.0.page_bytes)),
            shard: self.clone(),
            from,
            page: Vec::new().into_iter(),
        }
    }

    /// Returns true if two revisions of this read show the same keys. The shard has no change after the one that it needs.
    fn is_same_state(&self, one: Revision, other: Revision) -> bool {
        one.min(self.0.need) == other.min(self.0.need)
    }

    /// Asks for this part of the first announced keys that lack it; `None` if there are none.
    fn ask_for_keys(&self, part: ValuePart, keys_max: usize) -> Option<SentQuery> {
        let expected = self.0.expected.lock();
        let missing = expected.iter().filter(|it| it.lacks(part)).take(keys_max);
        let keys = Vec::from_iter(missing.map(|it| (it.key.clone(), it.at)));
        drop(expected);
        (!keys.is_empty()).then(|| self.ask(EngineRead::Keys(part, keys), self.0.page_bytes))
    }

    /// Stores the answer to such a query.
    async fn receive_keys(&self, part: ValuePart, call: Option<SentQuery>) {
        let Some(mut call) = call else {
            return;
        };
        let versions = self.receive(&mut call).await.versions;
        let mut expected = self.0.expected.lock();
        for (key, version) in expected
            .iter_mut()
            .filter(|it| it.lacks(part))
            .zip(versions)
        {
            key.version = Some(version);
        }
    }

    /// Returns the most keys and bytes of a range's first page.
    fn first_limits(&self) -> (u64, u64) {
        let keys = rare::bound("the keys of a remote page", FIRST_KEYS, 1) as u64;
        (keys, self.0.page_bytes / FIRST_SHARE)
    }

    /// Asks for the first pages of the next announced ranges.
    fn ask_for_ranges(&self) {
        let ExpectedRanges { queue, ahead } = &mut *self.0.ranges.lock();
        let (keys, bytes) = self.first_limits();
        for ExpectedRange { bounds, part, call } in queue.iter_mut().take(*ahead) {
            let read = || EngineRead::Range(bounds.clone(), *part, keys);
            call.get_or_insert_with(|| self.ask(read(), bytes));
        }
    }

    /// Returns the query of a range's first page, if it has been sent.
    fn take_first_page(&self, bounds: &StoredBounds, part: ValuePart) -> Option<SentQuery> {
        let mut ranges = self.0.ranges.lock();
        let place = ranges.queue.iter().position(|it| {
            (&it.bounds.start, &it.bounds.end, it.part) == (&bounds.start, &bounds.end, part)
                && self.is_same_state(it.bounds.at, bounds.at)
        })?;
        let call = ranges.queue.drain(..=place).next_back()?.call;
        drop(ranges);
        self.ask_for_ranges();
        call
    }

    fn ask(&self, read: EngineRead, bytes_max: u64) -> SentQuery {
        let query = ShardQuery::Read {
            need: self.0.need,
            is_stale: self.0.is_stale,
            bytes_max,
            read,
        };
        self.0.local.ask(self.0.shard, query)
    }

    async fn receive(&self, call: &mut SentQuery) -> EnginePage {
        let Some((_, ShardAnswer::Read(page))) = call.answer().await else {
            self.0.is_void.store(true, Relaxed);
            return EnginePage::default();
        };
        (self.0.local.remote_compacted).fetch_max(page.compacted, Relaxed);
        (self.0.local.remote_shards).fetch_max(page.shards, Relaxed);
        page
    }
}

impl From<PartialSummary> for EnginePage {
    fn from(summary: PartialSummary) -> EnginePage {
        EnginePage {
            count: summary.count,
            has_more: summary.is_long,
            versions: Vec::from_iter(summary.first.map(|key| (key, 0, None))),
            ..EnginePage::default()
        }
    }
}

impl From<EnginePage> for PartialSummary {
    fn from(mut page: EnginePage) -> PartialSummary {
        PartialSummary {
            count: page.count,
            first: page.versions.pop().map(|(key, ..)| key),
            is_long: page.has_more,
        }
    }
}

impl ExpectedKey {
    fn new(key: Bytes, at: Revision, part: ValuePart) -> ExpectedKey {
        ExpectedKey {
            key,
            at,
            part,
            version: None,
        }
    }

    fn lacks(&self, part: ValuePart) -> bool {
        self.part == part && self.version.is_none()
    }
}

fn found((key, seq, value): StoredVersion) -> Option<(Bytes, VersionedValue)> {
    value.map(|value| (key, VersionedValue { seq, value }))
}

impl RemoteRange {
    /// Returns the next key with its version.
    pub async fn next(&mut self) -> Option<(Bytes, VersionedValue)> {
        while self.page.len() == 0 && self.rest.is_some() {
            self.ask();
            self.page = self.receive().await.versions.into_iter();
        }
        found(self.page.next()?)
    }

    /// Passes at least one key and at most `keys_max`, and returns their number; 0 at the end. Only further calls of this may
    /// follow.
    pub async fn skip(&mut self, keys_max: u64) -> u64 {
        self.counted += self.page.by_ref().count() as u64;
        while let (0, Some(rest)) = (self.counted, &self.rest) {
            let count = || self.shard.ask(EngineRead::Count(rest.clone()), 0);
            self.call.get_or_insert_with(count);
            self.counted = self.receive().await.count;
        }
        let passed = self.counted.min(keys_max);
        self.counted -= passed;
        passed
    }

    /// Asks for the next page, unless that has been done.
    fn ask(&mut self) {
        if let (None, Some(rest)) = (&self.call, &self.rest) {
            let (keys, bytes) = self.limits;
            let read = EngineRead::Range(rest.clone(), self.part, keys);
            self.call = Some(self.shard.ask(read, bytes));
            let bytes = (bytes * GROWTH).min(self.shard.0.page_bytes);
            self.limits = (keys.saturating_mul(GROWTH), bytes);
        }
    }

    /// Receives the page that was asked for, and moves behind it.
    async fn receive(&mut self) -> EnginePage {
        let call = self.call.as_mut().expect("a page was asked for");
        let page = self.shard.receive(call).await;
        self.call = None;
        let last = page.versions.last().filter(|_| page.has_more);
        self.rest = (self.rest.take().zip(last)).map(|(rest, (key, ..))| StoredBounds {
            start: key_after(key).into(),
            ..rest
        });
        page
    }
}

impl RemoteVersions {
    /// Returns the next version. Errors: no replica answers, or none has the versions any more.
    pub async fn next(&mut self) -> Result<Option<(Bytes, Seq, Option<Bytes>)>, LsmError> {
        while let (0, Some(call)) = (self.page.len(), &mut self.call) {
            let page = timeout(BACKUP_PATIENCE, self.shard.receive(call)).await;
            let is_answered = !self.shard.0.is_void.load(Relaxed);
            let page = match page.ok().filter(|_| is_answered) {
                Some(page) if page.shards > self.shard.0.shards => {
                    return Err(self.error("it was split meanwhile: begin again"));
                }
                Some(page) if page.compacted <= self.from => page,
                Some(_) => return Err(self.error("it was compacted meanwhile: begin again")),
                None => return Err(self.error("it is unavailable")),
            };
            let last = page.versions.last().filter(|_| page.has_more);
            self.call = last.map(|(key, seq, _)| {
                let rest = EngineRead::Versions(self.from, Some((key.clone(), *seq)));
                self.shard.ask(rest, self.shard.0.page_bytes)
            });
            self.page = page.versions.into_iter();
        }
        Ok(self.page.next())
    }

    fn error(&self, what: &str) -> LsmError {
        let shard = format!("shard {}", self.shard.0.shard.0);
        DiskError::because("read", &shard, ErrorKind::Interrupted, what).into()
    }
}
