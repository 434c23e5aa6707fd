//! Membership, its changes, and leadership transfer.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::super::{
    Aim, Body, Membership, MembershipChange, MembershipError, PRIORITY_MAX, PeerState,
    ProposeError, RoleName, TransferError,
};
use super::config;
use super::group::Group;
use crate::types::NodeId;

/// More ticks than any election takes here.
const LONG: u32 = 30;

fn voters(ids: &[u64]) -> Membership {
    Membership::of_voters(ids.iter().copied().map(NodeId))
}

#[test]
fn a_learner_receives_everything_and_counts_for_nothing() {
    let mut group = Group::new(2, 1);
    group.elect(1);
    group.change(1, &[MembershipChange::AddLearner(NodeId(3), Aim::Stay)]);
    group.propose(1);
    assert_eq!(group.status(3).commit, 3);
    assert_eq!(group.membership(3), group.membership(1));
    // Without the other voter the learner is no majority, and does not campaign.
    group.cut.insert(NodeId(2));
    group.propose(1);
    assert_eq!(group.status(3).last.index, 4);
    assert_eq!(group.status(1).commit, 3);
    group.cut.insert(NodeId(1));
    group.tick(LONG);
    assert_eq!(group.status(3).role, RoleName::Follower);
    assert_eq!(group.membership(1).learners[&NodeId(3)], Aim::Stay);
}

#[test]
fn a_learner_names_no_leader_that_it_does_not_hear() {
    let mut group = Group::new(2, 1);
    group.elect(1);
    group.change(1, &[MembershipChange::AddLearner(NodeId(3), Aim::Stay)]);
    group.tick(LONG);
    assert_eq!(group.status(3).leader, Some(NodeId(1)));
    group.cut.insert(NodeId(3));
    group.tick(LONG);
    assert_eq!(group.status(3).leader, None);
    group.cut.clear();
    group.tick(4);
    assert_eq!(group.status(3).leader, Some(NodeId(1)));
}

#[test]
fn a_learner_that_has_caught_up_votes_if_that_is_its_aim() {
    let mut group = Group::new(1, 1);
    group.elect(1);
    group.cut.insert(NodeId(2));
    group.change(1, &[MembershipChange::AddLearner(NodeId(2), Aim::Vote)]);
    group.tick(LONG);
    assert_eq!(group.membership(1).voters, BTreeSet::from([NodeId(1)]));
    group.cut.clear();
    group.tick(4);
    assert_eq!(group.membership(1), voters(&[1, 2]));
    assert_eq!(group.membership(2), voters(&[1, 2]));
}

#[test]
fn an_unreachable_learner_is_not_promoted() {
    let mut group = Group::new(3, 1);
    group.elect(1);
    // The voters are slow to take what the learner has taken.
    group.lose = |m| matches!(m.body, Body::AppendAccepted { .. }) && m.from < NodeId(4);
    group.change(1, &[MembershipChange::AddLearner(NodeId(4), Aim::Vote)]);
    group.cut.insert(NodeId(4));
    group.tick(LONG);
    group.lose = |_| false;
    group.tick(LONG);
    assert_eq!(group.status(1).commit, group.status(4).last.index);
    assert_eq!(group.membership(1).voters, voters(&[1, 2, 3]).voters);
    group.cut.clear();
    group.tick(4);
    assert_eq!(group.membership(4), voters(&[1, 2, 3, 4]));
}

#[test]
fn a_voter_is_replaced_in_one_step() {
    let mut group = Group::new(3, 1);
    group.elect(1);
    group.cut.insert(NodeId(3));
    let aim = Aim::Replace(NodeId(3));
    group.change(1, &[MembershipChange::AddLearner(NodeId(4), aim)]);
    group.tick(6);
    assert_eq!(group.membership(1), voters(&[1, 2, 4]));
    let joint = |m: &Membership| m.is_joint();
    let entries = group.raft(4).entries();
    let memberships: Vec<&Membership> = entries.filter_map(|e| e.payload.membership()).collect();
    assert!(
        joint(memberships[1]) && !joint(memberships[2]),
        "{memberships:?}"
    );
    assert_eq!(memberships.len(), 3);
}

