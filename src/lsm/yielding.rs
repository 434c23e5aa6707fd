//! Yielding: long work on the runtime's threads in short steps.
//!
//! Flushes and compactions are ordinary tasks. Merging and compressing keep a thread busy, and the
//! page cache answers most reads at once, so they would hold the thread until they are done. They
//! yield after some tens of kilobytes, which take a fraction of a millisecond. The server runs
//! them on its background threads, where a compaction must not delay a flush.

use crate::env::{RateLimiter, rare, task::yield_now};

/// The bytes of work after which a task yields.
const TURN_BYTES: usize = 64 << 10;

/// Counts the bytes of a task's work, and yields to other tasks.
pub(crate) struct Yielder<'a> {
    rate: Option<&'a RateLimiter>,
    bytes: usize,
}

impl<'a> Yielder<'a> {
    /// Yields now and then, and keeps to a rate limit if there is one.
    pub(crate) fn new(rate: Option<&'a RateLimiter>) -> Self {
        Yielder { rate, bytes: 0 }
    }

    /// Counts work. True if [`Self::turn`] is due.
    pub(crate) fn count(&mut self, bytes: usize) -> bool {
        self.bytes += bytes;
        self.bytes >= rare::bound("the bytes of a turn", TURN_BYTES, 256)
    }

    /// The bytes of work since the last turn.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes as u64
    }

    /// Ignores the rate limit from now on.
    pub(crate) fn ignore_rate(&mut self) {
        self.rate = None;
    }

    /// Lets other tasks run, and waits if the rate limit demands it.
    pub(crate) async fn turn(&mut self) {
        if let Some(rate) = self.rate {
            rate.acquire(self.bytes as u64).await;
        }
        self.bytes = 0;
        yield_now().await;
    }
}
