//! Elections after a roll call that has missed an answer.

use super::super::{Body, LossFinding, Message, RoleName, is_same_history};
use super::group::Group;
use super::roll_call::{LONG, PATIENCE, rolled_back};
use crate::types::{LogPosition, NodeId};

#[test]
fn a_majority_that_may_have_forgotten_a_term_elects_in_a_distant_one() {
    let mut group = rolled_back();
    group.cut.insert(NodeId(1));
    group.tick(LONG);
    let leader = group.leader().expect("two of three elect a leader");
    assert!(!is_same_history(1, group.status(leader).term));
}

#[test]
fn a_complete_roll_call_is_followed_by_the_next_term() {
    let mut group = rolled_back();
    group.tick(LONG);
    assert_eq!(group.leader(), Some(1));
    assert_eq!(group.status(1).term, 2);
}

#[test]
fn a_leap_costs_no_timeout() {
    let mut group = rolled_back();
    group.cut.insert(NodeId(1));
    group.tick(PATIENCE);
    group.raft(2).campaign(0);
    group.settle();
    assert!(group.leader().is_some());
}

#[test]
fn a_replica_that_has_followed_a_leader_does_not_leap() {
    let mut group = Group::new(5, 0);
    group.elect(1);
    group.cut.insert(NodeId(5));
    group.restart(2, 0, false);
    group.raft(2).call_roll(PATIENCE.into());
    group.tick(LONG);
    assert_eq!(group.status(1).role, RoleName::Leader);
    group.cut.insert(NodeId(1));
    group.tick(LONG);
    let term = group.status(2).term;
    assert!(term > 1 && is_same_history(1, term), "{term}");
}

#[test]
fn a_second_leader_of_a_term_is_reported_and_ends_that_term() {
    // The leader, and one of its followers.
    for witness in [1, 2] {
        let mut group = rolled_back();
        group.tick(LONG);
        let (term, leader) = (group.status(1).term, NodeId(3));
        let body = Body::Heartbeat {
            matched: LogPosition::default(),
            commit: 0,
            round: 1,
        };
        let message = Message {
            from: leader,
            to: NodeId(witness),
            term,
            body,
        };
        group.raft(witness).step(message, 0);
        let finding = group.raft(witness).take_finding();
        assert_eq!(finding, Some(LossFinding::SecondLeader { term, leader }));
        group.tick(LONG);
        let next = group.leader().expect("a leader");
        assert!(!is_same_history(term, group.status(next).term));
    }
}

/// Returns the term of the leader that two replicas elect without the third, at this time in milliseconds since 1970.
fn term_at(wall_ms: u64) -> u64 {
    let mut group = rolled_back();
    group.cut.insert(NodeId(1));
    (2..=3).for_each(|id| group.raft(id).set_wall_ms(wall_ms));
    group.tick(LONG);
    let leader = group.leader().expect("two of three elect a leader");
    group.status(leader).term
}

#[test]
fn a_history_that_begins_a_second_later_has_higher_terms() {
    const NOW_MS: u64 = 1_800_000_000_000;
    let [first, second] = [NOW_MS, NOW_MS + 1_000].map(term_at);
    assert!(first < second && !is_same_history(first, second));
    for wrong_ms in [0, 2 * NOW_MS, u64::MAX] {
        assert!((32..1 << 20).contains(&term_at(wrong_ms)), "{wrong_ms}");
    }
}
