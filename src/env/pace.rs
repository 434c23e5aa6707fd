//! Work of a request that is done in steps, between which other tasks run.

use std::time::Duration;

use crate::task::{Instant, now, yield_now};

/// The time for which a request keeps its thread, apart from its last step.
const SLICE: Duration = Duration::from_micros(500);

/// The meter of one request's work.
#[derive(Default)]
pub struct Pace {
    /// The beginning of the present slice; `None` before the first step.
    began: Option<Instant>,
}

impl Pace {
    /// Returns true if the steps so far have used up a slice.
    pub fn is_due(&mut self) -> bool {
        let now = now();
        now - *self.began.get_or_insert(now) >= SLICE
    }

    /// Begins a step. Other tasks run first if the steps before it have used up a slice.
    pub async fn step(&mut self) {
        if self.is_due() {
            yield_now().await;
            self.began = Some(now());
        }
    }
}
