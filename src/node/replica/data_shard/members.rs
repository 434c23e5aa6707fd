//! The members of a data shard follow its place. A new node votes before an old one leaves.

use std::collections::BTreeSet;

use crate::{
    raft::{Aim, Membership, MembershipChange},
    types::NodeId,
};

/// Returns the next change that brings a membership closer to the `wanted` voters. `is_up` tells whom the leader hears from.
pub(super) fn next_change(
    present: &Membership,
    wanted: &BTreeSet<NodeId>,
    is_up: impl Fn(NodeId) -> bool,
) -> Option<MembershipChange> {
    if let Some(id) = present.learners.keys().find(|id| !wanted.contains(id)) {
        return Some(MembershipChange::Remove(*id));
    }
    let unwanted = present.voters.difference(wanted).copied();
    let unwanted = unwanted.min_by_key(|id| is_up(*id));
    if let Some(new) = wanted.difference(&present.voters).next() {
        let aim = unwanted.map_or(Aim::Vote, Aim::Replace);
        let is_due = match present.learners.get(new) {
            Some(Aim::Replace(old)) => wanted.contains(old),
            known => known != Some(&aim),
        };
        let mut others = present.learners.keys().filter(|id| *id != new);
        return match others.next() {
            Some(other) => Some(MembershipChange::Remove(*other)),
            None => is_due.then_some(MembershipChange::AddLearner(*new, aim)),
        };
    }
    unwanted.map(MembershipChange::Remove)
}

#[cfg(test)]
mod tests {
    use MembershipChange::{AddLearner, Remove};

    use super::*;

    /// Returns the next change while node 9 is down.
    fn next(voters: &[u64], learners: &[(u64, Aim)], wanted: &[u64]) -> Option<MembershipChange> {
        let learners = learners.iter().map(|(id, aim)| (NodeId(*id), *aim));
        let present = Membership {
            learners: learners.collect(),
            ..Membership::of_voters(voters.iter().copied().map(NodeId))
        };
        let wanted = wanted.iter().copied().map(NodeId).collect();
        next_change(&present, &wanted, |id| id != NodeId(9))
    }

    #[test]
    fn a_new_node_votes_before_an_old_one_leaves() {
        let (new, replaces) = (NodeId(4), Aim::Replace(NodeId(1)));
        assert_eq!(next(&[1], &[], &[1, 4]), Some(AddLearner(new, Aim::Vote)));
        assert_eq!(next(&[1, 2], &[], &[2, 4]), Some(AddLearner(new, replaces)));
        assert_eq!(next(&[1, 2], &[(4, replaces)], &[2, 4]), None);
        assert_eq!(next(&[1, 2], &[(4, replaces)], &[1, 2]), Some(Remove(new)));
        assert_eq!(next(&[2, 4], &[], &[2, 4]), None);
    }

    #[test]
    fn a_voter_that_is_down_leaves_first() {
        assert_eq!(next(&[1, 2, 3, 9], &[], &[2, 3]), Some(Remove(NodeId(9))));
    }
}
