//! A sample of the accesses to each prefix.
//!
//! The first accesses of a minute are all counted. After that the distance between two samples grows with their number, and each
//! sample counts for the accesses that it stands for. So most accesses cost one increment, whatever the load.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use parking_lot::Mutex;

use super::prefix_of;
use crate::{
    Gateway,
    env::{Clock, rare},
    machine::{Op, Txn},
};

/// The length of a window, in microseconds. The present window and the one before are kept.
const WINDOW_US: u64 = 60_000_000;

/// The number of samples after which their distance doubles.
const SAMPLES_PER_DISTANCE: u64 = 512;

/// The number of prefixes in a window. A further one replaces the rarest.
const PREFIXES_MAX: usize = 128;

/// The kind of an access to a key or a range.
#[derive(Clone, Copy)]
pub(crate) enum KeyAccess {
    Read,
    Write,
}

/// The accesses to a prefix in the last one or two minutes.
#[derive(Clone, Debug, PartialEq)]
pub struct PrefixTraffic {
    /// The prefix.
    pub prefix: Bytes,
    /// The reads per second.
    pub reads: f64,
    /// The writes per second.
    pub writes: f64,
}

/// The sample of one node.
pub(crate) struct TrafficSample {
    clock: Clock,
    /// The number of accesses in the present window.
    accesses: AtomicU64,
    windows: Mutex<[TrafficWindow; 2]>,
}

#[derive(Default)]
struct TrafficWindow {
    began_us: u64,
    /// The estimated accesses to each prefix, by [`KeyAccess`].
    counts: BTreeMap<Bytes, [u64; 2]>,
}

impl TrafficSample {
    /// Creates an empty sample.
    pub fn new(clock: Clock) -> TrafficSample {
        let window = || TrafficWindow {
            began_us: clock.now_us(),
            ..TrafficWindow::default()
        };
        TrafficSample {
            accesses: AtomicU64::new(0),
            windows: Mutex::new([window(), window()]),
            clock,
        }
    }

    /// Counts an access to a key, or to a range that begins there.
    pub fn count(&self, key: &[u8], access: KeyAccess) {
        let number = self.accesses.fetch_add(1, Ordering::Relaxed);
        let distance = (number / SAMPLES_PER_DISTANCE + 1).next_power_of_two();
        // Scattered, since clients repeat short patterns of requests.
        let scattered = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        if scattered & (distance - 1) == 0 {
            let [_, present] = &mut *self.current_windows();
            present.add(prefix_of(key), access, distance);
        }
    }

    /// Counts the operations that a transaction executes if it succeeds.
    pub fn count_txn(&self, txn: &Txn) {
        for op in &txn.success {
            match op {
                Op::Txn(nested) => self.count_txn(nested),
                Op::Put { key, .. } | Op::PutLeased { key, .. } => {
                    self.count(key, KeyAccess::Write)
                }
                Op::Delete { keys, .. } => self.count(&keys.start, KeyAccess::Write),
                Op::Range(query) | Op::Select(query, _) => {
                    self.count(&query.keys.start, KeyAccess::Read);
                }
            }
        }
    }

    /// Returns the rates of all sampled prefixes, the busiest first.
    fn rates(&self) -> Vec<PrefixTraffic> {
        let windows = self.current_windows();
        let seconds = ((self.clock.now_us() - windows[0].began_us) as f64 / 1e6).max(1.0);
        let mut counts = windows[0].counts.clone();
        for (prefix, [reads, writes]) in &windows[1].counts {
            let count = counts.entry(prefix.clone()).or_default();
            *count = [count[0] + reads, count[1] + writes];
        }
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(_, [reads, writes])| Reverse(reads + writes));
        let rates = counts.into_iter().map(|(prefix, count)| PrefixTraffic {
            prefix,
            reads: count[KeyAccess::Read as usize] as f64 / seconds,
            writes: count[KeyAccess::Write as usize] as f64 / seconds,
        });
        rates.collect()
    }

    /// Returns the earlier window and the present one, which begins now if its time has passed.
    fn current_windows(&self) -> parking_lot::MutexGuard<'_, [TrafficWindow; 2]> {
        let mut windows = self.windows.lock();
        let now_us = self.clock.now_us();
        let age_us = now_us - windows[1].began_us;
        if age_us >= WINDOW_US {
            let empty = |began_us| TrafficWindow {
                began_us,
                ..TrafficWindow::default()
            };
            let ended = std::mem::replace(&mut windows[1], empty(now_us));
            let is_recent = age_us < 2 * WINDOW_US;
            windows[0] = if is_recent {
                ended
            } else {
                empty(now_us - WINDOW_US)
            };
            self.accesses.store(0, Ordering::Relaxed);
        }
        windows
    }
}

impl TrafficWindow {
    fn add(&mut self, prefix: &[u8], access: KeyAccess, accesses: u64) {
        if let Some(count) = self.counts.get_mut(prefix) {
            count[access as usize] += accesses;
            return;
        }
        let prefixes_max = rare::bound("prefixes in a window", PREFIXES_MAX, 1);
        if self.counts.len() >= prefixes_max {
            let rarest = (self.counts.iter()).min_by_key(|(_, [reads, writes])| reads + writes);
            let rarest = rarest.map(|(prefix, _)| prefix.clone()).unwrap_or_default();
            self.counts.remove(&rarest);
        }
        let count = self.counts.entry(Bytes::copy_from_slice(prefix));
        count.or_default()[access as usize] = accesses;
    }
}

#[doc(hidden)]
impl Gateway {
    /// Returns the prefixes for which this node has lately received requests, the busiest first.
    pub fn prefix_traffic(&self) -> Vec<PrefixTraffic> {
        self.traffic.rates()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_prefix_is_estimated_among_any_number_of_rare_ones() {
        let sample = TrafficSample::new(Clock::system());
        for number in 0..100_000 {
            sample.count(b"hot/1", KeyAccess::Write);
            sample.count(format!("{number}/1").as_bytes(), KeyAccess::Read);
        }
        let [_, present] = &*sample.current_windows();
        assert_eq!(present.counts.len(), PREFIXES_MAX);
        let [reads, writes] = present.counts[&b"hot/"[..]];
        assert!(reads == 0 && writes.abs_diff(100_000) < 15_000, "{writes}");
    }
}
