//! The limits of background work, which hold for all databases that share them.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use super::{
    pacing::{COMPACTION_FACTOR, FLUSH_FACTOR, WorkPace},
    state::DbState,
};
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
    /// The speed of compactions, and that of flushes, beside writers.
    compaction_pace: WorkPace,
    flush_pace: WorkPace,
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
            compaction_pace: WorkPace::new(COMPACTION_FACTOR),
            flush_pace: WorkPace::new(FLUSH_FACTOR),
            written: AtomicU64::new(0),
        }
    }

    /// Counts the bytes of a write.
    pub(super) fn count_written(&self, bytes: u64) {
        self.written.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Waits until work of this kind may continue after `bytes` of it.
    pub(super) async fn keep_pace(&self, kind: WorkKind, bytes: u64, clock: &Clock) {
        let pace = match kind {
            WorkKind::Flush => &self.flush_pace,
            WorkKind::Level0Compaction | WorkKind::OtherCompaction => &self.compaction_pace,
        };
        pace.keep(bytes, self.written.load(Ordering::Relaxed), clock)
            .await;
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