#[test]
fn a_joint_membership_needs_both_majorities() {
    let replace = [4, 5].map(|id| MembershipChange::AddVoter(NodeId(id)));
    let replace = [
        replace,
        [2, 3].map(|id| MembershipChange::Remove(NodeId(id))),
    ]
    .concat();
    for cut in [[4, 5], [2, 3]] {
        let mut group = Group::new(3, 2);
        group.elect(1);
        group.cut = BTreeSet::from(cut.map(NodeId));
        group.change(1, &replace);
        assert_eq!(group.membership(1).outgoing, voters(&[1, 2, 3]).voters);
        group.tick(2);
        assert_eq!(group.status(1).commit, 1, "a majority of one half");
        group.tick(LONG);
        assert_eq!(group.leader(), None, "nor does one follow or elect");
        group.cut.clear();
        group.tick(LONG);
        assert_eq!(group.membership(1), voters(&[1, 4, 5]));
        assert_eq!(group.membership(4), voters(&[1, 4, 5]));
    }
}

#[test]
fn one_change_at_a_time() {
    let mut group = Group::new(3, 2);
    group.elect(1);
    group.cut = BTreeSet::from([NodeId(2), NodeId(3)]);
    group.change(1, &[MembershipChange::AddVoter(NodeId(4))]);
    let next = |group: &mut Group| {
        let change = [MembershipChange::AddVoter(NodeId(5))];
        group.raft(1).propose_membership(&change, Bytes::new())
    };
    assert_eq!(next(&mut group), Err(MembershipError::Busy));
    group.cut.clear();
    group.tick(4);
    assert!(next(&mut group).is_ok());
}

/// The error in the first publication of single-server changes: two leaders that do not know of each other's
/// change.
#[test]
fn a_leader_changes_no_membership_before_its_first_commit() {
    let mut group = Group::new(3, 1);
    group.lose = |m| matches!(m.body, Body::Append { .. });
    group.elect(1);
    let change = [MembershipChange::AddVoter(NodeId(4))];
    let early = group.raft(1).propose_membership(&change, Bytes::new());
    assert_eq!(early, Err(MembershipError::Busy));
    group.lose = |_| false;
    group.tick(3);
    group.change(1, &change);
    assert_eq!(group.membership(4), voters(&[1, 2, 3, 4]));
}

#[test]
fn invalid_changes_are_refused() {
    let mut group = Group::new(2, 0);
    group.elect(1);
    let n = NodeId;
    let refused: [&[MembershipChange]; 9] = [
        &[],
        &[
            MembershipChange::Remove(n(1)),
            MembershipChange::Remove(n(2)),
        ],
        &[
            MembershipChange::Remove(n(1)),
            MembershipChange::Demote(n(2)),
        ],
        &[MembershipChange::AddVoter(n(2))],
        &[MembershipChange::AddVoter(n(0))],
        &[MembershipChange::AddLearner(n(1), Aim::Stay)],
        &[MembershipChange::AddLearner(n(3), Aim::Replace(n(4)))],
        &[MembershipChange::Demote(n(3))],
        &[MembershipChange::Remove(n(3))],
    ];
    for changes in refused {
        let refusal = group.raft(1).propose_membership(changes, Bytes::new());
        let unsound = matches!(refusal, Err(MembershipError::Unsound(_)));
        assert!(unsound, "{changes:?}: {refusal:?}");
    }
    let change = [MembershipChange::Remove(n(2))];
    let refusal = group.raft(2).propose_membership(&change, Bytes::new());
    let leader = Some(n(1));
    assert_eq!(refusal, Err(MembershipError::NotLeader { leader }));
}

