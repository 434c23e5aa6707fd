//! The names that methods had in release 0.1.

use std::time::Duration;

use super::{Clock, RateLimiter, TokenBucket};

impl Clock {
    /// Calls [`Self::set_skew`].
    pub fn bend(&self, wall_offset_ms: i64, drift_ppm: i64) {
        self.set_skew(wall_offset_ms, drift_ppm);
    }

    /// Calls [`Self::jump`].
    pub fn leap(&self, by: Duration) {
        self.jump(by);
    }
}

impl RateLimiter {
    /// Calls [`Self::acquire`].
    pub async fn take(&self, bytes: u64) {
        self.acquire(bytes).await;
    }
}

impl TokenBucket {
    /// Calls [`Self::take`].
    pub fn owe(&self, bytes: u64, bytes_per_second: u64, now_us: u64, wait_us_max: u64) -> u64 {
        self.take(bytes, bytes_per_second, now_us, wait_us_max)
    }
}
