//! A pinned set of memtables and tables.

use std::{
    ops::{Bound, Range},
    sync::Arc,
};

use super::{
    merge::MergeIter,
    range_tombstones::RangeTombstoneIter,
    reverse::ReverseRunCursor,
    source::{MergeSource, RunCursor},
};
use crate::{
    lsm::{
        error::Result,
        key_version::Seq,
        memtable::Memtable,
        table::Caching,
        version::{LEVELS, SuperVersion, Version},
    },
    types::key_after,
};

/// The memtables and tables of a reader, which stay in place as long as it lives.
#[derive(Clone)]
pub(crate) struct ReadView {
    /// The memtables, from new to old.
    memtables: Vec<Arc<Memtable>>,
    version: Arc<Version>,
}

impl ReadView {
    /// A view of everything, including the active memtable.
    pub(crate) fn all(current: &SuperVersion) -> ReadView {
        let mut view = ReadView::frozen(current);
        view.memtables.insert(0, Arc::clone(&current.active));
        view
    }

    /// A view of everything that does not change any more.
    pub(crate) fn frozen(current: &SuperVersion) -> ReadView {
        let newest_first = current.frozen.iter().rev();
        ReadView {
            memtables: newest_first
                .map(|frozen| Arc::clone(&frozen.memtable))
                .collect(),
            version: Arc::clone(&current.version),
        }
    }

    /// Returns an iterator over the present range tombstones.
    pub(crate) fn range_tombstones(&self) -> RangeTombstoneIter {
        let memtables = self.memtables.iter();
        let memory = memtables.flat_map(|memtable| memtable.tombstones().sets());
        RangeTombstoneIter::new(memory.collect(), Arc::clone(&self.version))
    }

    /// Returns an iterator over all versions of all keys from `start` on, regardless of range
    /// tombstones. It reads no tables that begin behind `end`, but may return versions behind
    /// `end`.
    pub(crate) async fn merge(
        &self,
        start: Bound<&[u8]>,
        end: Bound<&[u8]>,
        caching: Caching,
    ) -> Result<MergeIter> {
        match start {
            Bound::Unbounded => self.merge_from(&[], end, caching).await,
            Bound::Included(key) => self.merge_from(key, end, caching).await,
            Bound::Excluded(key) => {
                let key = key_after(key);
                self.merge_from(&key, end, caching).await
            }
        }
    }

    /// As [`Self::merge`], from `key` on.
    async fn merge_from(
        &self,
        key: &[u8],
        end: Bound<&[u8]>,
        caching: Caching,
    ) -> Result<MergeIter> {
        let memtables = self.memtables.iter();
        let mut sources: Vec<MergeSource> = memtables
            .map(|memtable| MergeSource::Memory(memtable.seek(key, Seq::MAX)))
            .collect();
        for (level, tables) in self.runs() {
            let tables = self.version.skip_before(level, tables, key);
            let tables = self.version.skip_beyond(level, tables, end);
            if !tables.is_empty() {
                let version = Arc::clone(&self.version);
                let run = RunCursor::seek(version, level, tables, key, caching).await?;
                sources.push(MergeSource::Run(Box::new(run)));
            }
        }
        Ok(MergeIter::new(sources))
    }

    /// As [`Self::merge`], backwards: all versions of all keys from `end` down. It reads no tables
    /// that end before `start`, but may return versions before `start`.
    pub(crate) async fn merge_back(
        &self,
        start: Bound<&[u8]>,
        end: Bound<&[u8]>,
        caching: Caching,
    ) -> Result<MergeIter> {
        match end {
            Bound::Unbounded => self.merge_below(start, None, caching).await,
            Bound::Excluded(key) => self.merge_below(start, Some(key), caching).await,
            Bound::Included(key) => {
                let key = key_after(key);
                self.merge_below(start, Some(&key), caching).await
            }
        }
    }

    async fn merge_below(
        &self,
        start: Bound<&[u8]>,
        key: Option<&[u8]>,
        caching: Caching,
    ) -> Result<MergeIter> {
        let memtables = self.memtables.iter();
        let mut sources: Vec<MergeSource> = memtables
            .map(|memtable| MergeSource::MemoryBack(memtable.before(key)))
            .collect();
        for (level, tables) in self.runs() {
            let tables = match key {
                Some(key) => self.version.skip_from(level, tables, key),
                None => tables,
            };
            let tables = match start {
                Bound::Unbounded => tables,
                Bound::Included(start) | Bound::Excluded(start) => {
                    self.version.skip_before(level, tables, start)
                }
            };
            if !tables.is_empty() {
                let version = Arc::clone(&self.version);
                let run = ReverseRunCursor::seek(version, level, tables, key, caching).await?;
                sources.push(MergeSource::RunBack(Box::new(run)));
            }
        }
        Ok(MergeIter::back(sources))
    }

    /// The runs of tables that can be read one after another, from new to old: each table of level
    /// 0, and each lower level as a whole.
    fn runs(&self) -> impl Iterator<Item = (usize, Range<usize>)> {
        let count = |level| self.version.level(level).len();
        let level0 = (0..count(0)).map(|table| (0, table..table + 1));
        level0.chain((1..LEVELS).map(move |level| (level, 0..count(level))))
    }
}

/// True if a key lies before the start of a range.
pub(crate) fn is_before(start: Bound<&[u8]>, key: &[u8]) -> bool {
    match start {
        Bound::Unbounded => false,
        Bound::Included(start) => key < start,
        Bound::Excluded(start) => key <= start,
    }
}