#[test]
fn a_removed_leader_transfers_leadership_and_follows() {
    let mut group = Group::new(3, 0);
    group.elect(1);
    group.change(1, &[MembershipChange::Remove(NodeId(1))]);
    assert!(matches!(group.leader(), Some(2 | 3)), "at once");
    group.tick(LONG);
    assert_eq!(group.status(1).role, RoleName::Follower);
    assert!(!group.membership(1).contains(NodeId(1)), "it knows");
    let leader = group.leader().expect("a successor");
    group.propose(leader);
    assert_eq!(group.status(2).commit, group.status(3).commit);
}

#[test]
fn a_removed_leader_steps_down_even_without_a_successor() {
    let mut group = Group::new(2, 0);
    group.elect(1);
    let change = [MembershipChange::Remove(NodeId(1))];
    let proposed = group.raft(1).propose_membership(&change, Bytes::new());
    assert!(proposed.is_ok());
    // The other replica receives everything except `TimeoutNow`.
    group.lose = |m| matches!(m.body, Body::TimeoutNow);
    group.settle();
    assert!(group.raft(1).is_transferring_leadership());
    group.tick(config().election_ticks);
    assert_eq!(group.status(1).role, RoleName::Follower);
}

#[test]
fn a_removed_replica_learns_of_it_or_disturbs_no_other() {
    let mut group = Group::new(4, 0);
    group.elect(1);
    group.change(1, &[MembershipChange::Remove(NodeId(4))]);
    assert_eq!(group.membership(4), voters(&[1, 2, 3]));
    group.cut.insert(NodeId(3));
    group.change(1, &[MembershipChange::Remove(NodeId(3))]);
    group.tick(LONG);
    let term = group.status(1).term;
    assert_eq!(
        group.membership(3),
        voters(&[1, 2, 3]),
        "it received no removal"
    );
    // It returns, finds no leader, and requests pre-votes repeatedly.
    group.cut.clear();
    group.sent.clear();
    group.tick(LONG);
    let is_pre_vote = |body: &Body| matches!(body, Body::PreVote { .. });
    let pre_votes = group.sent.iter().filter(|m| is_pre_vote(&m.body)).count();
    assert!(pre_votes > 2, "{pre_votes}");
    assert_eq!((group.leader(), group.status(1).term), (Some(1), term));
    assert_eq!(group.status(3).term, term, "it never stood");
}

#[test]
fn leadership_is_transferred_to_the_requested_replica() {
    let mut group = Group::new(3, 0);
    group.elect(1);
    let term = group.status(1).term;
    group.sent.clear();
    assert_eq!(
        group.raft(1).transfer_leadership(Some(NodeId(3))),
        Ok(NodeId(3))
    );
    let refused = Err(ProposeError::NotLeader { leader: None });
    assert_eq!(group.raft(1).propose(0, Bytes::from("x")), refused);
    let busy = Err(TransferError::Busy(NodeId(3)));
    assert_eq!(group.raft(1).transfer_leadership(Some(NodeId(2))), busy);
    group.settle();
    assert_eq!((group.leader(), group.status(3).term), (Some(3), term + 1));
    let is_pre_vote = |body: &Body| matches!(body, Body::PreVote { .. });
    assert!(
        !group.sent.iter().any(|m| is_pre_vote(&m.body)),
        "it is_pre_vote around"
    );
}

#[test]
fn leadership_is_not_transferred_to_an_unsuitable_replica() {
    let mut group = Group::new(2, 1);
    group.elect(1);
    group.change(1, &[MembershipChange::AddLearner(NodeId(3), Aim::Stay)]);
    for id in [1, 3, 9] {
        let refused = Err(TransferError::NoVoter(NodeId(id)));
        assert_eq!(group.raft(1).transfer_leadership(Some(NodeId(id))), refused);
    }
    let leader = Some(NodeId(1));
    let refused = Err(TransferError::NotLeader { leader });
    assert_eq!(group.raft(2).transfer_leadership(None), refused);
    let mut alone = Group::new(1, 0);
    alone.elect(1);
    let refused = Err(TransferError::NoSuccessor);
    assert_eq!(alone.raft(1).transfer_leadership(None), refused);
}

