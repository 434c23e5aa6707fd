//! The invariants that are checked after every step.
//!
//! * [`ledger`] checks log matching.
//! * [`members`] determines quorums.
//! * [`promises`] checks that promises are durable.
//! * [`tally`] counts events.
//!
//! This module checks elections, commitment, application and reads. A check costs as much as a step changes,
//! not as much as there is, so that a hundred thousand schedules take seconds.

mod ledger;
mod members;
mod promises;
mod tally;

use std::collections::BTreeMap;

use sisyphus_base::types::{Index, LogPosition, NodeId, Term};
use sisyphus_raft::{Entry, HardState, Membership, Message, Raft, ReplicaStatus, RoleName};

use crate::cluster::Replica;
use ledger::Ledger;
use promises::Promises;
pub use tally::Tally;

/// The recorded state of the whole schedule.
pub struct Oracle {
    leaders: BTreeMap<Term, NodeId>,
    ledger: Ledger,
    promises: Promises,
    /// The committed entries from index 1 on, and the term in which each was committed.
    committed: Vec<(LogPosition, Term)>,
    /// Each replica since its start, as of its last check.
    seen: BTreeMap<NodeId, ReplicaStatus>,
    /// Reads in progress: the replica, and the commit index when they began.
    reads: BTreeMap<u64, (NodeId, Index)>,
    /// The clocks exceed their drift bound, so stale reads by leases are counted instead of rejected.
    pub clocks_unbounded: bool,
    /// A replica has reported a loss, or was rolled back. A second history may begin, so only liveness is checked.
    pub may_fork: bool,
    /// The number of events so far.
    pub tally: Tally,
}

impl Oracle {
    pub fn new(founders: Membership) -> Self {
        Oracle {
            leaders: BTreeMap::new(),
            ledger: Ledger::new(founders),
            promises: Promises::default(),
            committed: Vec::new(),
            seen: BTreeMap::new(),
            reads: BTreeMap::new(),
            clocks_unbounded: false,
            may_fork: false,
            tally: Tally::default(),
        }
    }

    /// Returns the highest known commit index.
    pub fn committed(&self) -> Index {
        self.committed.len() as Index
    }

    pub fn started(&mut self, id: NodeId) {
        self.seen.remove(&id);
        self.ledger.reset(id);
    }

    pub fn crashed(&mut self, id: NodeId) {
        self.reads.retain(|_, (node, _)| *node != id);
    }

    pub fn read_began(&mut self, id: NodeId, read: u64) {
        self.reads.insert(read, (id, self.committed()));
    }

    /// Checks linearizability: a read observes everything that was committed when it began.
    pub fn reads_ended(&mut self, answered: &[(u64, Index)], lost: &[u64]) {
        if self.may_fork {
            return;
        }
        for (read, index) in answered {
            let (id, expected) = self.reads.remove(read).expect("a read is answered once");
            assert!(
                *index >= expected || self.clocks_unbounded,
                "read {read} at {id} sees {index}, but {expected} was committed when it began"
            );
            self.tally.stale += u64::from(*index < expected);
            self.tally.reads += 1;
        }
        for read in lost {
            self.reads
                .remove(read)
                .expect("an answered read is not lost");
        }
    }

    /// Checks state machine safety (§5.4.3): every replica applies the committed entries.
    pub fn applied(&mut self, id: NodeId, entries: &[Entry]) {
        if self.may_fork {
            return;
        }
        for Entry { at, payload } in entries {
            let committed = self.committed.get(at.index as usize - 1);
            let committed = committed.map(|(position, _)| position);
            assert_eq!(committed, Some(at), "{id} applies what is not committed");
            assert_eq!(self.ledger.payload(*at), payload, "{id} applies other data");
        }
    }

    /// Checks a message that is sent.
    pub fn sent(&mut self, message: &Message, replicas: &BTreeMap<NodeId, Replica>) {
        if self.may_fork {
            return;
        }
        self.promises.sent(message, replicas, &self.ledger);
    }

    /// Checks a replica after a step.
    pub fn observe(&mut self, id: NodeId, replicas: &BTreeMap<NodeId, Replica>) {
        if self.may_fork {
            return;
        }
        let Some(raft) = &replicas[&id].raft else {
            return;
        };
        let status = raft.brief();
        let before = self.seen.get(&id);
        if before == Some(&status) {
            return;
        }
        let before = self.seen.insert(id, status.clone());
        if let Some(before) = &before {
            check_monotonicity(before, &status);
        }
        let last = before.as_ref().map(|b| b.last);
        if last != Some(status.last) {
            self.ledger.look(id, raft);
            self.check_membership(raft, &status);
        }
        let commit = before.as_ref().map_or(0, |b| b.commit);
        if status.commit > commit {
            // A commit may end a joint membership in the same step, which was in force before.
            let counted = last.unwrap_or(status.last);
            self.check_committed(raft, commit, &status, counted, replicas);
        }
        let led = |b: &ReplicaStatus| b.role == RoleName::Leader && b.term == status.term;
        if status.role == RoleName::Leader && !before.as_ref().is_some_and(&led) {
            self.check_election(raft, &status, &replicas[&id]);
        }
        if let Some(before) = before.filter(led) {
            self.check_membership_change(&before, &status);
        }
    }

