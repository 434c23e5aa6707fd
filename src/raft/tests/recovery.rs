//! Disks that have lost entries, with and without reporting it.

use super::super::{Aim, Body, Loss, MembershipChange, Message, RoleName};
use super::group::Group;
use crate::types::NodeId;

/// More ticks than any election takes here.
const LONG: u32 = 30;

/// Returns three replicas whose first one leads. The second has lost what was committed with its help alone.
fn loss(damaged: bool) -> Group {
    let mut group = Group::new(3, 0);
    group.elect(1);
    group.cut.insert(NodeId(3));
    group.propose(1);
    assert_eq!(group.status(1).commit, 2);
    group.restart(2, 1, damaged);
    group
}

#[test]
fn a_replica_that_lost_entries_elects_no_candidate_without_them() {
    let mut group = loss(true);
    group.cut = [NodeId(1)].into();
    group.tick(LONG);
    assert_eq!(
        group.status(2).role,
        RoleName::Follower,
        "nor does it stand"
    );
    assert_eq!(group.status(3).commit, 1, "it has no leader");
    // If the disk does not report it, a committed entry is lost.
    let mut group = loss(false);
    group.cut = [NodeId(1)].into();
    group.tick(LONG);
    assert!(group.status(3).commit > 1);
}

#[test]
fn a_replica_that_lost_entries_gets_them_from_its_leader_and_votes_again() {
    let mut group = loss(true);
    assert!(group.status(2).recovering);
    group.tick(4);
    let status = group.status(2);
    assert_eq!((status.recovering, status.durable), (false, 2));
    group.cut = [NodeId(1)].into();
    group.tick(LONG);
    assert_eq!(group.leader(), Some(2), "only it has what was committed");
    assert!(group.status(3).commit > 2);
}

#[test]
fn the_end_of_a_recovery_is_durable_or_the_recovery_repeats() {
    let mut group = loss(true);
    group.lose = |m| matches!(m.body, Body::RecoverReply { .. });
    group.tick(4);
    assert_eq!(group.status(2).durable, 2, "all is there");
    assert!(group.status(2).recovering, "but it does not know");
    group.restart(2, 0, true);
    group.lose = |_| false;
    group.marks.clear();
    group.tick(4);
    assert!(!group.status(2).recovering);
    assert_eq!(group.marks, [(NodeId(2), false)], "once");
}

#[test]
fn an_answer_to_an_earlier_process_is_ignored() {
    let mut group = loss(true);
    group.sent.clear();
    group.tick(1);
    let reply = |m: &&Message| matches!(m.body, Body::RecoverReply { .. });
    let old = group.sent.iter().find(reply).expect("an answer").clone();
    group.tick(4);
    group.propose(1);
    group.restart(2, 1, true);
    group.lose = |m| matches!(m.body, Body::RecoverReply { .. });
    group.tick(1);
    group.raft(2).step(old, 0);
    group.tick(2);
    assert!(group.status(2).recovering);
}

#[test]
fn a_replica_that_lost_entries_votes_for_no_candidate() {
    for damaged in [true, false] {
        let mut group = loss(damaged);
        let candidate = group.status(3);
        let (from, to) = (NodeId(3), NodeId(2));
        let message = Message {
            from,
            to,
            term: candidate.term + 1,
            body: Body::Vote {
                last: candidate.last,
                transfer: false,
            },
        };
        group.raft(2).step(message, 0);
        group.settle();
        let granted = Body::VoteReply { granted: true };
        let voted = group.sent.iter().any(|m| m.to == from && m.body == granted);
        let before = group.status(2).vote == Some(from);
        assert_eq!((voted, before), (!damaged, !damaged));
    }
}

#[test]
fn a_replica_learns_of_an_unreported_loss_from_its_leader() {
    let mut group = loss(false);
    assert!(!group.status(2).recovering, "its disk does not know");
    group.lose = |m| matches!(m.body, Body::Append { .. });
    group.tick(2);
    assert!(group.status(2).recovering, "its leader remembers");
    group.restart(2, 0, true);
    group.lose = |_| false;
    group.tick(4);
    let status = group.status(2);
    assert_eq!((status.recovering, status.durable), (false, 2));
    assert_eq!(group.marks, [(NodeId(2), true), (NodeId(2), false)]);
}

#[test]
fn an_old_entry_in_place_of_a_committed_one_is_detected() {
    let mut group = Group::new(3, 0);
    group.elect(2);
    group.cut = [NodeId(1), NodeId(3)].into();
    group.propose(2);
    let stale = group.entries(2);
    group.cut = [NodeId(2)].into();
    group.tick(LONG);
    group.cut.clear();
    group.tick(4);
    let replaced = group.entries(2);
    assert_ne!(stale[1], replaced[1]);
    assert_eq!(group.status(2).commit, replaced.len() as u64);
    group.restart_with(2, stale, false);
    group.lose = |m| matches!(m.body, Body::Append { .. });
    group.tick(2);
    let status = group.status(2);
    assert!(status.recovering && status.commit < 2, "{status:?}");
    group.lose = |_| false;
    group.tick(4);
    assert_eq!(group.entries(2), replaced);
    let status = group.status(2);
    assert_eq!(
        (status.recovering, status.commit),
        (false, replaced.len() as u64)
    );
}

/// Returns three replicas whose first one leads, and adds a fourth with an empty, damaged log that is to vote.
fn returning_learner(lose: fn(&Message) -> bool) -> Group {
    let mut group = Group::new(3, 1);
    group.restart(4, 0, true);
    group.elect(1);
    group.lose = lose;
    group.change(1, &[MembershipChange::AddLearner(NodeId(4), Aim::Vote)]);
    group
}

#[test]
fn a_learner_is_promoted_only_after_its_recovery() {
    let losses: [fn(&Message) -> bool; 2] = [
        |m| matches!(m.body, Body::Recover { .. }),
        |m| matches!(m.body, Body::RecoverReply { .. }),
    ];
    for lose in losses {
        let mut group = returning_learner(lose);
        group.tick(LONG);
        assert_eq!(group.entries(4), group.entries(1));
        assert!(group.status(4).recovering);
        assert!(!group.membership(1).is_voter(NodeId(4)));
        group.lose = |_| false;
        group.tick(LONG);
        assert!(!group.status(4).recovering);
        assert!(group.membership(1).is_voter(NodeId(4)));
    }
}

#[test]
fn a_damaged_replica_votes_only_for_a_log_that_reaches_its_former_end() {
    for (lacking, leader) in [(0, Some(1)), (1, None)] {
        let mut group = Group::new(2, 0);
        group.elect(1);
        group.propose(1);
        let end = group.status(2).last;
        group.restart(1, lacking, false);
        group.restart(2, 2, true);
        group.raft(2).shared.loss = Loss::UpTo(end);
        group.tick(60);
        assert_eq!(group.leader(), leader);
    }
}
