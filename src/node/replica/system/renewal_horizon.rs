//! The time through which leases may end.
//!
//! A keep-alive waits until the leader has applied its log, as a read does, and a large deletion takes seconds to apply. A lease must
//! not end for that reason. So a deadline counts only once the entries that were committed by then are applied, and the keep-alives
//! that have waited for them have had their time.

use crate::env::rare;
use crate::types::Index;

/// The most time that keep-alives get after such a wait, in microseconds. After a shorter wait they get as long as that took.
const GRACE_US_MAX: u64 = 1_000_000;

/// The time through which keep-alives could be answered. Times are in microseconds.
#[derive(Debug, Default)]
pub(super) struct RenewalHorizon {
    through_us: u64,
    next: Option<NextHorizon>,
}

/// A time that does not count yet.
#[derive(Debug)]
struct NextHorizon {
    at_us: u64,
    /// The commit index at that time.
    commit: Index,
    /// The time from which on it counts; `None` until that index is applied.
    due_us: Option<u64>,
}

impl RenewalHorizon {
    /// Returns the horizon. It is the present if nothing waits to be applied.
    pub fn advance(&mut self, commit: Index, applied: Index, now_us: u64) -> u64 {
        let next = self.next.get_or_insert(NextHorizon {
            at_us: now_us,
            commit,
            due_us: None,
        });
        if applied >= next.commit {
            let grace_us_max =
                rare::bound("the grace of keep-alives", GRACE_US_MAX as usize, 100_000) as u64;
            let grace_us = (now_us - next.at_us).min(grace_us_max);
            if now_us >= *next.due_us.get_or_insert(now_us + grace_us) {
                self.through_us = next.at_us;
                self.next = None;
            }
        }
        self.through_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_US: u64 = 1_000_000;

    #[test]
    fn it_stands_while_an_entry_is_applied_and_for_a_second_after_that() {
        let mut horizon = RenewalHorizon::default();
        let mut at = |commit, applied, now_s| {
            horizon.advance(commit, applied, now_s * SECOND_US) / SECOND_US
        };
        assert_eq!(at(5, 5, 1), 1);
        assert_eq!(at(6, 5, 2), 1);
        assert_eq!(at(9, 5, 10), 1);
        assert_eq!(at(9, 9, 11), 1);
        assert_eq!(at(9, 9, 12), 2);
        assert_eq!(at(9, 9, 13), 13);
    }

    #[test]
    fn it_follows_a_leader_that_is_always_behind() {
        let mut horizon = RenewalHorizon::default();
        for tick in 5..100 {
            let through_us = horizon.advance(tick + 1, tick, tick * 25_000);
            assert!(tick < 10 || through_us >= (tick - 5) * 25_000, "{tick}");
        }
    }
}
