//! Entries that a disk has lost without reporting it, and committed entries that too few replicas still have.

use super::super::{Base, Body, Entry, LogConflict, Message, Payload, Raft, RoleName};
use super::group::Group;
use super::{config, founded, settle};
use crate::rng::Rng;
use crate::types::{LogPosition, NodeId};

/// More ticks than any election takes here.
const LONG: u32 = 60;

#[test]
fn a_follower_that_lost_an_uncommitted_entry_is_sent_it_again() {
    // One entry in each append.
    let mut group = Group::with(3, 0, |config| config.append_bytes_max = 1);
    group.elect(1);
    group.cut = [NodeId(2), NodeId(3)].into();
    group.propose(1);
    group.tick(LONG);
    // In its next term the leader cannot commit that entry before one of this term, which is lost.
    group.cut = [NodeId(3)].into();
    let is_third = |m: &Message| matches!(&m.body, Body::Append { entries, .. } if entries.iter().any(|e| e.at.index == 3));
    group.lose = is_third;
    group.elect(1);
    group.tick(4);
    let leader = group.status(1);
    assert_eq!((leader.progress[&NodeId(2)].matched, leader.commit), (2, 1));
    group.restart(2, 1, false);
    group.lose = |_| false;
    group.tick(LONG);
    let (leader, follower) = (group.status(1), group.status(2));
    assert_eq!((leader.role, leader.commit), (RoleName::Leader, 3));
    assert_eq!((follower.durable, follower.recovering), (3, false));
}

/// Returns three replicas of which only the third has entries that were committed. The first has lost them, and
/// the second leads without them.
fn lost_majority(entries: usize) -> Group {
    let mut group = Group::new(3, 0);
    group.elect(1);
    group.cut.insert(NodeId(2));
    (0..entries).for_each(|_| group.propose(1));
    // The third replica learns that they are committed.
    group.tick(2);
    assert_eq!(group.status(3).commit, 1 + entries as u64);
    group.restart(1, entries, false);
    group.cut = [NodeId(3)].into();
    group.tick(LONG);
    assert!(group.leader().is_some());
    group
}

#[test]
fn a_replica_whose_committed_entries_are_outvoted_reports_it_and_is_rebuilt() {
    for entries in [1, 2, 5] {
        let mut group = lost_majority(entries);
        let leader = group.leader().expect("a leader");
        group.cut.clear();
        group.tick(LONG);
        let status = group.status(3);
        let conflict = status.conflict.expect("a conflict");
        assert_eq!((conflict.at.index, conflict.is_outvoted), (2, true));
        assert_eq!(status.commit, 1 + entries as u64, "nothing is replaced");
        let told = group.status(leader).conflict.expect("the leader knows");
        assert_eq!((told.peer, told.is_outvoted), (Some(NodeId(3)), false));
        group.propose(leader);
        // As after a quarantine, which discards the log and the state.
        group.restart_with(3, Vec::new(), true);
        group.tick(LONG);
        let (leader, status) = (group.status(leader), group.status(3));
        assert_eq!((status.last, status.conflict), (leader.last, None));
        assert!(!status.recovering);
    }
}

/// Returns three replicas of which the first two have committed an entry in the place of one of the third, whose log
/// ends in a later term. None leads.
fn later_term_against_majority() -> Group {
    let mut group = Group::new(3, 0);
    group.elect(1);
    group.propose(1);
    group.tick(2);
    group.cut = [NodeId(1), NodeId(2), NodeId(3)].into();
    group.tick(LONG);
    let entry = |term, index| Entry {
        at: LogPosition { term, index },
        payload: Payload::Noop,
    };
    let later = Body::Append {
        prev: LogPosition::default(),
        entries: vec![entry(1, 1), entry(7, 2), entry(7, 3)],
        commit: 0,
    };
    group.restart_with(3, Vec::new(), false);
    let message = Message {
        from: NodeId(2),
        to: NodeId(3),
        term: 7,
        body: later,
    };
    group.raft(3).step(message, 0);
    group.tick(LONG);
    group
}

#[test]
fn a_leader_that_a_majority_contradicts_steps_down_and_is_outvoted() {
    let mut group = later_term_against_majority();
    group.cut.clear();
    group.raft(3).campaign(0);
    group.settle();
    group.tick(2 * LONG);
    let conflict = group.status(3).conflict.expect("a conflict");
    assert_eq!((conflict.at.index, conflict.is_outvoted), (2, true));
    let leader = group.leader().expect("a leader");
    assert_ne!(leader, 3);
    group.propose(leader);
    let status = group.status(leader);
    assert_eq!(status.commit, status.last.index);
}

#[test]
fn a_follower_that_contradicts_does_not_keep_its_leader_in_office() {
    let mut group = later_term_against_majority();
    group.cut = [NodeId(1)].into();
    group.raft(3).campaign(0);
    group.settle();
    let elected = group.status(3);
    assert_eq!(elected.role, RoleName::Leader);
    group.tick(LONG);
    let status = group.status(3);
    assert!(status.role != RoleName::Leader || status.term > elected.term);
    assert!(!status.conflict.is_some_and(|found| found.is_outvoted));
}

#[test]
fn a_follower_that_answers_is_reported_as_active_at_every_tick() {
    let mut group = Group::with(3, 0, |config| {
        (config.heartbeat_ticks, config.election_ticks) = (4, 9)
    });
    group.elect(1);
    for _ in 0..LONG {
        group.tick(1);
        assert!(group.status(1).progress.values().all(|peer| peer.active));
    }
}

#[test]
fn a_snapshot_that_contradicts_committed_entries_is_reported() {
    let mut raft = Raft::new(config(), founded(3), Rng::new(1), 0);
    let entry = |index| Entry {
        at: LogPosition { term: 1, index },
        payload: Payload::Noop,
    };
    let body = Body::Append {
        prev: LogPosition::default(),
        entries: vec![entry(1), entry(2), entry(3)],
        commit: 3,
    };
    let (from, to) = (NodeId(2), NodeId(1));
    raft.step(
        Message {
            from,
            to,
            term: 1,
            body,
        },
        0,
    );
    // They are committed, and not applied yet.
    let at = LogPosition { term: 2, index: 2 };
    let membership = raft.membership().clone();
    raft.install(Base { at, membership });
    let conflict = LogConflict {
        at: entry(2).at,
        peer: None,
        is_outvoted: true,
    };
    assert_eq!(raft.brief().conflict, Some(conflict));
    assert!(settle(&mut raft).apply.is_empty(), "the state is wrong");
}

#[test]
fn a_candidate_without_a_committed_entry_gives_up() {
    let mut group = Group::new(3, 0);
    group.elect(2);
    group.cut.insert(NodeId(3));
    group.propose(2);
    group.tick(2);
    group.restart(1, 1, false);
    group.cut = [NodeId(1), NodeId(2), NodeId(3)].into();
    group.tick(LONG);
    group.cut.clear();
    // The third replica would elect it: a majority has lost the entry, or never had it.
    group.raft(1).campaign(0);
    group.settle();
    assert_eq!(group.leader(), None);
    group.elect(2);
    group.tick(4);
    assert!((1..=3).all(|id| group.entries(id)[1].at == LogPosition { term: 1, index: 2 }));
}
