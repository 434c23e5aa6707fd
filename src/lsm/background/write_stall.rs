//! Write stalls: writers are delayed before they have to be stopped.
//!
//! Writers must wait when memtables fill faster than they are flushed, or when level 0 grows faster
//! than it is compacted: memory is bounded, and so is the number of tables that a read searches.
//! Many short delays are better than one long stop. So writers are delayed some time before the
//! limit, the more the nearer it is, and compactions are then exempt from their rate limit.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use serde::Serialize;

use crate::{
    env::{Clock, TokenBucket, rare},
    lsm::{compaction::Targets, options::Options, version::SuperVersion},
};

/// The write rate at which delays begin, in bytes per second.
const BYTES_PER_SECOND_MAX: u64 = 64 << 20;

/// The write rate just before writers are stopped, in bytes per second.
const BYTES_PER_SECOND_MIN: u64 = 1 << 20;

/// The longest delay of one write, in microseconds.
const DELAY_US_MAX: u64 = 20_000;

/// The shortest delay, in microseconds: timers are not finer. Less is left for the next write.
const DELAY_US_MIN: u64 = 1000;

/// Delays begin when level 0 has this fraction of the tables at which flushes wait: one half.
const LEVEL0_FRACTION: u64 = 2;

/// Delays begin when compactions owe this many times the bytes of the base level.
const DEBT_DELAY_FACTOR: u64 = 32;

/// Delays are longest when compactions owe this many times the bytes of the base level.
const DEBT_STOP_FACTOR: u64 = 256;

/// The reason for a write stall.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StallReason {
    /// Too many memtables wait for their flush.
    Memtables,
    /// Level 0 has too many tables.
    Level0,
    /// Levels exceed their target size by far.
    TokenBucket,
    /// Background work failed and is being retried.
    Retry,
}

/// The number of write stalls by reason, and their duration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StallCounts {
    /// Stalls because memtables were not flushed as fast as they filled.
    pub memtables: u64,
    /// Stalls because level 0 had too many tables.
    pub level0: u64,
    /// Stalls because levels exceeded their target size by far.
    pub debt: u64,
    /// Stalls because background work failed and was being retried.
    pub retry: u64,
    /// The duration of all finished stalls together, in microseconds.
    pub us: u64,
}

/// Atomic counters behind [`StallCounts`].
#[derive(Debug, Default)]
pub(crate) struct StallCounters {
    reasons: [AtomicU64; 4],
    us: AtomicU64,
}

/// The pressure that one resource puts on writers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Pressure {
    /// The way from the first delay to the stop that is behind us, in thousandths.
    permille: u64,
    reason: StallReason,
}

/// The control that delays writers, and counts their delays and stops.
#[derive(Debug, Default)]
pub(crate) struct WriteStall {
    /// True while writers are to be delayed.
    is_on: AtomicBool,
    /// True while the active memtable is the last one for which there is room.
    is_last_memtable: AtomicBool,
    /// The bytes that had been written at the last call of [`Self::delay`].
    written_before: AtomicU64,
    /// The pressure from the tables, measured when they last changed.
    tables: Mutex<Option<Pressure>>,
    /// The delay that writers still owe.
    debt: TokenBucket,
    /// Writers that had to wait for a flush.
    pub(crate) stopped: StallCounters,
    /// Writers that were delayed before that.
    pub(crate) delayed: StallCounters,
}

