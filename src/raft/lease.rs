//! Leader leases: reads without a heartbeat round, which rely on bounded clock drift (thesis §6.4.1). Off by
//! default.
//!
//! A follower that answers a heartbeat promises to vote for no other candidate for some time of its own clock
//! ([`RaftConfig::promise_us`](super::RaftConfig)). While a quorum is bound by such promises no other leader can be
//! elected, so nothing can be committed that this leader does not know of, and it may serve a read at once.
//! These rules each prevent a known cause of stale reads:
//!
//! * The leader's time starts *before* it sends the heartbeat, the follower's after its arrival. However long
//!   the message or its answer travels, the leader's time ends first. A lease that started with the arrival
//!   of the answer would outlive the promise by the travel time.
//! * The rates of clocks differ by no more than is configured, and the lease is shorter by that:
//!
//! ```text
//!   leader     │◀───── promise × (1 - drift) / (1 + drift) ─────▶│ ends
//!              ╲ heartbeat
//!   follower     ╲│◀──────────────── promise ────────────────────────▶│ may vote
//! ```
//!
//! * The promise outlives the follower's role, its leader and its term. It also outlives the process: a
//!   replica that has just started may have given a promise before, and counts as bound from its start.
//! * A leader that asks its successor to campaign gives up its lease, because votes for that successor are
//!   not withheld. That message may arrive at any later time, so the leader holds no lease again in this
//!   term, even if the transfer fails.
//! * The clock is read after the read began and after a heartbeat arrived, never before. So the process may
//!   be suspended at any point for any time: its answer was correct at the moment of that reading, which lies
//!   within the read.
//! * Promises are counted by the membership in force at the moment of the read.
//!
//! The assumption is that each clock keeps running at its rate while the process or its machine is suspended.
//! A clock that stops while the machine sleeps, or jumps back, violates it.

use std::collections::VecDeque;

/// Rounds that begin within so many microseconds share one send time, that of the first.
const GRAIN_US: u64 = 1_000;

/// The number of send times kept. An answer that arrives later than this covers, with the interval above,
/// finds its round forgotten and extends no lease.
pub const SEND_TIMES_MAX: usize = 256;

/// The longest promise that is counted, 12 days in microseconds, so that sums of times cannot overflow.
const PROMISE_US_MAX: u64 = 1 << 40;

/// The error of a time span between two clock readings in whole microseconds.
const READING_US: u64 = 2;

/// The send times of heartbeats, from which the ends of promises follow.
#[derive(Debug, Default)]
pub(super) struct Lease {
    /// Rounds and their start times, ascending. A missing round began after the one before it.
    sent: VecDeque<(u64, u64)>,
    /// A successor was asked to campaign, so no promise counts any more in this term.
    released: bool,
}

impl Lease {
    /// Records the start of a heartbeat round, before any of its messages is sent. At most `times_max` times are kept.
    pub fn begin(&mut self, round: u64, now_us: u64, times_max: usize) {
        let is_due = |(_, last_us): &(u64, u64)| now_us >= last_us + GRAIN_US;
        if !self.sent.back().is_none_or(is_due) {
            return;
        }
        if self.sent.len() >= times_max {
            self.sent.pop_front();
        }
        self.sent.push_back((round, now_us));
    }

    /// Returns the time on this leader's clock until which a peer is certainly bound that answered `round`
    /// with a promise of `promise_us`, if no clock's rate is off by more than `drift_ppm` millionths. `None`
    /// if the round is forgotten.
    pub fn promise_end_us(&self, round: u64, promise_us: u64, drift_ppm: u32) -> Option<u64> {
        let later = self.sent.partition_point(|(begun, _)| *begun <= round);
        let (_, sent_us) = self.sent.get(later.checked_sub(1)?)?;
        Some(sent_us + certain(promise_us, drift_ppm))
    }

