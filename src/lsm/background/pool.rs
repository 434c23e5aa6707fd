//! The limits of background work, which hold for all databases that share them.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use super::{pacing::CompactionPace, state::DbState};
use crate::{
    env::{
        Clock, RateLimiter,
        task::{OwnedSemaphorePermit, Semaphore, select},
    },
    lsm::{error::Result, options::Options},
};

/// A kind of work. Each has slots of its own, so that work which writers wait for is not queued behind longer work.
#[derive(Clone, Copy)]
pub(super) enum WorkKind {
    Flush,
    Level0Compaction,
    OtherCompaction,
}

/// The slots and rates of flushes, compactions and the scrub.
pub(crate) struct WorkerPool {
    /// The slots of each [`WorkKind`]. One database alone never waits for them.
    slots: [Arc<Semaphore>; 3],
    /// The limit on the speed of all compactions together.
    pub(super) compaction_rate: RateLimiter,
    /// The limit on the speed of all scrubs together.
    pub(super) scrub_rate: RateLimiter,
    /// The speed of compactions beside writers.
    pace: CompactionPace,
    /// The bytes of all writers so far.
    written: AtomicU64,
}

impl WorkerPool {
    /// Creates a pool of the sizes in these options.
    pub(crate) fn new(options: &Options) -> Self {
        let slots = || Arc::new(Semaphore::new(options.compactions_max.max(1)));
        WorkerPool {
            slots: [slots(), slots(), slots()],
            compaction_rate: RateLimiter::new(Clock::system(), options.compaction_bytes_per_second),
            scrub_rate: RateLimiter::new(Clock::system(), options.scrub_bytes_per_second),
            pace: CompactionPace::default(),
            written: AtomicU64::new(0),
        }
    }

    /// Counts the bytes of a write.
    pub(super) fn count_written(&self, bytes: u64) {
        self.written.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Waits until a compaction may continue after `bytes` of work.
    pub(super) async fn keep_pace(&self, bytes: u64, clock: &Clock) {
        let written = self.written.load(Ordering::Relaxed);
        self.pace.keep(bytes, written, clock).await;
    }
}

impl DbState {
    /// Waits for a slot, which is free again when the result is dropped. Errors: the background work has stopped.
    pub(super) async fn slot(&self, kind: WorkKind) -> Result<OwnedSemaphorePermit> {
        let slots = Arc::clone(&self.work.pool.slots[kind as usize]);
        select! {
            biased;
            Ok(slot) = slots.acquire_owned() => Ok(slot),
            _ = self.wait_until(|_| false) => Err(self.work.stop_reason()),
        }
    }
}
