//! The resources that all tables of a database share for reading.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use super::{cache::BlockCache, compression::Expander, handles::Handles, prefetch::PrefetchBudget};
use crate::{
    env::{Disk, File},
    lsm::{error::Result, options::Options},
};

/// Open files, cached blocks, and counters of reads.
pub(crate) struct TableAccess {
    /// The directory of the tables.
    pub(super) dir: String,
    /// The cache of blocks.
    pub(super) cache: BlockCache,
    /// The decompressor.
    pub(super) expander: Expander,
    /// The results of filter lookups.
    pub(super) filters: FilterCounters,
    /// The number of keys that may be prefetched.
    pub(crate) prefetches: PrefetchBudget,
    /// The open files.
    pub(super) handles: Handles,
}

/// Counters of the results of filter lookups.
#[derive(Debug, Default)]
pub(super) struct FilterCounters {
    /// Lookups that excluded the key, which saved a read.
    pub(super) excluded: AtomicU64,
    /// Lookups that did not exclude the key.
    pub(super) passed: AtomicU64,
    /// False positives: lookups that did not exclude a key that was absent.
    pub(super) false_positives: AtomicU64,
}

/// Counters of reads, for [`Stats`](crate::lsm::Stats).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReadCounts {
    /// Blocks that were found in the cache.
    pub(crate) cache_hits: u64,
    /// Blocks that were read from the disk.
    pub(crate) cache_misses: u64,
    /// The memory of all cached blocks, in bytes.
    pub(crate) cache_bytes: u64,
    /// Filter lookups.
    pub(crate) filter_checks: u64,
    /// Filter lookups that excluded the key.
    pub(crate) filter_useful: u64,
    /// Filter lookups that did not exclude an absent key.
    pub(crate) filter_false: u64,
    /// Open table files.
    pub(crate) open_files: u64,
}

impl TableAccess {
    /// The resources for the tables in `dir`.
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: &str, options: &Options) -> Self {
        TableAccess {
            dir: dir.to_owned(),
            cache: BlockCache::new(options.cache_bytes, options.block_bytes),
            expander: Expander::default(),
            filters: FilterCounters::default(),
            prefetches: PrefetchBudget::default(),
            handles: Handles::new(disk, options.open_files_max),
        }
    }

    /// Returns the file of a table, which has this path.
    pub(super) async fn file(&self, id: u64, path: &str) -> Result<Arc<dyn File>> {
        Ok(self.handles.file(id, path).await?)
    }

    /// Closes the files of tables that are about to be removed, and removes their blocks from the
    /// cache.
    pub(crate) fn forget(&self, mut ids: Vec<u64>) {
        ids.iter().for_each(|id| self.handles.close(*id));
        ids.sort_unstable();
        self.cache.forget(&ids);
    }

    /// The present counts.
    pub(crate) fn counts(&self) -> ReadCounts {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let (cache_hits, cache_misses) = self.cache.hits_and_misses();
        let filter_useful = load(&self.filters.excluded);
        ReadCounts {
            cache_hits,
            cache_misses,
            cache_bytes: self.cache.bytes(),
            filter_checks: filter_useful + load(&self.filters.passed),
            filter_useful,
            filter_false: load(&self.filters.false_positives),
            open_files: self.handles.count() as u64,
        }
    }
}

impl FilterCounters {
    /// Counts the result of a lookup, and returns it.
    pub(super) fn count_lookup(&self, may_contain: bool) -> bool {
        let counter = if may_contain {
            &self.passed
        } else {
            &self.excluded
        };
        counter.fetch_add(1, Ordering::Relaxed);
        may_contain
    }
}