    /// Returns the start time of `round`; `None` if it is forgotten, or shares the time of another round.
    pub fn sent_us(&self, round: u64) -> Option<u64> {
        let at = self.sent.binary_search_by_key(&round, |(begun, _)| *begun);
        at.ok().map(|at| self.sent[at].1)
    }

    /// Gives up the lease for the rest of the term.
    pub fn release(&mut self) {
        self.released = true;
    }

    /// Returns whether the lease was given up.
    pub fn is_released(&self) -> bool {
        self.released
    }
}

/// Returns the time on one clock that certainly passes within `promise_us` on another, if neither rate is off
/// by more than `drift_ppm` millionths.
fn certain(promise_us: u64, drift_ppm: u32) -> u64 {
    const MILLION: u64 = 1_000_000;
    let drift = u64::from(drift_ppm).min(MILLION);
    let least = promise_us.min(PROMISE_US_MAX) * (MILLION - drift) / (MILLION + drift);
    least.saturating_sub(READING_US)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_lease_starts_at_the_beginning_of_its_round_or_earlier() {
        let mut lease = Lease::default();
        lease.begin(1, 5_000, SEND_TIMES_MAX);
        lease.begin(2, 5_000 + GRAIN_US - 1, SEND_TIMES_MAX);
        lease.begin(3, 5_000 + GRAIN_US, SEND_TIMES_MAX);
        assert_eq!(
            [1, 2, 3].map(|round| lease.sent_us(round)),
            [Some(5_000), None, Some(5_000 + GRAIN_US)]
        );
        let end = |round| lease.promise_end_us(round, 100, 0);
        assert_eq!(end(0), None);
        assert_eq!(end(1), Some(5_098));
        assert_eq!(end(2), Some(5_098), "it shares the time of the first");
        assert_eq!(end(3), Some(6_098));
        assert_eq!(end(9), Some(6_098));
    }

    #[test]
    fn the_number_of_send_times_is_bounded_and_forgotten_rounds_extend_no_lease() {
        let mut lease = Lease::default();
        for round in 1..=10 * SEND_TIMES_MAX as u64 {
            lease.begin(round, round * GRAIN_US, SEND_TIMES_MAX);
        }
        assert_eq!(lease.sent.len(), SEND_TIMES_MAX);
        assert_eq!(
            lease.promise_end_us(9 * SEND_TIMES_MAX as u64, 100, 0),
            None
        );
        let last = 10 * SEND_TIMES_MAX as u64;
        let end = last * GRAIN_US + 98;
        assert_eq!(lease.promise_end_us(last, 100, 0), Some(end));
    }

    proptest! {
        /// Takes two clocks whose rates are off by less than the bound, with any start times, read in whole
        /// microseconds. The leader's lease must end before the follower's promise.
        #[test]
        fn a_lease_ends_before_the_promise_behind_it(
            promise_us in 0..1_000_000_000u64,
            drift in 0..500_000u32,
            (leader, follower) in (-1.0..=1.0f64, -1.0..=1.0f64),
            (begin, way) in (0..1_000_000u64, 0..1_000u64),
            share in 0.0..=1.0f64,
        ) {
            let pace = |of: f64| 1.0 + of * f64::from(drift) / 1e6;
            let read = |at: f64, pace: f64| (at * pace) as u64;
            let (leader, follower) = (pace(leader), pace(follower));
            let sent = begin as f64;
            let received = sent + way as f64;
            // Any moment at which the follower still keeps its promise, and the last one.
            let bound_for = promise_us as f64 / follower;
            for at in [received + share * bound_for, received + bound_for] {
                let holds = read(at, leader) < read(sent, leader) + certain(promise_us, drift);
                let keeps = read(at, follower) < read(received, follower) + promise_us;
                prop_assert!(!holds || keeps, "a read at {at} by a lease from {sent}");
            }
        }

        #[test]
        fn large_durations_do_not_overflow(promise_us: u64, drift: u32) {
            prop_assert!(certain(promise_us, drift) <= PROMISE_US_MAX);
        }
    }
}
