//! The turns of clients on the thread that also runs Raft.
//!
//! Clients' work is counted. Once it fills a *slice*, further work waits until all other tasks have run. Each such pass then admits
//! one slice of the waiters. Nobody sleeps: on an idle node the passes follow each other at once.
//!
//! Small and large steps wait apart, and get equal parts. A single key then waits for one list, however many clients ask for lists.
//!
//! The counts are rough, and machines differ. So the slice shrinks while passes take long, and grows again when they are short.
//! A list is read over many passes, so few large steps begin while those are long: they would add up.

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

/// The work of the largest small step.
pub(super) const SMALL_STEP_BYTES: usize = 32 << 10;

/// The duration of a pass above which the slice shrinks. Below half of it, the slice grows.
const PASS_TIME: Duration = Duration::from_millis(2);

/// The most long passes in a row that begin no large step.
const PASSES_WITHOUT_LARGE_MAX: usize = 7;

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
    queue: Mutex<TurnQueue>,
}

/// The expected work of a waiter, and the signal of its turn.
type TurnWaiter = (usize, oneshot::Sender<()>);

/// The waiters for a turn.
struct TurnQueue {
    small: FairQueue<TurnWaiter>,
    large: FairQueue<TurnWaiter>,
    /// The work that small steps may do before the next large one.
    small_bytes: usize,
}

impl TurnQueue {
    fn len(&self) -> usize {
        self.small.len() + self.large.len()
    }

    /// Returns the queue of a step with so much work.
    fn of(&mut self, bytes: usize) -> &mut FairQueue<TurnWaiter> {
        match bytes <= SMALL_STEP_BYTES {
            true => &mut self.small,
            false => &mut self.large,
        }
    }

    /// Takes the next waiter; a small one unless the pass `admits_large` ones.
    fn pop(&mut self, admits_large: bool) -> Option<TurnWaiter> {
        let is_due = self.small_bytes > 0 || self.large.is_empty() || !admits_large;
        if let Some(waiter) = self.small.pop_if(|_| is_due) {
            self.small_bytes = self.small_bytes.saturating_sub(waiter.0);
            return Some(waiter);
        }
        let waiter = self.large.pop_if(|_| admits_large)?;
        self.small_bytes = waiter.0;
        Some(waiter)
    }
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
            queue: Mutex::new(TurnQueue {
                small: FairQueue::new(QueueKind::SmallSteps),
                large: FairQueue::new(QueueKind::LargeSteps),
                small_bytes: 0,
            }),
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
                let mut queues = self.0.queue.lock();
                let queue = queues.of(expected_bytes);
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
        let mut passes_without_large = 0;
        loop {
            let began = now();
            yield_now().await;
            let pass = now() - began;
            let slice_bytes = self.adapt_slice(pass);
            let admits_large =
                pass <= PASS_TIME || passes_without_large == PASSES_WITHOUT_LARGE_MAX;
            passes_without_large = if admits_large {
                0
            } else {
                passes_without_large + 1
            };
            self.0.work.store(0, Relaxed);
            let mut queue = self.0.queue.lock();
            let mut admitted = 0;
            while admitted < slice_bytes
                && let Some((bytes, turn)) = queue.pop(admits_large)
            {
                admitted += turn.send(()).map_or(0, |()| bytes);
            }
            if queue.len() == 0 {
                return self.0.is_contended.store(false, Relaxed);
            }
        }
    }
}
