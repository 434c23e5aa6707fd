//! The expectation that an event which has just occurred will occur again.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// The time after an event in which the next one is expected, in microseconds.
pub(super) const EXPECTED_US: u64 = 1_000_000;

/// The time until which one kind of event is expected, in microseconds. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Recurrence(Arc<AtomicU64>);

impl Recurrence {
    /// Records an event.
    pub fn record(&self, now_us: u64) {
        self.0.store(now_us + EXPECTED_US, Relaxed);
    }

    /// Returns true if the last event is recent.
    pub fn is_expected(&self, now_us: u64) -> bool {
        now_us < self.0.load(Relaxed)
    }
}
