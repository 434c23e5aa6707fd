//! The voters of the system group. Its other full members are standbys (`raft/standby`).
//!
//! A new member votes at first, and the surplus voter that is needed least becomes a standby. A standby takes the place of a voter
//! that is down, leaves, lacks space, or shares its zone needlessly: it votes before the other one stops, and the
//! removal of a voter waits for that.

use std::collections::BTreeSet;

use crate::{
    machine::{MemberHealth, ShardPlacement},
    raft::Membership,
    types::NodeId,
};

/// The least number of voters that survive a failure.
const VOTERS_MIN: usize = 3;

/// A change of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VoterChange {
    /// This standby is to vote.
    Call(NodeId),
    /// This voter is to be a standby.
    Dismiss(NodeId),
}

/// The knowledge of the leader.
pub(super) struct VoterChoice<'a> {
    pub membership: &'a Membership,
    pub placement: &'a ShardPlacement,
    pub health: &'a MemberHealth,
    /// The members that have answered this leader just now, and the leader itself.
    pub answering: BTreeSet<NodeId>,
    /// The members that must vote: the leader, and one that is to lead.
    pub needed: BTreeSet<NodeId>,
}

impl VoterChoice<'_> {
    /// Returns the next change; `None` if none is due.
    pub fn next_change(&self) -> Option<VoterChange> {
        let voters = &self.membership.voters;
        // A leader that leaves cannot become a standby, so its substitute votes beside it.
        let substitutes = self.needed.intersection(self.placement.leaving()).count();
        let wanted = wanted_voters(self.placement).saturating_add(substitutes);
        let silence = |id: NodeId| !self.answering.contains(&id);
        let dispensable = voters.difference(&self.needed).copied();
        let worst = dispensable.max_by_key(|id| (silence(*id), self.cost(*id, voters)));
        if voters.len() > wanted {
            return worst.map(VoterChange::Dismiss);
        }
        let standbys = &self.membership.standbys() & &self.answering;
        if let Some(needed) = standbys.intersection(&self.needed).next() {
            return Some(VoterChange::Call(*needed));
        }
        let replaced = worst.filter(|_| voters.len() == wanted);
        let others = voters - &BTreeSet::from_iter(replaced);
        let best = standbys
            .into_iter()
            .min_by_key(|id| self.cost(*id, &others))?;
        let is_better = |old| self.cost(best, &others) < self.cost(old, &others);
        (voters.len() < wanted || replaced.is_some_and(is_better))
            .then_some(VoterChange::Call(best))
    }

    /// Returns the reasons against a member as a voter beside others, the gravest first.
    fn cost(&self, id: NodeId, others: &BTreeSet<NodeId>) -> (bool, bool, bool, usize) {
        let is_down = !self.health.active.contains(&id);
        let leaves = self.placement.leaving().contains(&id);
        let is_full = self.health.full.contains(&id);
        (
            is_down,
            leaves,
            is_full,
            self.placement.neighbours(others, id),
        )
    }
}

/// Returns true if a standby has to vote before the leaving members are removed. Standbys that are not `active` are awaited only
/// if the remaining voters would survive no failure.
pub(super) fn awaits_standby(
    membership: &Membership,
    placement: &ShardPlacement,
    active: &BTreeSet<NodeId>,
) -> bool {
    let leaving = placement.leaving();
    let standbys = &membership.standbys() - leaving;
    if standbys.is_empty() || membership.voters.is_disjoint(leaving) {
        return false;
    }
    let remaining = membership.voters.difference(leaving).count();
    remaining < VOTERS_MIN || remaining < wanted_voters(placement) && !standbys.is_disjoint(active)
}

fn wanted_voters(placement: &ShardPlacement) -> usize {
    placement.system_voters().map_or(usize::MAX, usize::from)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::btree_set, prelude::*};

    use super::*;
    use crate::raft::Aim;

    proptest! {
        #[test]
        fn the_changes_end_with_five_voters_that_are_up(down in btree_set(2..=9_u64, 0..3), count in 5..=9_u64) {
            let all = || (1..=9).map(NodeId);
            let placement = ShardPlacement::founding(2, 1, Membership::of_voters(all())).with_defaults();
            let mut membership = Membership::of_voters((1..=count).map(NodeId));
            membership.learners = (count + 1..=9).map(|id| (NodeId(id), Aim::STANDBY)).collect();
            let up = BTreeSet::from_iter(all().filter(|id| !down.contains(&id.0)));
            let health = MemberHealth { active: up.clone(), ..MemberHealth::default() };
            for step in 0.. {
                prop_assert!(step < 10 && membership.has_quorum(|id| up.contains(&id)));
                let choice = VoterChoice {
                    membership: &membership,
                    placement: &placement,
                    health: &health,
                    answering: up.clone(),
                    needed: [NodeId(1)].into(),
                };
                match choice.next_change() {
                    Some(VoterChange::Call(id)) => {
                        membership.learners.remove(&id);
                        membership.voters.insert(id);
                    }
                    Some(VoterChange::Dismiss(id)) => {
                        membership.voters.remove(&id);
                        membership.learners.insert(id, Aim::STANDBY);
                    }
                    None => break,
                }
            }
            prop_assert_eq!(membership.voters.len(), 5);
            prop_assert!(membership.voters.is_subset(&up) && membership.voters.contains(&NodeId(1)));
        }
    }
}
