//! The turns of a task that works on a long command.

use crate::env::{Clock, task::yield_now};

/// The time after which a task lets others run, in microseconds.
const SLICE_US: u64 = 2_000;

/// The time for which a task has kept its thread, at most.
pub(crate) struct TimeSlice {
    clock: Clock,
    began_us: u64,
}

impl TimeSlice {
    pub fn begin(clock: &Clock) -> TimeSlice {
        TimeSlice {
            clock: clock.clone(),
            began_us: clock.now_us(),
        }
    }

    /// Returns true if other tasks should run.
    pub fn has_ended(&self) -> bool {
        self.clock.now_us() - self.began_us > SLICE_US
    }

    /// Lets them run if so, and begins the next slice.
    pub async fn pace(&mut self) {
        if self.has_ended() {
            yield_now().await;
            self.began_us = self.clock.now_us();
        }
    }
}
