//! The members of a data shard follow those of the system group.
//!
//! A member joins the system group first, and votes in the shards first. It leaves the shards first, because a node that has left
//! the system group stops (`system/departures`).

use std::collections::BTreeSet;

use crate::{
    raft::{Aim, Membership, MembershipChange},
    types::NodeId,
};

/// Returns the next change that brings a shard's membership closer to that of the system group, without the `leaving` members.
pub(super) fn next_change(
    present: &Membership,
    system: &Membership,
    leaving: &BTreeSet<NodeId>,
) -> Option<MembershipChange> {
    let stays = |id: &NodeId| !leaving.contains(id);
    let is_replaced = |id: NodeId| {
        let mut learners = system.learners.iter().filter(|(new, _)| stays(new));
        learners.any(|(new, aim)| *aim == Aim::Replace(id) && present.voters.contains(new))
    };
    let voters = system.voters.iter().map(|id| (*id, Aim::Vote));
    let learners = system.learners.iter().map(|(id, aim)| match aim {
        Aim::Replace(old) if !present.voters.contains(old) => (*id, Aim::Vote),
        aim => (*id, *aim),
    });
    let wanted = voters.chain(learners);
    let wanted = wanted.filter(|(id, _)| stays(id) && !is_replaced(*id));
    let is_unwanted = |id: &&NodeId| wanted.clone().all(|(wanted, _)| wanted != **id);

    if let Some(id) = present.learners.keys().find(is_unwanted) {
        return Some(MembershipChange::Remove(*id));
    }
    let mut non_voters = wanted
        .clone()
        .filter(|(id, _)| !present.voters.contains(id));
    if let Some((id, aim)) =
        (non_voters.clone()).find(|(id, aim)| present.learners.get(id) != Some(aim))
    {
        return Some(MembershipChange::AddLearner(id, aim));
    }
    // The leader of the system group has counted on all of its voters when it agreed to a removal.
    if non_voters.any(|(id, _)| system.voters.contains(&id)) {
        return None;
    }
    let unwanted = present.voters.iter().find(is_unwanted);
    unwanted.map(|id| MembershipChange::Remove(*id))
}

#[cfg(test)]
mod tests {
    use MembershipChange::{AddLearner, Remove};

    use super::*;

    fn of(voters: &[u64], learners: &[(u64, Aim)]) -> Membership {
        Membership {
            learners: learners
                .iter()
                .map(|(id, aim)| (NodeId(*id), *aim))
                .collect(),
            ..Membership::of_voters(voters.iter().copied().map(NodeId))
        }
    }

    fn next(
        present: &Membership,
        system: &Membership,
        leaving: &[u64],
    ) -> Option<MembershipChange> {
        next_change(
            present,
            system,
            &leaving.iter().copied().map(NodeId).collect(),
        )
    }

    #[test]
    fn a_voter_leaves_only_when_all_others_vote() {
        let system = of(&[1, 2, 3], &[]);
        let added = Some(AddLearner(NodeId(3), Aim::Vote));
        assert_eq!(next(&of(&[1, 2], &[]), &system, &[1]), added);
        assert_eq!(next(&of(&[1, 2], &[(3, Aim::Stay)]), &system, &[1]), added);
        assert_eq!(next(&of(&[1, 2], &[(3, Aim::Vote)]), &system, &[1]), None);
        assert_eq!(next(&system, &system, &[1]), Some(Remove(NodeId(1))));
        assert_eq!(next(&system, &system, &[]), None);
    }

    #[test]
    fn a_replaced_voter_returns_only_if_its_successor_leaves() {
        let replaces = Aim::Replace(NodeId(1));
        let system = of(&[1], &[(2, replaces)]);
        let added = Some(AddLearner(NodeId(2), replaces));
        assert_eq!(next(&of(&[1], &[]), &system, &[]), added);
        assert_eq!(next(&of(&[2], &[]), &system, &[]), None);
        let returns = Some(AddLearner(NodeId(1), Aim::Vote));
        assert_eq!(next(&of(&[2], &[]), &system, &[2]), returns);
    }
}
