//! The turns of clients on the thread that also runs Raft.
//!
//! Clients' work is counted. Once it fills a *slice*, further work waits until all other tasks have run. Each such pass then admits
//! one slice of the waiters. Nobody sleeps: on an idle node the passes follow each other at once.
//!
//! The counts are rough, and machines differ. So the slice shrinks while passes take long, and grows again when they are short.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;

use super::fair_queue::{FairQueue, FairShare, QueueKind};
use crate::env::{
    rare,
    task::{now, oneshot, spawn, yield_now},
};

/// The work of the largest slice, as the number of bytes that take as long to read and send.
const SLICE_BYTES_MAX: usize = 1 << 20;

/// The work of the smallest slice: four requests.
const SLICE_BYTES_MIN: usize = 32 << 10;

/// The duration of a pass above which the slice shrinks. Below half of it, the slice grows.
const PASS_TIME: Duration = Duration::from_millis(2);

/// The turns of a node. Clones share them.
#[derive(Clone)]
pub(super) struct Turns(Arc<TurnState>);

struct TurnState {
    /// The work since the last pass.
    work: AtomicUsize,
    /// The work of a slice.
    slice: AtomicUsize,
    /// True while a task admits waiters. It changes under the lock of the queue.
    is_contended: AtomicBool,
    /// The waiters, each with its expected work.
    queue: Mutex<FairQueue<(usize, oneshot::Sender<()>)>>,
}

fn slice_bytes_max() -> usize {
    rare::bound("the work of a pass", SLICE_BYTES_MAX, SLICE_BYTES_MIN)
}

impl Default for Turns {
    fn default() -> Self {
        Turns(Arc::new(TurnState {
            work: AtomicUsize::new(0),
            slice: AtomicUsize::new(slice_bytes_max()),
            is_contended: AtomicBool::new(false),
            queue: Mutex::new(FairQueue::new(QueueKind::Turns)),
        }))
    }
}

impl Turns {
    /// Counts work.
    pub fn count(&self, bytes: usize) {
        self.0.work.fetch_add(bytes, Relaxed);
    }

    /// Returns true if work may begin without a wait.
    pub fn is_free(&self) -> bool {
        !self.0.is_contended.load(Relaxed) && self.0.work.load(Relaxed) < self.slice_bytes()
    }

    /// Returns the number of waiters.
    pub fn waiting(&self) -> usize {
        self.0.queue.lock().len()
    }

    /// Waits for a turn of about so much work. May be cancelled.
    pub async fn wait(&self, share: &FairShare, expected_bytes: usize) {
        let mut place = None;
        loop {
            let (sender, turn) = oneshot::channel();
            let is_first = {
                let mut queue = self.0.queue.lock();
                let place = *place.get_or_insert_with(|| queue.place(share, expected_bytes));
                queue.insert(place, (expected_bytes, sender));
                !self.0.is_contended.swap(true, Relaxed)
            };
            if is_first {
                spawn(self.clone().admit_waiters());
            }
            // The sender is dropped only with the runtime.
            let _ = turn.await;
            // The work of those in front of it may have been far more than expected.
            if self.0.work.load(Relaxed) < 2 * self.slice_bytes() {
                return;
            }
        }
    }

    fn slice_bytes(&self) -> usize {
        self.0.slice.load(Relaxed)
    }

    /// Returns the size of the slice after a pass of this duration.
    fn adapt_slice(&self, pass: Duration) -> usize {
        let bytes = match self.slice_bytes() {
            bytes if pass > PASS_TIME => bytes / 2,
            bytes if pass < PASS_TIME / 2 => bytes + bytes / 4,
            bytes => bytes,
        };
        let bytes = bytes.clamp(SLICE_BYTES_MIN, slice_bytes_max());
        self.0.slice.store(bytes, Relaxed);
        bytes
    }

    /// Admits a slice of waiters in each pass, until none is left.
    async fn admit_waiters(self) {
        loop {
            let began = now();
            yield_now().await;
            let slice_bytes = self.adapt_slice(now() - began);
            self.0.work.store(0, Relaxed);
            let mut queue = self.0.queue.lock();
            let mut admitted = 0;
            while let Some((bytes, turn)) = queue.pop_if(|_| admitted < slice_bytes) {
                admitted += turn.send(()).map_or(0, |()| bytes);
            }
            if queue.is_empty() {
                return self.0.is_contended.store(false, Relaxed);
            }
        }
    }
}
