//! The pace of background work that reads a whole state.

use std::{sync::Arc, time::Duration};

use crate::env::rare;
use crate::env::{Clock, RateLimiter, task::yield_now};

/// After each piece the work pauses for a multiple of the time that this took, including the time that other tasks waited
/// meanwhile. It competes with client requests for threads, so it slows down under load.
const REST_SHARE: u32 = 3;

/// Shorter pauses are skipped.
const REST_MIN: Duration = Duration::from_millis(1);

/// The longest pause. A busy node still reads a few megabytes per second.
const REST_MAX: Duration = Duration::from_millis(20);

/// The duration of a piece after which even urgent work yields.
const SLOW_PIECE: Duration = Duration::from_millis(1);

/// The limits of one kind of such work. Clones share the rate.
#[derive(Clone)]
pub(crate) struct ScanPace {
    pub clock: Clock,
    rate: Arc<RateLimiter>,
}

impl ScanPace {
    /// Creates a pace of at most so many bytes per second; 0 is unlimited.
    pub fn new(clock: &Clock, bytes_per_second: u64) -> Self {
        ScanPace {
            clock: clock.clone(),
            rate: RateLimiter::new(clock.clone(), bytes_per_second).into(),
        }
    }

    /// Waits until the load and the rate allow the next piece, after one of `bytes` that began at `began_us`.
    pub async fn rest(&self, began_us: u64, bytes: usize) {
        yield_now().await;
        let took = Duration::from_micros(self.clock.now_us() - began_us);
        let rest_max = rare::interval(
            "the pause of background reads",
            REST_MAX,
            Duration::from_millis(1),
        );
        let rest = (took * REST_SHARE).min(rest_max);
        if rest >= REST_MIN {
            self.clock.sleep(rest).await;
        }
        self.rate.acquire(bytes as u64).await;
    }

    /// Does the same without a pause for the load. It yields only after a slow piece, so the caller must bound the pieces in a row.
    pub async fn hurry(&self, began_us: u64, bytes: usize) {
        if Duration::from_micros(self.clock.now_us() - began_us) >= SLOW_PIECE {
            yield_now().await;
        }
        self.rate.acquire(bytes as u64).await;
    }
}
