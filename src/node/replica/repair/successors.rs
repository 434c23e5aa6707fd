//! The order in which a leader with a damaged state asks the other voters to succeed it.
//!
//! A voter that takes over and passes the leadership back is probably damaged too. It is asked again only after a pause that doubles,
//! because each election adds an entry to a log that no damaged replica can truncate. The other voters are asked without a pause.

use std::collections::BTreeMap;

use crate::{
    node::replica::backoff::Backoff,
    types::{NodeId, Term},
};

/// The voters that were asked.
#[derive(Debug, Default)]
pub(super) struct Successors {
    /// The last one.
    last: Option<NodeId>,
    /// The term in which it was asked, until a later one has begun. It may lead that for less than a tick.
    asked_in: Option<Term>,
    /// Those that have taken over.
    former: BTreeMap<NodeId, FormerSuccessor>,
}

/// A voter that has taken over.
#[derive(Debug, Default)]
struct FormerSuccessor {
    /// The growth of its pause.
    backoff: Backoff,
    /// The number of ticks until it may be asked again.
    pause_ticks: u32,
}

impl Successors {
    /// Returns true if no voter was asked yet.
    pub fn is_empty(&self) -> bool {
        self.last.is_none()
    }

    /// Returns the one of `voters` whose turn it is. `None` before the first one was asked, or while all have a pause.
    pub fn next(&self, voters: impl Iterator<Item = NodeId>) -> Option<NodeId> {
        let last = self.last?;
        let is_due = |id: &NodeId| self.former.get(id).is_none_or(|it| it.pause_ticks == 0);
        voters.filter(is_due).min_by_key(|id| (*id <= last, *id))
    }

    /// Records that a transfer to `voter` has begun in this term.
    pub fn asked(&mut self, voter: NodeId, term: Term) {
        self.last = Some(voter);
        self.asked_in = Some(term);
    }

    /// Counts a tick in this term.
    pub fn tick(&mut self, term: Term, election_ticks: u32) {
        for former in self.former.values_mut() {
            former.pause_ticks = former.pause_ticks.saturating_sub(1);
        }
        if self.asked_in.take_if(|asked_in| *asked_in < term).is_some()
            && let Some(successor) = self.last
        {
            let former = self.former.entry(successor).or_default();
            former.pause_ticks = former.backoff.ticks(election_ticks);
            former.backoff.grow();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_that_passes_leadership_back_waits_longer_each_time_and_delays_no_other() {
        let mut successors = Successors::default();
        let next = |successors: &Successors, voters: &[u64]| {
            successors.next(voters.iter().copied().map(NodeId))
        };
        for (term, pause_ticks) in [(1, 10), (3, 20), (5, 40)] {
            successors.asked(NodeId(2), term);
            for _ in 0..pause_ticks {
                successors.tick(term + 2, 10);
                assert_eq!(next(&successors, &[2]), None);
                assert_eq!(next(&successors, &[2, 3]), Some(NodeId(3)));
            }
            successors.tick(term + 2, 10);
            assert_eq!(next(&successors, &[2]), Some(NodeId(2)));
        }
    }
}
