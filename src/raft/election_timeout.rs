//! The election timeout, which grows if elections take longer, and shrinks again.
//!
//! An election waits for disks: first the candidate writes its vote, then the voters write theirs, perhaps
//! after another batch. If the timeout is shorter than that, every election ends before its result, and terms
//! rise without a leader. Two observations extend it:
//!
//! * The last two writes of this replica's own log. The disks of a cluster are usually alike, and often slow at
//!   the same time. A single write that stalls says nothing about the next one.
//! * A failed election, which doubles it. The disks of the others may be slower than this one, or two
//!   candidates may have divided the votes.
//!
//! It halves again with every timeout that passes under a leader. It is never below the configured value, on
//! which the promises of `lease.rs` depend: they end before it, whatever happens here.

/// The number of writes that a timeout covers: a batch in progress and the vote at a voter, and as much again
/// for the difference between disks.
const WRITES: u32 = 3;

/// The largest extension, as a multiple of the configured timeout. It bounds how long a healed cluster waits.
const EXTENSION_MAX: u32 = 16;

/// Random timeouts are drawn in these parts of a tick, so that an extended one can end at every tick of its range. With whole
/// ticks, two candidates would collide as often after every doubling as before it.
pub(super) const TICK_PARTS: u64 = EXTENSION_MAX as u64;

/// The shortest election timeout at present.
#[derive(Debug)]
pub(super) struct ElectionTimeout {
    /// The configured timeout in ticks.
    configured: u32,
    /// The timeout in ticks, extended or not.
    ticks: u32,
    /// The ticks under a leader since the last change.
    calm_ticks: u32,
    /// The ticks that the last batch of the log took to become durable.
    last_write: u32,
}

impl ElectionTimeout {
    /// Creates a timeout of the configured length.
    pub fn new(configured: u32) -> Self {
        ElectionTimeout {
            configured,
            ticks: configured,
            calm_ticks: 0,
            last_write: 0,
        }
    }

    /// Returns the shortest election timeout in ticks.
    pub fn ticks(&self) -> u32 {
        self.ticks
    }

    /// Returns true if the timeout is longer than the configured one.
    pub fn is_extended(&self) -> bool {
        self.ticks > self.configured
    }

    /// Extends a time, which was drawn for the configured timeout, in proportion.
    pub fn extend(&self, drawn: u64) -> u64 {
        drawn.saturating_mul(self.ticks.into()) / u64::from(self.configured)
    }

    /// Records that an election had no result in time.
    pub fn election_failed(&mut self) {
        self.raise(self.ticks.saturating_mul(2));
    }

    /// Records that a batch of the log took so many ticks to become durable.
    pub fn log_written(&mut self, ticks: u32) {
        let before = std::mem::replace(&mut self.last_write, ticks);
        self.raise(ticks.min(before).saturating_mul(WRITES));
    }

    /// Counts a tick under a leader.
    pub fn tick(&mut self) {
        self.calm_ticks += 1;
        if self.calm_ticks >= self.ticks {
            self.calm_ticks = 0;
            self.ticks = (self.ticks / 2).max(self.configured);
        }
    }

    fn raise(&mut self, ticks: u32) {
        let ticks = ticks.min(self.configured.saturating_mul(EXTENSION_MAX));
        if ticks > self.ticks {
            self.ticks = ticks;
            self.calm_ticks = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_grows_with_failures_and_writes_and_shrinks_under_a_leader() {
        let mut timeout = ElectionTimeout::new(6);
        timeout.log_written(2);
        timeout.log_written(60);
        assert_eq!(timeout.ticks(), 6, "a single write has stalled");
        timeout.log_written(5);
        assert_eq!((timeout.ticks(), timeout.extend(9)), (15, 22));
        timeout.log_written(1);
        timeout.election_failed();
        assert_eq!(timeout.ticks(), 30);
        (0..30).for_each(|_| timeout.tick());
        assert_eq!(timeout.ticks(), 15);
        (0..100).for_each(|_| timeout.tick());
        assert_eq!(timeout.ticks(), 6, "never below the configured one");
    }

    #[test]
    fn its_growth_is_bounded() {
        let mut timeout = ElectionTimeout::new(6);
        (0..100).for_each(|_| timeout.election_failed());
        (0..2).for_each(|_| timeout.log_written(u32::MAX));
        assert_eq!(timeout.ticks(), 6 * EXTENSION_MAX);
    }

    #[test]
    fn an_extended_timeout_can_end_at_every_tick_of_its_range() {
        let mut timeout = ElectionTimeout::new(6);
        for shortest in [12, 24, 48, 96] {
            timeout.election_failed();
            let drawn = 6 * TICK_PARTS..12 * TICK_PARTS;
            let mut ends: Vec<_> = drawn.map(|at| timeout.extend(at) / TICK_PARTS).collect();
            ends.dedup();
            assert_eq!(ends, Vec::from_iter(shortest..2 * shortest));
        }
    }
}