impl StallCounters {
    /// Counts one stall.
    pub(crate) fn count(&self, reason: StallReason) {
        self.reasons[reason as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Adds the duration of a stall.
    pub(crate) fn add_us(&self, us: u64) {
        self.us.fetch_add(us, Ordering::Relaxed);
    }

    /// The duration of all finished stalls together, in microseconds.
    pub(crate) fn us(&self) -> u64 {
        self.us.load(Ordering::Relaxed)
    }

    /// The present counts.
    pub(crate) fn get(&self) -> StallCounts {
        let of = |reason: StallReason| self.reasons[reason as usize].load(Ordering::Relaxed);
        StallCounts {
            memtables: of(StallReason::Memtables),
            level0: of(StallReason::Level0),
            debt: of(StallReason::TokenBucket),
            retry: of(StallReason::Retry),
            us: self.us(),
        }
    }
}

impl StallCounts {
    /// The number of stalls for all reasons together.
    pub fn total(&self) -> u64 {
        self.memtables + self.level0 + self.debt + self.retry
    }
}

impl WriteStall {
    /// True while writers are to be delayed.
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Measures the pressure anew, after tables or frozen memtables have changed. With `has_room` one more may be frozen.
    pub(crate) fn update(&self, current: &SuperVersion, options: &Options, has_room: bool) {
        let tables = pressure_of_tables(current, options);
        *self.tables.lock() = tables;
        self.is_last_memtable.store(!has_room, Ordering::Relaxed);
        self.is_on
            .store(!has_room || tables.is_some(), Ordering::Relaxed);
    }

    /// Delays a writer as the pressure demands: mostly not at all. `written` counts the bytes that
    /// were written since the database was opened. A memtable is full at `memtable_bytes`.
    pub(crate) async fn delay(
        &self,
        written: u64,
        current: impl FnOnce() -> Arc<SuperVersion>,
        memtable_bytes: usize,
        clock: &Clock,
    ) {
        let bytes = written.saturating_sub(self.written_before.swap(written, Ordering::Relaxed));
        if !self.is_on() {
            return;
        }
        let memtable = match self.is_last_memtable.load(Ordering::Relaxed) {
            true => pressure_of_memtable(&current(), memtable_bytes),
            false => None,
        };
        let pressure = (*self.tables.lock()).max(memtable);
        let Some(Pressure { permille, reason }) = pressure else {
            return;
        };
        let now_us = clock.now_us();
        let rate = bytes_per_second(permille);
        let delay_us_max = rare::bound("the delay of a write", DELAY_US_MAX as usize, 500) as u64;
        let delay_us = self.debt.take(bytes, rate, now_us, delay_us_max);
        if delay_us >= DELAY_US_MIN {
            self.delayed.count(reason);
            clock.sleep(Duration::from_micros(delay_us)).await;
            self.delayed.add_us(clock.now_us() - now_us);
        }
    }
}

/// The pressure of the active memtable, which is the last for which there is room.
fn pressure_of_memtable(current: &SuperVersion, memtable_bytes: usize) -> Option<Pressure> {
    let bytes = 1 + current.active.bytes() as u64;
    Some(Pressure {
        permille: permille(bytes, 0, memtable_bytes as u64)?,
        reason: StallReason::Memtables,
    })
}

/// The pressure of level 0 or of the compaction debt, whichever is higher.
fn pressure_of_tables(current: &SuperVersion, options: &Options) -> Option<Pressure> {
    let tables = current.version.level(0).len() as u64;
    let stop = options.level0_stall() as u64;
    let level0 = permille(tables, stop / LEVEL0_FRACTION, stop);
    let shape = current.version.shape();
    let debt = Targets::of(&shape, options).debt(&shape);
    let base_bytes = options.level_base_bytes as u64;
    let (delay, stop) = (
        DEBT_DELAY_FACTOR * base_bytes,
        DEBT_STOP_FACTOR * base_bytes,
    );
    let pressure =
        |reason, permille: Option<u64>| permille.map(|permille| Pressure { permille, reason });
    pressure(StallReason::Level0, level0).max(pressure(
        StallReason::TokenBucket,
        permille(debt, delay, stop),
    ))
}

/// The position of a number between the start of delays and the stop, in thousandths; `None` if it
/// does not exceed the start.
fn permille(number: u64, delay: u64, stop: u64) -> Option<u64> {
    let way = stop.saturating_sub(delay).max(1);
    (number > delay).then(|| ((number - delay).saturating_mul(1000) / way).min(1000))
}

/// The write rate at a pressure. Equal steps of pressure divide the rate by equal factors.
fn bytes_per_second(permille: u64) -> u64 {
    const HALVINGS: u64 = (BYTES_PER_SECOND_MAX / BYTES_PER_SECOND_MIN).ilog2() as u64;
    let most = rare::bound(
        "the rate of delayed writes",
        BYTES_PER_SECOND_MAX as usize,
        BYTES_PER_SECOND_MIN as usize,
    );
    (BYTES_PER_SECOND_MAX >> (permille * HALVINGS / 1000)).min(most as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_become_slower_as_the_limit_approaches() {
        assert_eq!(permille(10, 10, 20), None);
        assert_eq!(permille(11, 10, 20), Some(100));
        assert_eq!(permille(99, 10, 20), Some(1000));
        assert_eq!(permille(1, 0, 0), Some(1000));
        assert_eq!(bytes_per_second(0), BYTES_PER_SECOND_MAX);
        assert_eq!(bytes_per_second(1000), BYTES_PER_SECOND_MIN);
        let rates: Vec<u64> = (0..=1000).map(bytes_per_second).collect();
        assert!(rates.is_sorted_by(|a, b| a >= b));
    }
}
