//! Epochs: a group that has lost its majority for good continues from one surviving replica, at an operator's request.
//!
//! Each epoch has terms of its own, beyond what is plausible in the one before (`step.rs`). So the former replicas ignore the new
//! group, and keep their data unchanged, while the new group takes their messages for outdated ones.

use bytes::Bytes;

use super::role::Transition;
use super::step::TERM_STEP_MAX;
use super::{Entry, Membership, Payload, Raft};
use crate::types::{LogPosition, Term};

/// Returns the first term of an epoch. The first one has the number 0.
fn first_term(epoch: u32) -> Term {
    Term::from(epoch) * 2 * TERM_STEP_MAX
}

#[doc(hidden)]
impl Raft {
    /// Returns the number of the epoch that this replica is in.
    pub fn epoch(&self) -> u64 {
        self.shared.term / first_term(1)
    }

    /// Returns the first term of the epoch that this replica is in.
    pub(super) fn first_term_of_epoch(&self) -> Term {
        self.epoch() * first_term(1)
    }

    /// Returns the distance of a term from the first one of its epoch.
    pub fn within_epoch(term: Term) -> Term {
        term % first_term(1)
    }

    /// Returns whether a term is of an earlier epoch than this one.
    pub fn precedes_epoch(term: Term, epoch: u32) -> bool {
        term < first_term(epoch)
    }

    /// Has a replica without entries take part in an epoch. Others stay as they are.
    pub fn join_epoch(&mut self, epoch: u32) {
        if self.shared.log.last().index == 0 && Raft::precedes_epoch(self.shared.term, epoch) {
            let term = first_term(epoch);
            let leader = None;
            self.transition(Transition::Follow { term, leader });
        }
    }

    /// Makes this replica the only voter of an epoch, unless its log is empty or of that epoch. All of its entries will be committed,
    /// and those that it lacks are lost.
    pub fn begin_epoch(&mut self, epoch: u32) {
        let last = self.shared.log.last();
        if last.index == 0 || !Raft::precedes_epoch(last.term, epoch) {
            return;
        }
        let term = first_term(epoch).max(self.shared.term + 1);
        let leader = None;
        self.transition(Transition::Follow { term, leader });
        let shared = &mut self.shared;
        if shared.recovering.is_some() {
            shared.end_recovery();
        }
        shared.roll_call.settle();
        shared.log.append(Entry {
            at: LogPosition {
                term,
                index: last.index + 1,
            },
            payload: Payload::of_membership(Membership::of_voters([shared.id()]), Bytes::new()),
        });
    }
}
