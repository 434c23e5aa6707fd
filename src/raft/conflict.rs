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
//! * A leader compares the position in every acknowledgement with its own log.
//!
//! Once the leader has committed another entry, a majority has decided against the follower's. Then its state has
//! to be replaced by that of the leader. Until then it acknowledges nothing, and the next leader may have the
//! entry.
//!
//! A follower that contradicts its leader says so, and no longer counts as active. If a majority contradicts, the
//! leader's own state has to be replaced: it steps down, and does not campaign again.

use super::Entry;
use super::shared::SharedState;
use crate::types::{LogPosition, NodeId};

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
