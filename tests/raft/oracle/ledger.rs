//! A record of all entries that were ever in a log, and of their predecessors.
//!
//! Checking a whole log after every step would make the cost quadratic in the length of a schedule. A log
//! changes from some index on, so it is checked from its end back to the first position that it already had
//! at the last check. The rest is checked at the end of each phase.

use std::collections::BTreeMap;
use std::sync::Arc;

use sisyphus_base::types::{Index, LogPosition, NodeId, Term};
use sisyphus_raft::{Entry, Membership, NewMembership, Payload, Raft};

use super::members;

/// Every entry that any log contained, and the logs as of their last check.
pub struct Ledger {
    /// The membership as long as no entry contains one.
    founders: Membership,
    /// The entries of different terms by index, from 1.
    entries: Vec<Vec<Known>>,
    /// The terms of each replica's log by index, from 1; 0 where it was not checked.
    logs: BTreeMap<NodeId, Vec<Term>>,
    /// The index at which each term began.
    begins: BTreeMap<Term, Index>,
}

/// An entry at some index.
struct Known {
    term: Term,
    /// The term of the previous entry.
    prev: Term,
    payload: Payload,
    /// The last membership in a log that ends here; `None` if that is the founders'.
    membership: Option<Said>,
}

/// A membership, and the index of its entry.
type Said = (Index, Arc<NewMembership>);

impl Ledger {
    pub fn new(founders: Membership) -> Self {
        Ledger {
            founders,
            entries: Vec::new(),
            logs: BTreeMap::new(),
            begins: BTreeMap::new(),
        }
    }

    /// Discards the last check of a replica that has restarted.
    pub fn reset(&mut self, id: NodeId) {
        self.logs.remove(&id);
    }

    /// Checks log matching (§5.3) for what changed in a replica's log: logs that share a position share
    /// everything before it.
    pub fn look(&mut self, id: NodeId, raft: &Raft) {
        let mut seen = self.logs.remove(&id).unwrap_or_default();
        let last = raft.brief().last.index;
        seen.resize(last as usize, 0);
        let is_new = |entry: &&Entry| seen[entry.at.index as usize - 1] != entry.at.term;
        let changed: Vec<&Entry> = raft.entries().rev().take_while(is_new).collect();
        let mut index = last - changed.len() as Index;
        for entry in changed.into_iter().rev() {
            index += 1;
            assert_eq!(entry.at.index, index, "indexes are consecutive");
            seen[index as usize - 1] = entry.at.term;
            self.check(raft, entry);
        }
        self.logs.insert(id, seen);
    }

    /// Checks log matching for the whole log.
    pub fn look_at_all(&mut self, id: NodeId, raft: &Raft) {
        self.reset(id);
        self.look(id, raft);
    }

    fn check(&mut self, raft: &Raft, entry: &Entry) {
        let LogPosition { term, index } = entry.at;
        let prev = raft.position(index - 1).expect("what an entry follows");
        match self.find(entry.at) {
            None => self.enter(entry, prev),
            Some(known) => {
                assert_eq!(known.payload, entry.payload, "two entries at {}", entry.at);
                assert_eq!(known.prev, prev.term, "two logs lead to {}", entry.at);
            }
        }
        let begin = self.begins.entry(term).or_insert(index);
        *begin = index.min(*begin);
    }

    /// Adds an entry that no log contained before.
    fn enter(&mut self, entry: &Entry, prev: LogPosition) {
        let before = self.find(prev).and_then(|known| known.membership.clone());
        let membership = match &entry.payload {
            Payload::Membership(new) => {
                let before = before.as_ref();
                let before = before.map_or(&self.founders, |(_, said)| &said.membership);
                let overlap = members::overlap(before, &new.membership);
                assert!(overlap, "quorums of {before:?} miss some of {new:?}");
                Some((entry.at.index, new.clone()))
            }
            Payload::Noop | Payload::Command { .. } => before,
        };
        let index = entry.at.index as usize;
        if self.entries.len() < index {
            self.entries.resize_with(index, Vec::new);
        }
        self.entries[index - 1].push(Known {
            term: entry.at.term,
            prev: prev.term,
            payload: entry.payload.clone(),
            membership,
        });
    }

    /// Returns the position at `index` in the log of the leader of `term`, present or future: it only grows
    /// by entries of its term. `None` before there was such a leader.
    pub fn of_leader(&self, term: Term, index: Index) -> Option<LogPosition> {
        let begin = *self.begins.get(&term)?;
        let mut at = LogPosition { term, index: begin };
        while at.index > index {
            let term = self.known(at).prev;
            at = LogPosition {
                term,
                index: at.index - 1,
            };
        }
        Some(LogPosition { index, ..at })
    }

    /// Returns the payload of the entry at `at`, which some log contained.
    pub fn payload(&self, at: LogPosition) -> &Payload {
        &self.known(at).payload
    }

    /// Returns the membership of a log that ends at `last`, if an entry contains it.
    pub fn logged_membership(&self, last: LogPosition) -> Option<&Membership> {
        let (_, said) = self.find(last)?.membership.as_ref()?;
        Some(&said.membership)
    }

    /// Returns the index of that entry, or 0 if there is none.
    pub fn membership_index(&self, last: LogPosition) -> Index {
        let said = self.find(last).and_then(|known| known.membership.as_ref());
        said.map_or(0, |(index, _)| *index)
    }

    /// Returns the index at which the leader of `term` began.
    pub fn begin(&self, term: Term) -> Index {
        self.begins[&term]
    }

    /// Returns the membership of a founder whose log ends at `last`.
    pub fn membership(&self, last: LogPosition) -> &Membership {
        self.logged_membership(last).unwrap_or(&self.founders)
    }

    fn find(&self, at: LogPosition) -> Option<&Known> {
        let known = self.entries.get((at.index as usize).checked_sub(1)?)?;
        known.iter().find(|known| known.term == at.term)
    }

    fn known(&self, at: LogPosition) -> &Known {
        self.find(at).expect("an entry of some log")
    }
}
