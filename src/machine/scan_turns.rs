//! The turns of scans.
//!
//! A scan keeps its thread busy, and many scans at once would delay everything else on it: each of them does some work
//! before a waiting write continues. So only a few of them work at a time, in the order of their arrival. While many wait,
//! there is a pause after each turn, which leaves half of the processor to others. Reads of single keys never wait.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use crate::env::{
    rare,
    task::{Instant, OwnedSemaphorePermit, Semaphore, now, sleep, spawn},
};

/// The number of scans that work at a time.
const SCANS_MAX: usize = 2;

/// The number of waiting scans from which on there are pauses.
const MANY: usize = 8;

/// The duration of a pause, as a multiple of the turn.
const PAUSE_FACTOR: u32 = 3;

/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// The turns of all scans of a shard's readers. Clones share them.
#[derive(Clone)]
pub(super) struct ScanTurns {
    permits: Arc<Semaphore>,
    waiting: Arc<AtomicUsize>,
}

/// The turn of one scan. It ends when this is dropped.
pub struct ScanTurn {
    permit: Option<OwnedSemaphorePermit>,
    began: Instant,
    waiting: Arc<AtomicUsize>,
}

impl Default for ScanTurns {
    fn default() -> Self {
        ScanTurns {
            permits: Arc::new(Semaphore::new(rare::bound("scans", SCANS_MAX, 1))),
            waiting: Arc::default(),
        }
    }
}

impl ScanTurns {
    /// Waits for a turn.
    pub async fn next(&self) -> ScanTurn {
        let queued = Queued::new(&self.waiting);
        let permit = self.permits.clone().acquire_owned().await.ok();
        drop(queued);
        ScanTurn {
            permit,
            began: now(),
            waiting: self.waiting.clone(),
        }
    }
}

impl Drop for ScanTurn {
    fn drop(&mut self) {
        let pause = (self.began.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
        if self.waiting.load(Ordering::Relaxed) >= rare::bound("waiting scans", MANY, 1)
            && !pause.is_zero()
        {
            let permit = self.permit.take();
            spawn(async move {
                sleep(pause).await;
                drop(permit);
            });
        }
    }
}

/// A scan that waits. It is not counted any more if its caller gives up.
struct Queued<'a>(&'a AtomicUsize);

impl<'a> Queued<'a> {
    fn new(waiting: &'a AtomicUsize) -> Self {
        waiting.fetch_add(1, Ordering::Relaxed);
        Queued(waiting)
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
