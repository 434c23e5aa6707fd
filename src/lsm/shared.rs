//! The resources that several databases share, so that their bounds hold for all together.
//!
//! | resource | division |
//! |---|---|
//! | cached blocks, open files | by use |
//! | flushes and compactions at a time, the rates of compactions and of the scrub | in the order of arrival |
//! | the memory of memtables | in equal parts |
//!
//! Equal parts suit databases among which keys are spread by a hash. And no writer waits for the flush of another database,
//! as it would under one limit for all memtables.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
};

use super::{background::WorkerPool, options::Options, table::ReadPools};

/// The resources of any number of databases. The options of the first one determine their sizes. Clones share them.
#[derive(Clone, Default)]
pub struct SharedResources(Arc<SharedPools>);

#[derive(Default)]
struct SharedPools {
    reads: OnceLock<Arc<ReadPools>>,
    workers: OnceLock<Arc<WorkerPool>>,
    /// The number of open databases.
    open: AtomicUsize,
    /// The number of the next database.
    next: AtomicU64,
}

/// The place of one database among those that share resources.
pub(crate) struct Share {
    resources: SharedResources,
    /// Distinguishes the database from all others that have used the resources.
    pub(crate) number: u64,
    /// Cached blocks and open files.
    pub(crate) reads: Arc<ReadPools>,
    is_released: AtomicBool,
}

impl SharedResources {
    /// Returns the number of open databases, or 1 if there is none.
    pub fn databases(&self) -> usize {
        self.0.open.load(Ordering::Relaxed).max(1)
    }

    /// Shrinks the cache of blocks, or restores its size.
    #[doc(hidden)]
    pub fn set_cache_small(&self, is_small: bool) {
        if let Some(reads) = self.0.reads.get() {
            reads.set_cache_small(is_small);
        }
    }

    /// Adds a database.
    pub(crate) fn join(&self, options: &Options) -> Share {
        let reads = (self.0.reads).get_or_init(|| ReadPools::new(options).into());
        self.0.open.fetch_add(1, Ordering::Relaxed);
        Share {
            resources: self.clone(),
            number: self.0.next.fetch_add(1, Ordering::Relaxed),
            reads: Arc::clone(reads),
            is_released: AtomicBool::new(false),
        }
    }
}

impl Share {
    /// Returns the place of a database that shares nothing.
    pub(crate) fn alone(options: &Options) -> Share {
        SharedResources::default().join(options)
    }

    /// Returns the limits of background work, for a database that begins such work.
    pub(crate) fn workers(&self, options: &Options) -> Arc<WorkerPool> {
        let workers = &self.resources.0.workers;
        Arc::clone(workers.get_or_init(|| WorkerPool::new(options).into()))
    }

    /// Returns this database's part of an amount that all have together.
    pub(crate) fn of(&self, total: usize) -> usize {
        total.div_ceil(self.resources.databases())
    }

    /// Leaves its part to the others. Further calls have no effect.
    pub(crate) fn release(&self) {
        if !self.is_released.swap(true, Ordering::Relaxed) {
            self.resources.0.open.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.release();
    }
}
