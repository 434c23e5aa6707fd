//! The resources that all tables of a database share for reading.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use super::{
    block::Block,
    cache::{BlockCache, Caching},
    compression::Expander,
    handles::Handles,
    prefetch::PrefetchBudget,
    reader::BlockKind,
};
use crate::{
    env::{Disk, File},
    lsm::{
        error::{LsmError, Result},
        options::Options,
        shared::Share,
    },
};

/// The number of a database, and the id of one of its files.
pub(super) type FileKey = (u64, u64);

/// Cached blocks and open files, of one database or several.
pub(crate) struct ReadPools {
    cache: BlockCache,
    handles: Handles,
}

/// The access of one database to open files and cached blocks, and its counters of reads.
pub(crate) struct TableAccess {
    disk: Arc<dyn Disk>,
    /// The number of the database.
    database: u64,
    pools: Arc<ReadPools>,
    /// True once the directory may belong to another database.
    is_closed: AtomicBool,
    /// The reads of users that found their block in the cache.
    hits: AtomicU64,
    /// Those that did not.
    misses: AtomicU64,
    /// The directory of the tables.
    pub(super) dir: String,
    /// The decompressor.
    pub(super) expander: Expander,
    /// The results of filter lookups.
    pub(super) filters: FilterCounters,
    /// The number of keys that may be prefetched.
    pub(crate) prefetches: PrefetchBudget,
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

impl ReadPools {
    /// Shrinks the cache of blocks, or restores its size.
    pub(crate) fn set_cache_small(&self, is_small: bool) {
        self.cache.set_small(is_small);
    }

    /// Creates empty pools of the sizes in these options.
    pub(crate) fn new(options: &Options) -> Self {
        ReadPools {
            cache: BlockCache::new(options.cache_bytes, options.block_bytes),
            handles: Handles::new(options.open_files_max),
        }
    }
}

impl Drop for TableAccess {
    fn drop(&mut self) {
        self.forget_all();
    }
}

impl TableAccess {
    /// The resources for the tables in `dir`.
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: &str, share: &Share) -> Self {
        TableAccess {
            disk,
            database: share.number,
            pools: Arc::clone(&share.reads),
            is_closed: AtomicBool::new(false),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
            dir: dir.to_owned(),
            expander: Expander::default(),
            filters: FilterCounters::default(),
            prefetches: PrefetchBudget::default(),
        }
    }

    /// Returns the file of a table, which has this path.
    pub(super) async fn file(&self, id: u64, path: &str) -> Result<Arc<dyn File>> {
        let (handles, key) = (&self.pools.handles, (self.database, id));
        let file = handles.file(self.disk.as_ref(), key, path).await;
        // Afterwards: the path may have come to name a table of the next database meanwhile.
        if self.is_closed.load(Ordering::SeqCst) {
            handles.close(key);
            return Err(LsmError::Closed);
        }
        Ok(file?)
    }

    /// Refuses all further reads from the disk, and gives up open files and cached blocks.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        self.forget_all();
    }

    /// Returns the file of a table if it is open. That does not count as a use.
    pub(super) fn peek_file(&self, id: u64) -> Option<Arc<dyn File>> {
        self.pools.handles.peek((self.database, id))
    }

    /// Returns the block at `offset` of table `id`, or `None` if it is not cached.
    pub(super) fn cached(&self, id: u64, offset: u64, caching: Caching) -> Option<Block> {
        let found = self.pools.cache.get(((self.database, id), offset), caching);
        if caching == Caching::Fill {
            let counter = match found {
                Some(_) => &self.hits,
                None => &self.misses,
            };
            counter.fetch_add(1, Ordering::Relaxed);
        }
        found
    }

    /// Adds a block that was read to the cache. A value block must have been read before: many are read only for the event that
    /// makes them obsolete.
    pub(super) fn cache(&self, id: u64, offset: u64, kind: BlockKind, block: &Block) {
        let key = ((self.database, id), offset);
        if matches!(kind, BlockKind::Data) || self.pools.cache.is_repeated_miss(key) {
            self.pools.cache.insert(key, block);
        }
    }

    /// Closes the files of tables that are about to be removed, and removes their blocks from the
    /// cache.
    pub(crate) fn forget(&self, mut ids: Vec<u64>) {
        let ReadPools { cache, handles } = &*self.pools;
        ids.iter()
            .for_each(|id| handles.close((self.database, *id)));
        ids.sort_unstable();
        cache.forget(|(database, id)| database == self.database && ids.binary_search(&id).is_ok());
    }

    /// Does the same for all tables.
    fn forget_all(&self) {
        self.pools.handles.close_all(self.database);
        (self.pools.cache).forget(|(database, _)| database == self.database);
    }

    /// The present counts.
    pub(crate) fn counts(&self) -> ReadCounts {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let filter_useful = load(&self.filters.excluded);
        ReadCounts {
            cache_hits: load(&self.hits),
            cache_misses: load(&self.misses),
            cache_bytes: self.pools.cache.bytes(),
            filter_checks: filter_useful + load(&self.filters.passed),
            filter_useful,
            filter_false: load(&self.filters.false_positives),
            open_files: self.pools.handles.count() as u64,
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