    /// Checks all replicas completely, including state that should not have changed.
    pub fn observe_all(&mut self, replicas: &BTreeMap<NodeId, Replica>) {
        if self.may_fork {
            return;
        }
        for (id, replica) in replicas {
            if let Some(raft) = &replica.raft {
                self.ledger.look_at_all(*id, raft);
                let status = raft.brief();
                self.check_membership(raft, &status);
                self.check_committed(raft, 0, &status, status.last, replicas);
            }
        }
    }

    /// Checks that the last membership of a log is in force, committed or not (thesis §4.1).
    fn check_membership(&self, raft: &Raft, status: &ReplicaStatus) {
        if let Some(said) = self.ledger.logged_membership(status.last) {
            assert_eq!(raft.membership(), said, "at {}", status.id);
        }
    }

    /// Checks that a membership change begins only after the previous one is complete, and that the leader
    /// knows of all earlier ones (thesis §4.1, and its correction of 2015).
    fn check_membership_change(&self, before: &ReplicaStatus, status: &ReplicaStatus) {
        let earlier = self.ledger.membership_index(before.last);
        if self.ledger.membership_index(status.last) > earlier {
            let (id, due) = (status.id, earlier.max(self.ledger.begin(status.term)));
            assert!(
                status.commit >= due,
                "{id} changes members before {due} is committed"
            );
        }
    }

    /// Checks election safety (§5.2), and leader completeness: the leader has everything that was committed
    /// in earlier terms (§5.4). A late winner of an old term may lack later entries.
    fn check_election(&mut self, raft: &Raft, status: &ReplicaStatus, replica: &Replica) {
        let earlier = self.leaders.insert(status.term, status.id);
        self.tally.elected += 1;
        let ReplicaStatus { id, term, .. } = *status;
        assert_eq!(earlier, None, "two leaders in term {term}");
        let before = raft
            .position(status.last.index - 1)
            .expect("a no-op was added");
        let membership = self.ledger.membership(before);
        let own = HardState {
            term,
            vote: Some(id),
        };
        assert_eq!(replica.image.hard_state, own, "{id} leads before its vote");
        let voted = |voter| voter == id || self.promises.has_voted(term, voter, id);
        assert!(
            members::are_quorum(membership, voted),
            "{id} leads {term} unelected"
        );
        let due = self
            .committed
            .partition_point(|(_, term)| *term < status.term);
        assert!(status.last.index >= due as Index, "{id} lacks entries");
        for (committed, _) in self.committed[..due].iter().skip(status.first as usize - 1) {
            let held = raft.position(committed.index);
            assert_eq!(held, Some(*committed), "{id} leads without it");
        }
    }

    /// Checks that committed entries never change, and that a quorum holds them durably from the first moment
    /// on. It covers the entries after `after` that a replica knows to be committed. `counted` is the end of
    /// its log when it counted the quorum, if it did.
    fn check_committed(
        &mut self,
        raft: &Raft,
        after: Index,
        status: &ReplicaStatus,
        counted: LogPosition,
        replicas: &BTreeMap<NodeId, Replica>,
    ) {
        let base = status.first - 1;
        for index in base.max(after + 1).max(1)..=status.commit {
            let position = raft.position(index).expect("what is committed is there");
            match self.committed.get(index as usize - 1) {
                Some((known, _)) => assert_eq!(*known, position, "at {}", status.id),
                None => {
                    assert_eq!(index, self.committed() + 1, "a gap");
                    let membership = self.ledger.membership(counted);
                    // A damaged disk may have counted before it lost the entry.
                    let holds = |id| {
                        let replica: &Replica = &replicas[&id];
                        replica.has_durably(position) || replica.image.damaged
                    };
                    let safe = members::are_quorum(membership, holds);
                    assert!(safe, "{position} is not on a quorum of {membership:?}");
                    self.committed.push((position, status.term));
                    self.tally.committed += 1;
                }
            }
        }
    }
}

/// Checks that the indexes and term of a process never decrease, and that its vote does not change within a
/// term.
fn check_monotonicity(before: &ReplicaStatus, now: &ReplicaStatus) {
    assert!(now.term >= before.term, "the term goes back");
    assert!(now.commit >= before.commit, "the commit index goes back");
    assert!(now.applied >= before.applied, "the applied index goes back");
    let changed = now.term == before.term && before.vote.is_some() && now.vote != before.vote;
    assert!(!changed, "{} votes twice in term {}", now.id, now.term);
}
