//! The rule by which a pod that is told to stop waits for its turn.
//!
//! A rollout stops the highest pod even if another one is down, and disruption budgets do not apply to it. So a node that
//! the majority depends on keeps serving during its grace period, until enough other voters are ready.

/// Checks in a row without any other ready voter after which the cluster counts as down. One check may fall into an election.
const DOWN_CHECKS: u32 = 2;

/// Checks in a row by which the turns of two waiting pods differ. The second one must see that the first one has gone.
const TURN_CHECKS: u32 = 3;

/// The importance of a voter to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reliance {
    /// The others have a majority without it, or never could have one.
    Spare,
    /// The majority ends with it.
    Needed,
    /// No other voter serves requests, so there is no majority to keep.
    Down,
}

impl Reliance {
    /// Judges one of `voters`, of which `ready` others serve linearizable reads.
    pub fn of(voters: usize, ready: usize) -> Reliance {
        match ready {
            _ if voters < 3 || ready > voters / 2 => Reliance::Spare,
            0 => Reliance::Down,
            _ => Reliance::Needed,
        }
    }
}

/// The results of the checks of a pod that is to stop.
#[derive(Debug)]
pub(super) struct Turn {
    ordinal: u32,
    /// The last result, and the number of checks in a row that had it.
    last: Option<(Reliance, u32)>,
}

impl Turn {
    /// Begins the wait of the pod with this ordinal.
    pub fn new(ordinal: u32) -> Turn {
        Turn {
            ordinal,
            last: None,
        }
    }

    /// Records the result of a check. Returns true if the pod may stop.
    pub fn has_come(&mut self, reliance: Reliance) -> bool {
        let has_waited = self.last.is_some();
        let same = self.last.filter(|(last, _)| *last == reliance);
        let checks = same.map_or(1, |(_, checks)| checks.saturating_add(1));
        self.last = Some((reliance, checks));
        match reliance {
            Reliance::Spare => !has_waited || checks / TURN_CHECKS > self.ordinal,
            Reliance::Needed => false,
            Reliance::Down => checks >= DOWN_CHECKS,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Reliance::*, *};

    /// Returns the number of checks after which the pod stops.
    fn stops_after(ordinal: u32, checks: &[Reliance]) -> Option<usize> {
        let mut turn = Turn::new(ordinal);
        checks
            .iter()
            .position(|check| turn.has_come(*check))
            .map(|at| at + 1)
    }

    #[test]
    fn a_voter_is_needed_if_the_ready_others_are_no_majority() {
        let all = |voters| Vec::from_iter((0..voters).map(|ready| Reliance::of(voters, ready)));
        assert_eq!(all(1), [Spare]);
        assert_eq!(all(2), [Spare, Spare]);
        assert_eq!(all(3), [Down, Needed, Spare]);
        assert_eq!(all(4), [Down, Needed, Needed, Spare]);
        assert_eq!(all(5), [Down, Needed, Needed, Spare, Spare]);
    }

    #[test]
    fn a_spare_pod_stops_at_once_and_a_needed_one_never() {
        assert_eq!(stops_after(2, &[Spare]), Some(1));
        assert_eq!(stops_after(0, &[Needed; 1_000]), None);
    }

    #[test]
    fn an_election_or_a_member_that_is_ready_for_a_moment_ends_no_wait() {
        assert_eq!(
            stops_after(0, &[Down, Needed, Spare, Spare, Needed, Down, Needed]),
            None
        );
        assert_eq!(stops_after(0, &[Needed, Down, Down]), Some(3));
    }

    #[test]
    fn pods_that_wait_together_stop_one_after_the_other() {
        let checks = [[Needed].as_slice(), &[Spare; 20]].concat();
        assert_eq!(
            [0, 1, 2].map(|ordinal| stops_after(ordinal, &checks)),
            [4, 7, 10].map(Some)
        );
    }
}
