//! The engines that hold the keys: that of one machine, or those of data shards, read as one.
//!
//! No stored key is in two shards, so their ranges are merged by key alone.

use std::{cmp::Reverse, collections::BinaryHeap, ops::Bound};

use bytes::Bytes;

use super::sharding::GatheredShards;
use crate::{
    lsm::{self, Db, LsmError, Seq, ValuePart, VersionedValue},
    types::Revision,
};

/// The engines of a read.
#[derive(Clone, Copy)]
pub(super) enum Keyspace<'a> {
    /// The engine of the machine itself.
    Own(&'a Db),
    /// Those of the shards that the read needs.
    Shards(&'a GatheredShards),
}

/// The stored keys of a range at a revision, ascending.
pub(super) enum StoredRange {
    /// Those of one engine.
    Own(Box<lsm::Range>),
    /// Those of several.
    Merged(Box<MergedSources<lsm::Range, VersionedValue>>),
}

/// Sorted sources without a common key, read as one.
pub(super) struct MergedSources<S, T> {
    /// Each source, with the rest of its next item if that is in the heap.
    sources: Vec<(S, Option<T>)>,
    /// The next key of each source that has been read ahead.
    heap: BinaryHeap<Reverse<(Bytes, usize)>>,
    /// The sources that have to be read before the next item is known.
    unread: Vec<usize>,
}

/// A source of items in the order of their keys.
pub(super) trait SortedSource<T> {
    /// Returns the next key with the rest of its item.
    fn next_item(&mut self) -> impl Future<Output = Result<Option<(Bytes, T)>, LsmError>> + Send;
}

impl<'a> From<&'a Db> for Keyspace<'a> {
    fn from(db: &'a Db) -> Self {
        Keyspace::Own(db)
    }
}

impl<'a> Keyspace<'a> {
    /// Returns the engine that has a user's key.
    pub fn db_of(self, key: &[u8]) -> &'a Db {
        match self {
            Keyspace::Own(db) => db,
            Keyspace::Shards(shards) => shards.db_of(key),
        }
    }

    /// Returns a range of stored keys, with this part of their values.
    pub fn range(
        self,
        bounds: (Bound<&[u8]>, Bound<&[u8]>),
        at: Revision,
        part: ValuePart,
    ) -> StoredRange {
        let of = |db: &Db| db.range(bounds, at).with_part(part);
        match self {
            Keyspace::Own(db) => StoredRange::Own(Box::new(of(db))),
            Keyspace::Shards(shards) => {
                StoredRange::Merged(Box::new(MergedSources::new(shards.dbs().map(of))))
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
        }
    }

    /// Passes at least one key and at most `keys_max`, and returns their number; 0 at the end. They need not be the next ones,
    /// so the range can only be counted from here on.
    pub async fn skip(&mut self, keys_max: u64) -> Result<u64, LsmError> {
        let merged = match self {
            StoredRange::Own(range) => return range.skip(keys_max).await,
            StoredRange::Merged(merged) => merged,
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

impl SortedSource<VersionedValue> for lsm::Range {
    async fn next_item(&mut self) -> Result<Option<(Bytes, VersionedValue)>, LsmError> {
        self.next().await
    }
}

impl SortedSource<(Seq, Option<Bytes>)> for lsm::Entries {
    async fn next_item(&mut self) -> Result<Option<(Bytes, (Seq, Option<Bytes>))>, LsmError> {
        Ok((self.next().await?).map(|(key, seq, value)| (key, (seq, value))))
    }
}

/// All versions of several engines, by key and from new to old.
pub(super) struct AllVersions(MergedSources<lsm::Entries, (Seq, Option<Bytes>)>);

impl AllVersions {
    /// Begins at the first version.
    pub fn of(pinned: &[lsm::DbSnapshot]) -> AllVersions {
        AllVersions::behind(pinned, lsm::DbSnapshot::entries)
    }

    /// Begins where `entries` does in each engine.
    pub fn behind(
        pinned: &[lsm::DbSnapshot],
        entries: impl Fn(&lsm::DbSnapshot) -> lsm::Entries,
    ) -> AllVersions {
        AllVersions(MergedSources::new(pinned.iter().map(entries)))
    }

    /// Returns the next version; its value is `None` for a tombstone.
    pub async fn next(&mut self) -> Result<Option<(Bytes, Seq, Option<Bytes>)>, LsmError> {
        Ok((self.0.next().await?).map(|(key, (seq, value))| (key, seq, value)))
    }
}
