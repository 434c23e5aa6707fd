//! Conflicts of committed entries.
//!
//! In a correct group every leader has all committed entries, so the committed part of two logs never differs.
//! It does if a disk has lost synced data without reporting it: too few replicas are left with an entry, and a
//! leader is elected without it. Raft cannot prevent this, but it must not continue silently. Otherwise the
//! replicas would apply different commands, or repeat the same messages forever.
//!
//! * A voter that knows of a committed entry which the candidate lacks says so, and the candidate gives up. Thus
//!   a replica with the entry is elected, if one is available, and nothing is lost.
//! * A follower compares the positions in every append with its committed entries, also those of an earlier process.
//! * A follower also compares the position of every read index, so it serves no read from a history that has lost.
//! * A leader compares the position in every acknowledgement with its own log.
//! * A replica that hears from two leaders of one term reports that, and leaps to end the term.
//!
//! A follower that contradicts its leader says so, acknowledges nothing, and no longer counts as active. If a majority
//! contradicts, the leader's own state has to be replaced: it steps down, and does not campaign again.
//!
//! Otherwise the follower's state is replaced, once the leader has committed another entry. Both entries may have been committed,
//! each in its own history. So the follower first waits for the patience of a roll call, in which a majority can outvote the leader.

use super::shared::SharedState;
use super::{Entry, Raft};
use crate::types::{LogPosition, NodeId, Term};

/// A committed entry that the log of another replica lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogConflict {
    /// The position of the entry, or of a later one that was acknowledged with it.
    pub at: LogPosition,
    /// The other replica: the leader, or on the leader the follower that has the entry. `None` if it is not known
    /// any more.
    pub peer: Option<NodeId>,
    /// A majority has committed another entry in its place. This replica's state is wrong, and must be replaced.
    pub is_outvoted: bool,
}

/// Evidence that acknowledged writes may be lost, for which the node keeps its files and raises the alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossFinding {
    /// A quorum has lost entries that no voter has, and this replica is among them.
    PassedOver {
        /// The end of the most recent log that is left.
        latest: LogPosition,
        /// The voter with that log.
        holder: NodeId,
    },
    /// A more recent log continues a history that this replica has lost.
    Unfetchable {
        /// The replica with that log.
        holder: NodeId,
    },
    /// A term has two leaders.
    SecondLeader {
        /// The term.
        term: Term,
        /// The leader that this replica heard from last.
        leader: NodeId,
    },
}

#[doc(hidden)]
impl Raft {
    /// Removes and returns the evidence of a loss. The node answers with [`loss_recorded`](Raft::loss_recorded).
    pub fn take_finding(&mut self) -> Option<LossFinding> {
        self.shared.finding.take()
    }

    /// Ends a term in which `leader` is the second one.
    pub(super) fn end_split_term(&mut self, leader: NodeId) {
        if self.shared.roll_call.is_enabled() {
            let term = self.shared.term;
            self.shared.finding = Some(LossFinding::SecondLeader { term, leader });
            self.leap(term);
        }
    }
}

impl SharedState {
    /// Returns the first committed entry of this replica that differs from a leader's log, of which `prev` and
    /// `entries` are a part.
    pub fn contradicted(&self, prev: LogPosition, entries: &[Entry]) -> Option<LogPosition> {
        let positions = std::iter::once(prev).chain(entries.iter().map(|entry| entry.at));
        let mut committed = positions.take_while(|at| at.index <= self.commit);
        committed.find_map(|at| self.log.other_entry(at))
    }

    /// Records a conflict. One that is decided remains.
    pub fn report_conflict(&mut self, conflict: LogConflict) {
        if !self.is_outvoted() {
            self.conflict = Some(conflict);
        }
    }

    /// Returns whether this replica's state contradicts what a majority has committed.
    pub fn is_outvoted(&self) -> bool {
        self.conflict.is_some_and(|conflict| conflict.is_outvoted)
    }

    /// Returns the position of the last entry that is known to be committed.
    pub fn committed(&self) -> LogPosition {
        let term = self.log.term_at(self.commit);
        LogPosition {
            term: term.expect("the commit index is in the log"),
            index: self.commit,
        }
    }
}
