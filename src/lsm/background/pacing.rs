//! The pace of flushes and compactions, which follows that of the writers.
//!
//! A compaction at full speed fills the disk's queue, and the syncs of a log on the same disk wait behind it. So beside
//! writers, compactions do only as much as is needed to keep up with them. Without writers they run at full speed
//! (Balmau et al., "SILK: Preventing Latency Spikes in Log-Structured Merge Key-Value Stores", 2019).
//! The same holds for flushes, which all replicas begin at the same entry.

use std::time::Duration;

use parking_lot::Mutex;

use crate::env::{Clock, TokenBucket, rare};

/// The time over which the rate of the writers is measured, in microseconds. It is also the longest wait.
const WINDOW_US: u64 = 100_000;

/// Compactions may process this multiple of what writers write. It is above the usual write amplification.
pub(super) const COMPACTION_FACTOR: u64 = 32;

/// The same for flushes.
pub(super) const FLUSH_FACTOR: u64 = 4;

/// Slower writers count as having this rate, in bytes per second.
const WRITE_RATE_MIN: usize = 2 << 20;

/// The pace of all work of one kind together.
pub(crate) struct WorkPace {
    /// Its multiple of the writers' rate.
    factor: u64,
    window: Mutex<WriteWindow>,
    bucket: TokenBucket,
}

/// The present measurement of the writers' rate.
#[derive(Default)]
struct WriteWindow {
    began_us: u64,
    /// The bytes that had been written at its beginning.
    written: u64,
    /// The rate of the work that follows from the measurement before; 0 is unlimited.
    bytes_per_second: u64,
}

impl WorkPace {
    /// Creates a pace at this multiple of the writers' rate.
    pub(super) fn new(factor: u64) -> Self {
        WorkPace {
            factor,
            window: Mutex::default(),
            bucket: TokenBucket::default(),
        }
    }

    /// Waits until the work may continue after `bytes` of it. `written` counts the bytes of all writers since the
    /// database was opened.
    pub(super) async fn keep(&self, bytes: u64, written: u64, clock: &Clock) {
        let wait_us = self.wait_us(bytes, written, clock.now_us());
        if wait_us > 0 {
            clock.sleep(Duration::from_micros(wait_us)).await;
        }
    }

    fn wait_us(&self, bytes: u64, written: u64, now_us: u64) -> u64 {
        let mut window = self.window.lock();
        let elapsed_us = now_us.saturating_sub(window.began_us);
        if elapsed_us >= WINDOW_US {
            let least = rare::bound(
                "the pace of compactions",
                WRITE_RATE_MIN * self.factor as usize,
                16 << 10,
            );
            let bytes_per_second = match written.saturating_sub(window.written) {
                0 => 0,
                new => (new.saturating_mul(self.factor * 1_000_000) / elapsed_us).max(least as u64),
            };
            *window = WriteWindow {
                began_us: now_us,
                written,
                bytes_per_second,
            };
        }
        (self.bucket).take(bytes, window.bytes_per_second, now_us, WINDOW_US)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the rate of a compaction that could do 4 GB a second, beside writers of this rate.
    fn rate_beside(written_per_second: u64) -> f64 {
        const SECONDS: u64 = 20;
        let (pace, mut now_us, mut done) = (WorkPace::new(COMPACTION_FACTOR), 0, 0);
        while now_us < SECONDS * 1_000_000 {
            now_us += 16 + pace.wait_us(64_000, written_per_second * now_us / 1_000_000, now_us);
            done += 64_000;
        }
        (done / SECONDS) as f64
    }

    #[test]
    fn compactions_keep_up_with_writers_and_use_an_idle_disk_fully() {
        let cases = [(0, 4e9), (1_000, f64::from(64 << 20)), (10_000_000, 320e6)];
        for (written, expected) in cases {
            let share = rate_beside(written) / expected;
            // The first window is unlimited.
            assert!((0.99..1.35).contains(&share), "{written}: {share}");
        }
    }
}
