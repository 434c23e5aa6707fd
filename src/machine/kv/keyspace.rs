//! The engines that hold the keys: that of one machine, or those of data shards, read as one.
//!
//! No user's key is visible in two shards, so their ranges are merged by key alone. An entry of the revision index is in two after a
//! split, with the same value.

use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    ops::{Bound, Range},
};

use bytes::Bytes;

use super::{batch_keys::BatchRange, mvcc};
use crate::{
    env::task::yield_now,
    lsm::{self, Db, LsmError, Seq, ValuePart, VersionedValue},
    sharding::{GatheredShards, RemoteRange, RemoteShard, RemoteVersions, slot_of},
    types::Revision,
};

/// The engines of a read.
#[derive(Clone, Copy)]
pub(crate) enum Keyspace<'a> {
    /// The engine of the machine itself.
    Own(&'a Db),
    /// Those of the shards that the read needs.
    Shards(&'a GatheredShards),
}

/// The stored keys of a range at a revision, ascending.
pub(crate) enum StoredRange {
    /// Those of one engine.
    Own(Box<lsm::Range>),
    /// Those of several.
    Merged(Box<MergedSources<ShardRange, VersionedValue>>),
    /// Those of several, as a transaction of a batch sees them.
    Batch(Box<BatchRange>),
}

/// The engine of one shard.
#[derive(Clone, Copy)]
pub(crate) enum ShardEngine<'a> {
    /// On this node.
    Local(&'a Db),
    /// On others.
    Remote(&'a RemoteShard),
}

/// The stored keys of a range in one shard.
pub(crate) enum ShardRange {
    Local(Box<lsm::Range>),
    Remote(Box<RemoteRange>),
}

/// Sorted sources without a common key, read as one.
pub(crate) struct MergedSources<S, T> {
    /// Each source, with the rest of its next item if that is in the heap.
    sources: Vec<(S, Option<T>)>,
    /// The next key of each source that has been read ahead.
    heap: BinaryHeap<Reverse<(Bytes, usize)>>,
    /// The sources that have to be read before the next item is known.
    unread: Vec<usize>,
}

/// A source of items in the order of their keys.
pub(crate) trait SortedSource<T> {
    /// Returns the next key with the rest of its item.
    fn next_item(&mut self) -> impl Future<Output = Result<Option<(Bytes, T)>, LsmError>> + Send;
}

impl<'a> From<&'a Db> for Keyspace<'a> {
    fn from(db: &'a Db) -> Self {
        Keyspace::Own(db)
    }
}

impl Keyspace<'_> {
    /// Looks up a user's key, with this part of its value.
    pub async fn get(
        self,
        key: &[u8],
        at: Revision,
        part: ValuePart,
    ) -> Result<Option<VersionedValue>, LsmError> {
        let stored = mvcc::stored_key(key);
        let engine = match self {
            Keyspace::Own(db) => ShardEngine::Local(db),
            Keyspace::Shards(shards) => match shards.batch.get(&stored, at) {
                Some(changed) => return Ok(changed),
                None => shards.engine_of(key),
            },
        };
        match engine {
            ShardEngine::Local(db) => db.get_part(&stored, || at, part).await,
            ShardEngine::Remote(shard) => Ok(Box::pin(shard.get(stored.into(), at, part)).await),
        }
    }

    /// Returns the stored keys from the first bound up to, but without, the second, with this part of their values.
    pub fn range(self, [start, end]: [&[u8]; 2], at: Revision, part: ValuePart) -> StoredRange {
        let bounds = (Bound::Included(start), Bound::Excluded(end));
        let local = |db: &Db| db.range(bounds, at).with_part(part);
        let of = |engine| match engine {
            ShardEngine::Local(db) => ShardRange::Local(local(db).into()),
            ShardEngine::Remote(shard) => {
                ShardRange::Remote(shard.range([start, end], at, part).into())
            }
        };
        match self {
            Keyspace::Own(db) => StoredRange::Own(Box::new(local(db))),
            Keyspace::Shards(shards) => {
                let engines = || MergedSources::new(shards.engines().map(of));
                match shards.batch.range([start, end], at, part, engines) {
                    Some(range) => StoredRange::Batch(Box::new(range)),
                    None => StoredRange::Merged(Box::new(engines())),
                }
            }
        }
    }
}

impl StoredRange {
    /// Returns the next key with its version.
    pub async fn next(&mut self) -> Result<Option<(Bytes, VersionedValue)>, LsmError> {
        match self {
            StoredRange::Own(range) => range.next().await,
            StoredRange::Merged(merged) => merged.next().await,
            StoredRange::Batch(range) => Box::pin(range.next()).await,
        }
    }

    /// Passes at least one key and at most `keys_max`, and returns their number; 0 at the end. They need not be the next ones,
    /// so the range can only be counted from here on.
    pub async fn skip(&mut self, keys_max: u64) -> Result<u64, LsmError> {
        let merged = match self {
            StoredRange::Own(range) => return range.skip(keys_max).await,
            StoredRange::Merged(merged) => merged,
            StoredRange::Batch(range) => return Ok(Box::pin(range.next()).await?.is_some().into()),
        };
        while let Some(place) = merged.unread.last() {
            match merged.sources[*place].0.skip(keys_max).await? {
                0 => merged.unread.pop(),
                keys => return Ok(keys),
            };
        }
        Ok(merged.take().is_some().into())
    }

    /// Returns the number of tombstones and old versions that were passed.
    pub fn hidden(&self) -> u64 {
        match self {
            StoredRange::Own(range) => range.hidden(),
            StoredRange::Merged(merged) => merged.sources.iter().map(|it| it.0.hidden()).sum(),
            StoredRange::Batch(_) => 0,
        }
    }
}

