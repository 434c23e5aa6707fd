//! Tests of single replicas. `tests/raft` tests whole groups.

mod conflict;
mod group;
mod leap;
mod log;
mod members;
mod membership;
mod progress;
mod recovery;
mod roll_call;
mod slow_disks;
mod terms;
mod wire;

use bytes::Bytes;

use super::{
    Base, Body, Capacity, Entry, HardState, Membership, Message, PRIORITY_MAX, Payload, Raft,
    RaftConfig, Ready, Restored, RoleName,
};
use crate::rng::Rng;
use crate::types::{LogPosition, NodeId, Term};

const CAPACITY: Capacity = Capacity {
    announce_commits: true,
    persist: true,
    apply_bytes: 1 << 20,
};

/// Returns the disk of a voter of a new group of this size.
fn founded(voters: u64) -> Restored {
    let mut restored = Restored::default();
    restored.base.membership = Membership::of_voters((1..=voters).map(NodeId));
    restored
}

/// Returns the configuration of the first replica, with tiny limits.
fn config() -> RaftConfig {
    RaftConfig {
        id: NodeId(1),
        heartbeat_ticks: 1,
        election_ticks: 3,
        append_bytes_max: 1 << 10,
        inflight_max: 4,
        inflight_bytes_max: 1 << 10,
        priority: PRIORITY_MAX,
        promise_us: 0,
        lease_drift_ppm: None,
        uncommitted_bytes_max: 100,
    }
}

/// Persists everything that is to be persisted.
fn settle(raft: &mut Raft) -> Ready {
    let mut all = Ready::default();
    loop {
        let ready = raft.ready(CAPACITY, 0);
        all.apply.extend(ready.apply);
        all.reads.extend(ready.reads);
        match ready.persist {
            Some(batch) => raft.persisted(batch.ticket),
            None => return all,
        }
    }
}

#[test]
fn a_single_replica_elects_itself_commits_and_reads() {
    let mut raft = Raft::new(config(), founded(1), Rng::new(1), 0);
    (0..6).for_each(|_| raft.tick(0));
    let batch = raft.ready(CAPACITY, 0).persist.expect("its vote");
    let vote = HardState {
        term: 1,
        vote: Some(NodeId(1)),
    };
    assert_eq!(batch.hard_state, Some(vote));
    assert_eq!(raft.status().role, RoleName::Candidate);
    raft.persisted(batch.ticket);
    assert_eq!(raft.status().role, RoleName::Leader);
    let at = raft.propose(0, Bytes::from("x")).expect("it leads");
    assert_eq!(at, LogPosition { term: 1, index: 2 });
    raft.read(7).expect("it leads");
    let ready = settle(&mut raft);
    assert_eq!(ready.apply.len(), 2);
    assert_eq!(ready.reads, [(7, 2)]);
}

#[test]
fn a_snapshot_may_be_durable_before_its_term() {
    let base = Base {
        at: LogPosition { term: 5, index: 9 },
        membership: Membership::of_voters((1..=3).map(NodeId)),
    };
    let hard_state = HardState {
        term: 3,
        vote: Some(NodeId(2)),
    };
    let restored = Restored {
        hard_state,
        base: base.clone(),
        ..Restored::default()
    };
    let mut raft = Raft::new(config(), restored, Rng::new(1), 0);
    assert_eq!(raft.status().term, 5);
    let batch = raft.ready(CAPACITY, 0).persist.expect("the later term");
    assert_eq!(
        batch.hard_state,
        Some(HardState {
            term: 5,
            vote: None
        })
    );
    assert_eq!(batch.reset, Some(base), "the log on disk may end before");
}

#[test]
fn installing_a_snapshot_of_a_later_term_enters_that_term() {
    let mut raft = Raft::new(config(), founded(3), Rng::new(1), 0);
    let base = Base {
        at: LogPosition { term: 5, index: 9 },
        membership: Membership::of_voters((1..=4).map(NodeId)),
    };
    raft.install(base.clone());
    let status = raft.status();
    assert_eq!((status.term, status.last), (5, base.at));
    assert_eq!(raft.membership(), &base.membership);
    let batch = raft.ready(CAPACITY, 0).persist.expect("the later term");
    assert_eq!(batch.hard_state.map(|state| state.term), Some(5));
    assert_eq!(batch.reset, Some(base));
}

/// Returns an append of the second replica as the leader: one entry at the beginning of the log.
fn append(term: Term, payload: Payload) -> Message {
    Message {
        from: NodeId(2),
        to: NodeId(1),
        term,
        body: Body::Append {
            prev: LogPosition::default(),
            entries: vec![Entry {
                at: LogPosition { term, index: 1 },
                payload,
            }],
            commit: 0,
        },
    }
}

#[test]
fn a_snapshot_contains_the_membership_even_if_the_log_reaches_it() {
    let mut raft = Raft::new(config(), Restored::default(), Rng::new(1), 0);
    raft.step(append(1, Payload::Noop), 0);
    assert!(raft.membership().is_empty(), "no membership is known");
    let base = Base {
        at: LogPosition { term: 1, index: 1 },
        membership: founded(3).base.membership,
    };
    raft.install(base.clone());
    assert_eq!(raft.base_at(1), Some(base));
}

#[test]
fn a_membership_is_in_force_as_long_as_its_entry_is_in_the_log() {
    let mut raft = Raft::new(config(), founded(3), Rng::new(1), 0);
    let four = Membership::of_voters((1..=4).map(NodeId));
    let change = Payload::of_membership(four.clone(), Bytes::new());
    raft.step(append(1, change), 0);
    assert_eq!(raft.membership(), &four);
    raft.step(append(2, Payload::Noop), 0);
    assert_eq!(raft.membership(), &founded(3).base.membership);
    // A membership that no leader proposes is rejected.
    let empty = Payload::of_membership(Membership::default(), Bytes::new());
    raft.step(append(3, empty), 0);
    assert_eq!(raft.status().last.term, 2);
}

#[test]
fn a_commit_of_another_term_does_not_commit_this_leaders_entry() {
    let mut raft = Raft::new(config(), founded(3), Rng::new(1), 0);
    raft.step(append(1, Payload::Noop), 0);
    raft.learn_commit(LogPosition { term: 2, index: 1 });
    assert_eq!(raft.commit(), 0);
    raft.learn_commit(LogPosition { term: 1, index: 2 });
    assert_eq!(raft.commit(), 1, "as far as the log reaches");
}
