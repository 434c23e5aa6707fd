//! The reads and the writes of all protocols, for the charts that a node keeps. A histogram of the registry cannot be read.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;

use super::LATENCY_BUCKETS;

/// The number of buckets. The last one has no upper bound.
const BUCKETS: usize = LATENCY_BUCKETS.len() + 1;

/// The counters of one kind of request.
#[derive(Debug, Default)]
pub(super) struct RequestTally {
    failed: AtomicU64,
    buckets: [AtomicU64; BUCKETS],
}

/// Their values, or the difference between two times.
#[derive(Clone, Copy, Serialize)]
pub(crate) struct RequestCounts {
    /// The requests that the server could not serve.
    pub failed: u64,
    /// All requests, by their duration.
    pub buckets: [u64; BUCKETS],
}

impl RequestTally {
    /// Counts a request.
    pub fn add(&self, seconds: f64, has_failed: bool) {
        let bucket = LATENCY_BUCKETS.partition_point(|bound| *bound < seconds);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        if has_failed {
            self.failed.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the present values.
    pub fn read(&self) -> RequestCounts {
        RequestCounts {
            failed: self.failed.load(Ordering::Relaxed),
            buckets: (self.buckets.each_ref()).map(|count| count.load(Ordering::Relaxed)),
        }
    }
}

impl RequestCounts {
    /// Returns the requests after those that were counted `before`.
    pub fn since(&self, before: &RequestCounts) -> RequestCounts {
        RequestCounts {
            failed: self.failed - before.failed,
            buckets: std::array::from_fn(|at| self.buckets[at] - before.buckets[at]),
        }
    }
}
