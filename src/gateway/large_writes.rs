//! Admission of large writes, so that small ones beside them stay fast.
//!
//! All writes of the cluster share one log, and wait while a large one is written and sent. So a node has only a
//! megabyte of large writes in progress at a time, in the order of their arrival. The next ones wait here, where they
//! delay nobody. After a large write, its share is kept for as long again: at least half of the time then belongs to
//! the small ones.

use std::{sync::Arc, time::Duration};

use crate::env::{
    Clock, rare,
    task::{OwnedSemaphorePermit, Semaphore, spawn},
};

/// Commands of up to this size in bytes are always admitted.
const SMALL_BYTES: usize = 64 << 10;

/// The size of the large commands in progress, in bytes. A single larger one is admitted alone.
const ADMITTED_BYTES: usize = 1 << 20;

/// The longest pause after a write.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The large writes of a node. Clones share the limit.
#[derive(Clone)]
pub(super) struct LargeWrites {
    room: Arc<Semaphore>,
    clock: Clock,
}

/// The right to have a write in progress, until it is dropped.
pub(super) struct AdmittedWrite {
    /// The share of a large write; `None` for a small one.
    share: Option<OwnedSemaphorePermit>,
    since_us: u64,
    clock: Clock,
}

fn admitted_bytes() -> usize {
    rare::bound("the size of large writes", ADMITTED_BYTES, 1 << 10)
}

impl LargeWrites {
    pub fn new(clock: Clock) -> Self {
        LargeWrites {
            room: Arc::new(Semaphore::new(admitted_bytes())),
            clock,
        }
    }

    /// Waits until a command of this size may be proposed.
    pub async fn admit(&self, bytes: usize) -> AdmittedWrite {
        let share = match bytes <= rare::bound("the size of small writes", SMALL_BYTES, 256) {
            true => None,
            false => {
                let bytes = bytes.min(admitted_bytes()) as u32;
                let admitted = self.room.clone().acquire_many_owned(bytes).await;
                Some(admitted.expect("the semaphore is never closed"))
            }
        };
        AdmittedWrite {
            share,
            since_us: self.clock.now_us(),
            clock: self.clock.clone(),
        }
    }
}

impl Drop for AdmittedWrite {
    fn drop(&mut self) {
        let Some(share) = self.share.take() else {
            return;
        };
        let took_us = self.clock.now_us().saturating_sub(self.since_us);
        let pause = Duration::from_micros(took_us).min(PAUSE_MAX);
        let clock = self.clock.clone();
        spawn(async move {
            clock.sleep(pause).await;
            drop(share);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::task::timeout;

    const SOON: Duration = Duration::from_millis(50);

    #[tokio::test]
    async fn large_writes_wait_for_each_other_and_small_ones_for_nobody() {
        let writes = LargeWrites::new(Clock::system());
        let first = writes.admit(600 << 10).await;
        assert!(timeout(SOON, writes.admit(500 << 10)).await.is_err());
        assert!(timeout(SOON, writes.admit(SMALL_BYTES)).await.is_ok());
        drop(first);
        let larger_than_all = writes.admit(32 << 20).await;
        assert!(timeout(SOON, writes.admit(SMALL_BYTES + 1)).await.is_err());
        drop(larger_than_all);
    }
}