#[test]
fn a_successor_is_found_before_any_peer_has_answered_in_a_new_period() {
    let mut group = Group::new(3, 0);
    group.elect(1);
    group.cut.insert(NodeId(1));
    group.tick(config().election_ticks);
    assert_eq!(group.raft(1).transfer_leadership(None), Ok(NodeId(2)));
}

#[test]
fn the_successor_catches_up_first_and_the_transfer_times_out() {
    let mut group = Group::new(3, 0);
    group.elect(1);
    group.cut.insert(NodeId(3));
    group.propose(1);
    group
        .raft(1)
        .transfer_leadership(Some(NodeId(3)))
        .expect("a voter");
    group.tick(config().election_ticks - 1);
    assert!(group.raft(1).is_transferring_leadership());
    assert_eq!(group.leader(), Some(1));
    group.tick(1);
    assert!(!group.raft(1).is_transferring_leadership());
    group.propose(1);
    group
        .raft(1)
        .transfer_leadership(Some(NodeId(3)))
        .expect("a voter");
    group.cut.clear();
    group.tick(2);
    assert_eq!(group.leader(), Some(3));
    assert_eq!(group.status(3).first, 1, "by entries");
}

#[test]
fn a_higher_priority_succeeds_and_a_lower_one_waits() {
    let mut group = Group::with(5, 0, |config| config.priority = (config.id.0 % 4) as u8);
    group.elect(5);
    group.tick(2);
    assert_eq!(
        group.raft(5).transfer_leadership(None),
        Ok(NodeId(3)),
        "priority 3"
    );
    group.settle();
    assert_eq!(group.leader(), Some(3));
    // It fell behind: a replica that has everything comes first.
    group.tick(2);
    group
        .raft(3)
        .transfer_leadership(Some(NodeId(1)))
        .expect("a voter");
    group.settle();
    group.cut.insert(NodeId(3));
    group.propose(1);
    assert_eq!(group.raft(1).transfer_leadership(None), Ok(NodeId(2)));
    // Without others, the replica of the lowest priority campaigns too, after a bounded time.
    let ticks = config().election_ticks;
    let longest = 2 * ticks - 1 + u32::from(PRIORITY_MAX) * ticks / 2;
    let mut alone = Group::with(1, 0, |config| config.priority = 0);
    alone.tick(ticks + u32::from(PRIORITY_MAX) * ticks / 2 - 1);
    assert_eq!(alone.leader(), None);
    alone.tick(longest);
    assert_eq!(alone.leader(), Some(1));
}

#[test]
fn a_failed_peer_costs_no_more_than_its_inflight_limit_and_heartbeats() {
    let mut group = Group::new(3, 0);
    group.elect(1);
    group.propose(1);
    group.cut.insert(NodeId(3));
    group.sent.clear();
    for _ in 0..100 {
        group.propose(1);
    }
    let to_3 = || group.sent.iter().filter(|m| m.to == NodeId(3));
    assert_eq!(to_3().count(), config().inflight_max);
    group.sent.clear();
    group.tick(1);
    for _ in 0..100 {
        group.propose(1);
    }
    let heartbeat = |body: &Body| matches!(body, Body::Heartbeat { .. });
    let to_3 = || group.sent.iter().filter(|m| m.to == NodeId(3));
    assert!(to_3().all(|m| heartbeat(&m.body)), "nothing but heartbeats");
    // It returns, and gets all of it.
    group.cut.clear();
    group.tick(LONG);
    assert_eq!(group.status(3).commit, group.status(1).commit);
}

#[test]
fn a_removed_replica_gets_no_snapshot() {
    let mut group = Group::new(3, 0);
    group.elect(1);
    group.cut.insert(NodeId(3));
    group.propose(1);
    group.change(1, &[MembershipChange::Remove(NodeId(3))]);
    let applied = group.status(1).applied;
    group.raft(1).compact(applied);
    group.cut.clear();
    group.tick(2);
    assert_eq!(group.status(1).progress[&NodeId(3)].state, PeerState::Probe);
    group.tick(config().election_ticks);
    assert!(!group.status(1).progress.contains_key(&NodeId(3)));
}
