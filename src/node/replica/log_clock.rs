//! Log time: milliseconds since the cluster was founded, as the leader stamps them on commands.
//!
//! It drives everything in the state machine that depends on time. A wall clock that is wrong cannot
//! disturb it: only durations of monotonic clocks are added up. A leader continues from the last stamp that
//! it applied, and the time since then. So log time may lag behind real time by what a change of leaders takes, and
//! never runs ahead of it by more than the drift of the leaders' clocks.
//!
//! A node's clock is valid only if it was set by the last command in its log. The author of that command may have
//! lagged far behind, for example after a restart in an idle cluster. So a new leader with such a command still to
//! be applied continues from its stamp.

use crate::types::Term;

/// One node's estimate of log time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogClock {
    /// The log time at `since_us`.
    base_ms: u64,
    /// A moment of this node's monotonic clock, in microseconds.
    since_us: u64,
    /// The last term for which this node has set the clock as a leader.
    led: Term,
}

impl LogClock {
    /// Continues from `applied_ms`, the log time of the last applied entry.
    pub(crate) fn new(applied_ms: u64, now_us: u64) -> Self {
        LogClock {
            base_ms: applied_ms,
            since_us: now_us,
            led: 0,
        }
    }

    /// Returns the log time at `now_us`.
    pub(crate) fn now_ms(&self, now_us: u64) -> u64 {
        self.base_ms + now_us.saturating_sub(self.since_us) / 1_000
    }

    /// Returns the log time less the time of the node's clock, in microseconds. It wraps around.
    pub(crate) fn offset_us(&self) -> u64 {
        (self.base_ms.wrapping_mul(1_000)).wrapping_sub(self.since_us)
    }

    /// Takes over the log time of an applied entry. A leader ignores its own stamps, which are older than
    /// its clock by the time that the commit took.
    pub(crate) fn applied(&mut self, applied_ms: u64, now_us: u64, is_leader: bool) {
        if !is_leader || applied_ms > self.now_ms(now_us) {
            (self.base_ms, self.since_us) = (applied_ms, now_us);
        }
    }

    /// Prepares the clock for the leadership of `term`, once. `unapplied_ms` returns the stamp of the last command that
    /// is not applied.
    pub(super) fn lead(
        &mut self,
        term: Term,
        unapplied_ms: impl FnOnce() -> Option<u64>,
        now_us: u64,
    ) {
        if std::mem::replace(&mut self.led, term) != term
            && let Some(stamp_ms) = unapplied_ms()
        {
            (self.base_ms, self.since_us) = (stamp_ms, now_us);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_goes_by_the_leader_and_a_leader_by_its_own_clock() {
        let mut clock = LogClock::new(5_000, 1_000_000);
        assert_eq!(clock.now_ms(3_000_000), 7_000);
        clock.applied(6_000, 3_000_000, true);
        assert_eq!(clock.now_ms(3_000_000), 7_000, "its own stamp is old");
        clock.applied(6_000, 3_000_000, false);
        assert_eq!(clock.now_ms(3_500_000), 6_500);
        clock.applied(9_000, 3_500_000, true);
        assert_eq!(clock.now_ms(3_500_000), 9_000, "a predecessor's is newer");
    }

    #[test]
    fn a_new_leader_continues_from_a_stamp_that_it_has_not_applied() {
        let hour_us = 3_600_000_000;
        let mut clock = LogClock::new(5_000, 0);
        clock.lead(2, || None, hour_us);
        assert_eq!(clock.now_ms(hour_us), 3_605_000, "the idle hour counts");
        // Its successor had restarted, and knew nothing of that hour.
        clock.lead(4, || Some(5_010), hour_us);
        clock.applied(5_010, hour_us, true);
        assert_eq!(clock.now_ms(hour_us + 1_000_000), 6_010);
        clock.lead(4, || Some(5_010), hour_us + 1_000_000);
        assert_eq!(clock.now_ms(hour_us + 1_000_000), 6_010, "once in a term");
    }
}