impl<S: SortedSource<T>, T> MergedSources<S, T> {
    /// Merges sources of which nothing has been read.
    pub fn new(sources: impl Iterator<Item = S>) -> Self {
        let sources: Vec<_> = sources.map(|source| (source, None)).collect();
        MergedSources {
            heap: BinaryHeap::with_capacity(sources.len()),
            unread: (0..sources.len()).collect(),
            sources,
        }
    }

    /// Returns the item with the next key.
    pub async fn next(&mut self) -> Result<Option<(Bytes, T)>, LsmError> {
        while let Some(&place) = self.unread.last() {
            let (source, head) = &mut self.sources[place];
            if let Some((key, rest)) = source.next_item().await? {
                *head = Some(rest);
                self.heap.push(Reverse((key, place)));
            }
            self.unread.pop();
        }
        Ok(self.take())
    }

    /// Takes the first of the items that were read ahead.
    fn take(&mut self) -> Option<(Bytes, T)> {
        let Reverse((key, place)) = self.heap.pop()?;
        self.unread.push(place);
        Some((key, self.sources[place].1.take()?))
    }
}

impl ShardRange {
    async fn skip(&mut self, keys_max: u64) -> Result<u64, LsmError> {
        match self {
            ShardRange::Local(range) => range.skip(keys_max).await,
            ShardRange::Remote(range) => Ok(range.skip(keys_max).await),
        }
    }

    fn hidden(&self) -> u64 {
        match self {
            ShardRange::Local(range) => range.hidden(),
            ShardRange::Remote(_) => 0,
        }
    }
}

impl SortedSource<VersionedValue> for ShardRange {
    async fn next_item(&mut self) -> Result<Option<(Bytes, VersionedValue)>, LsmError> {
        match self {
            ShardRange::Local(range) => range.next().await,
            ShardRange::Remote(range) => Ok(range.next().await),
        }
    }
}

/// The number of foreign versions after which a scan yields.
const FOREIGN_PER_TURN: u32 = 1_024;

/// The contents of an engine, as far as they belong to some slots.
pub(crate) struct PinnedKeys {
    pub snapshot: lsm::DbSnapshot,
    /// `None` for all.
    pub slots: Option<Range<u32>>,
}

/// The versions of such contents.
pub(crate) struct PinnedVersions {
    entries: lsm::Entries,
    slots: Option<Range<u32>>,
}

/// Returns true if a user's key is in these slots; `None` stands for all.
pub(crate) fn is_within(slots: &Option<Range<u32>>, key: &[u8]) -> bool {
    (slots.as_ref()).is_none_or(|slots| slots.contains(&slot_of(key).into()))
}

impl PinnedKeys {
    /// Begins at the first version, or behind one.
    pub fn versions(&self, behind: Option<(Bytes, Seq)>) -> PinnedVersions {
        PinnedVersions {
            entries: match behind {
                Some((key, seq)) => self.snapshot.entries_behind(key, seq),
                None => self.snapshot.entries(),
            },
            slots: self.slots.clone(),
        }
    }
}

impl PinnedVersions {
    /// Returns the next version; its value is `None` for a tombstone.
    pub async fn next(&mut self) -> Result<Option<(Bytes, Seq, Option<Bytes>)>, LsmError> {
        let mut foreign = 0_u32;
        while let Some((key, seq, value)) = self.entries.next().await? {
            if is_within(&self.slots, mvcc::concerned_key(&key, value.as_deref())) {
                return Ok(Some((key, seq, value)));
            }
            foreign += 1;
            if foreign.is_multiple_of(FOREIGN_PER_TURN) {
                yield_now().await;
            }
        }
        Ok(None)
    }
}

/// All versions of one engine.
enum ShardVersions {
    Local(Box<PinnedVersions>),
    Remote(RemoteVersions),
}

impl SortedSource<(Seq, Option<Bytes>)> for ShardVersions {
    async fn next_item(&mut self) -> Result<Option<(Bytes, (Seq, Option<Bytes>))>, LsmError> {
        let next = match self {
            ShardVersions::Local(entries) => entries.next().await?,
            ShardVersions::Remote(versions) => versions.next().await?,
        };
        Ok(next.map(|(key, seq, value)| (key, (seq, value))))
    }
}

/// All versions of several engines, by key and from new to old.
pub(crate) struct AllVersions(MergedSources<ShardVersions, (Seq, Option<Bytes>)>);

impl AllVersions {
    /// Begins at the first version of engines on this node and on others, which are not compacted beyond a revision.
    pub fn of(pinned: &[PinnedKeys], remote: &[RemoteShard], compacted: Revision) -> Self {
        let local = |it: &PinnedKeys| ShardVersions::Local(it.versions(None).into());
        let other = |it: &RemoteShard| ShardVersions::Remote(it.versions(compacted));
        let sources = pinned.iter().map(local).chain(remote.iter().map(other));
        AllVersions(MergedSources::new(sources))
    }

    /// Begins behind a version of one engine.
    pub fn behind(pinned: &PinnedKeys, key: Bytes, seq: Seq) -> Self {
        let rest = ShardVersions::Local(pinned.versions(Some((key, seq))).into());
        AllVersions(MergedSources::new([rest].into_iter()))
    }

    /// Returns the next version; its value is `None` for a tombstone.
    pub async fn next(&mut self) -> Result<Option<(Bytes, Seq, Option<Bytes>)>, LsmError> {
        Ok((self.0.next().await?).map(|(key, (seq, value))| (key, seq, value)))
    }
}
