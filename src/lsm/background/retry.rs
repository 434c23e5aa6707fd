//! Retries of background work after disk errors.
//!
//! A flush or a compaction that fails abandons its files, synced or not, and starts again with new
//! ones. The committer continues with a new manifest, since nothing may be appended behind bytes
//! that are perhaps not on the disk. Data in memory stays readable meanwhile, and writers wait once
//! there is too much of it.
//!
//! A full disk is retried for as long as it takes, other disk errors a few times in a row. Errors
//! that do not come from the disk stop the engine at once.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use super::work::{WorkState, Worker};
use crate::{env::rare, lsm::error::LsmError};

/// The failures in a row after which a worker gives up, unless the disk is full.
const FAILURES_MAX: u32 = 4;

/// The wait before a retry doubles each time, up to this many times the first wait.
const WAIT_FACTOR_MAX: u64 = 64;

/// The same while the disk is full: the work should continue soon after there is space.
const WAIT_FACTOR_MAX_FULL: u64 = 8;

/// The attempts of one worker.
pub(crate) struct Attempts {
    work: Arc<WorkState>,
    worker: Worker,
}

impl Attempts {
    /// The attempts of a worker that has not begun.
    pub(crate) fn new(work: &Arc<WorkState>, worker: Worker) -> Self {
        Attempts {
            work: Arc::clone(work),
            worker,
        }
    }

    /// Records a success.
    pub(crate) fn succeed(&self) {
        if self.work.clear_failures(self.worker) {
            tracing::info!(worker = ?self.worker, "background work succeeded after retries");
        }
    }

    /// Records a failure and waits until the work may be retried. False if it must not be retried;
    /// the engine has then stopped.
    pub(crate) async fn fail(&self, error: LsmError) -> bool {
        let failures = self.work.add_failure(self.worker, error.clone());
        if !may_succeed_later(&error, failures) {
            self.work.fail(error.clone());
        }
        if self.work.has_stopped() {
            return false;
        }
        if failures == 1 {
            tracing::warn!(%error, worker = ?self.worker, "background work failed, retrying");
        }
        let counter = &self.work.counters.retries;
        counter.fetch_add(1, Ordering::Relaxed);
        self.work.clock.sleep(self.wait(&error, failures)).await;
        !self.work.has_stopped()
    }

    fn wait(&self, error: &LsmError, failures: u32) -> Duration {
        let factor_max = match is_full(error) {
            true => WAIT_FACTOR_MAX_FULL,
            false => rare::bound("the growth of a wait", WAIT_FACTOR_MAX as usize, 1) as u64,
        };
        let factor = 1_u64.checked_shl(failures - 1).unwrap_or(u64::MAX);
        let wait_ms = (self.work.retry_ms).saturating_mul(factor.min(factor_max));
        Duration::from_millis(wait_ms)
    }
}

/// True if work that failed `failures` times in a row may succeed at another attempt.
fn may_succeed_later(error: &LsmError, failures: u32) -> bool {
    is_full(error) || (matches!(error, LsmError::Disk(_)) && failures < FAILURES_MAX)
}

fn is_full(error: &LsmError) -> bool {
    matches!(error, LsmError::Disk(error) if error.is_full())
}
