//! Terms that no cluster can have reached.

use super::super::{Body, Message, Raft, RoleName};
use super::group::Group;
use super::{config, founded, settle};
use crate::rng::Rng;
use crate::types::{LogPosition, NodeId, Term};

/// The largest distance that is accepted.
const STEP: Term = 1 << 39;

/// Returns a message of each kind that would make a replica enter its term.
fn messages(term: Term) -> impl Iterator<Item = Message> {
    let last = LogPosition { term, index: 9 };
    let bodies = [
        Body::Vote {
            last,
            transfer: true,
        },
        Body::VoteReply { granted: false },
        Body::PreVoteReply { granted: false },
        Body::Append {
            prev: last,
            entries: Vec::new(),
            commit: 0,
        },
        Body::AppendRejected {
            prev: 9,
            hint: last,
        },
        Body::TimeoutNow,
    ];
    bodies.into_iter().map(move |body| Message {
        from: NodeId(3),
        to: NodeId(1),
        term,
        body,
    })
}

#[test]
fn a_message_of_an_implausible_term_is_ignored_and_counted() {
    let mut group = Group::new(3, 0);
    group.elect(1);
    let term = group.status(1).term;
    for implausible in [term + STEP + 1, 1 << 62, Term::MAX] {
        messages(implausible).for_each(|message| group.raft(1).step(message, 0));
    }
    group.settle();
    let status = group.status(1);
    assert_eq!((status.term, status.implausible_terms), (term, 18));
    group.propose(1);
    assert_eq!(group.status(2).commit, 2, "the cluster continues");
}

#[test]
fn a_replica_enters_a_term_that_is_far_ahead() {
    let mut group = Group::new(3, 0);
    group.elect(1);
    let term = group.status(1).term + STEP;
    let message = messages(term).nth(1).expect("a refused vote");
    group.raft(1).step(message, 0);
    assert_eq!(group.status(1).term, term);
    group.tick(30);
    assert!(group.leader().is_some(), "elections go on from there");
}

#[test]
fn terms_near_the_largest_one_do_not_overflow() {
    let mut restored = founded(3);
    restored.hard_state.term = 1 << 62;
    let mut raft = Raft::new(config(), restored, Rng::new(1), 0);
    messages(Term::MAX).for_each(|message| raft.step(message, 0));
    assert_eq!(raft.term(), 1 << 62);
    for _ in 0..30 {
        raft.tick(0);
        settle(&mut raft);
    }
    assert_eq!(raft.status().role, RoleName::PreCandidate);
}
