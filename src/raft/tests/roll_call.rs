//! Replicas that start on an earlier copy of their directory.

use super::super::{Body, Message, RoleName};
use super::group::Group;
use crate::types::{LogPosition, NodeId};

/// The patience of a roll call, in ticks.
pub const PATIENCE: u32 = 10;

/// More ticks than a roll call and an election take here.
pub const LONG: u32 = 60;

/// Returns a new group whose replicas have completed their roll calls, and so answer those of others.
fn started(voters: u64) -> Group {
    let mut group = Group::new(voters, 0);
    (1..=voters).for_each(|id| group.raft(id).call_roll(PATIENCE.into()));
    group.settle();
    group.tick(1);
    group
}

/// Returns three restarted replicas. The first has a committed entry, which the second has forgotten and the third never had.
pub fn rolled_back() -> Group {
    let mut group = Group::new(3, 0);
    group.elect(1);
    group.cut.insert(NodeId(3));
    group.propose(1);
    assert_eq!(group.status(1).commit, 2);
    group.cut.clear();
    for (id, lost) in [(1, 0), (2, 1), (3, 0)] {
        group.restart(id, lost, false);
        group.raft(id).call_roll(PATIENCE.into());
    }
    group
}

/// Returns true for the messages by which the first replica would be elected.
fn is_campaign_of_holder(message: &Message) -> bool {
    let is_request = matches!(message.body, Body::PreVote { last } if message.term > last.term);
    message.from == NodeId(1) && is_request
}

#[test]
fn no_replica_is_elected_past_one_that_answers_with_a_more_recent_log() {
    let mut group = rolled_back();
    // The holder of the entry answers, but is slow to campaign.
    group.lose = is_campaign_of_holder;
    group.tick(LONG);
    assert_eq!(group.leader(), None);
    group.lose = |_| false;
    group.tick(LONG);
    assert_eq!(group.leader(), Some(1));
    assert_eq!(group.entries(2), group.entries(1));
}

#[test]
fn a_report_that_its_answer_has_overtaken_counts() {
    let mut group = rolled_back();
    group.lose =
        |message| message.from == NodeId(1) && matches!(message.body, Body::PreVote { .. });
    group.tick(2);
    let is_report = |message: &&Message| matches!(message.body, Body::PreVote { last } if last.term == message.term);
    let late = Vec::from_iter(group.sent.iter().filter(is_report).cloned());
    for report in late {
        group.raft(report.to.0).step(report, 0);
    }
    group.lose = is_campaign_of_holder;
    group.tick(LONG);
    assert_eq!(group.leader(), None);
}

#[test]
fn an_answer_whose_report_is_lost_does_not_end_the_wait() {
    let mut group = rolled_back();
    group.lose =
        |message| message.from == NodeId(1) && matches!(message.body, Body::PreVote { .. });
    group.tick(PATIENCE - 2);
    group.raft(2).campaign(0);
    group.settle();
    assert_eq!(group.leader(), None);
}

#[test]
fn a_holder_that_campaigns_counts_for_a_while_although_it_receives_nothing() {
    let mut group = rolled_back();
    group.lose = |message| message.to == NodeId(1);
    for _ in 0..3 * PATIENCE {
        group.raft(1).campaign(0);
        group.tick(1);
        assert_eq!(group.leader(), None);
    }
    for _ in 0..3 * PATIENCE {
        group.raft(1).campaign(0);
        group.tick(1);
    }
    assert!(matches!(group.leader(), Some(2 | 3)));
}

#[test]
fn a_holder_that_stops_answering_blocks_no_election() {
    let mut group = rolled_back();
    group.tick(1);
    group.cut.insert(NodeId(1));
    group.tick(PATIENCE - 2);
    assert_eq!(group.leader(), None);
    group.tick(LONG);
    assert!(matches!(group.leader(), Some(2 | 3)));
}

#[test]
fn a_replica_acknowledges_nothing_until_all_voters_have_answered_or_its_patience_ends() {
    for (absent, ticks) in [(None, 1), (Some(NodeId(5)), PATIENCE)] {
        let mut group = started(5);
        group.elect(1);
        group.cut.extend(absent);
        group.restart(2, 0, false);
        group.raft(2).call_roll(PATIENCE.into());
        group.propose(1);
        group.tick(ticks - 1);
        assert_eq!(group.status(2).leader, None);
        group.tick(5);
        assert_eq!(group.entries(2), group.entries(1));
        assert_eq!(group.status(1).role, RoleName::Leader);
    }
}

#[test]
fn a_replica_does_not_vote_in_a_term_that_had_begun_before_its_start() {
    let mut group = started(3);
    group.cut.insert(NodeId(2));
    group.elect(1);
    group.cut.clear();
    group.restart(2, 0, false);
    group.raft(2).call_roll(PATIENCE.into());
    group.lose = |message| {
        !matches!(
            message.body,
            Body::PreVote { .. } | Body::PreVoteReply { .. }
        )
    };
    group.settle();
    group.tick(1);
    assert_eq!(group.status(2).term, 1);
    for (term, vote) in [(1, None), (2, Some(NodeId(3)))] {
        let from = NodeId(3);
        let to = NodeId(2);
        let transfer = true;
        let last = LogPosition { term: 1, index: 1 };
        let body = Body::Vote { last, transfer };
        group.raft(2).step(
            Message {
                from,
                to,
                term,
                body,
            },
            0,
        );
        assert_eq!(group.status(2).vote, vote);
    }
}
