//! Reports of log entries that a disk has lost, and of peers with implausible messages.
//!
//! Raft repairs a log that lacks entries, as long as a majority has them. If a majority has committed other entries
//! instead, this replica's state is wrong. It is then rebuilt from the others, with its log.

use super::marks::{Repair, RepairCause};
use crate::{
    node::replica::{applier::ApplierJob, group::RaftGroup},
    raft::{LogConflict, Message},
    types::NodeId,
};

/// The losses that were reported last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReportedLosses {
    recovering: bool,
    /// True if the replica has begun without entries, as one of a data shard that returns to its node.
    has_returned: bool,
    conflict: Option<LogConflict>,
}

impl ReportedLosses {
    /// Reports a change of the losses that Raft knows of, and has a replica that contradicts a majority repaired.
    pub(crate) fn report(&mut self, group: &RaftGroup) {
        let brief = group.raft.brief();
        let losses = ReportedLosses {
            recovering: brief.recovering,
            has_returned: brief.recovering
                && match self.recovering {
                    true => self.has_returned,
                    false => group.can_move() && brief.last.index == 0,
                },
            conflict: brief.conflict,
        };
        let reported = *self;
        if losses == reported {
            return;
        }
        let shard = group.outbox.shard;
        if losses.has_returned && !reported.recovering {
            tracing::info!(
                "{shard}: this replica is empty, and votes once the leader has filled it"
            );
        } else if losses.recovering && !reported.recovering {
            tracing::error!(
                "{shard}: the disk has lost log entries after {}; this node does not campaign until the leader has \
                 restored them. If too few intact voters are left to elect one, restore a backup, or see \
                 `sisyphus force-new-cluster --skip-damaged-entries` (docs/recovery.md)",
                brief.last
            );
        } else if reported.recovering && !losses.recovering && !reported.has_returned {
            tracing::warn!("{shard}: all lost log entries are restored");
        }
        if let Some(conflict) = losses.conflict.filter(|_| losses != reported) {
            let reason = format!("{shard}: {}", describe(&conflict));
            let cause = RepairCause::Conflict;
            if !conflict.is_outvoted {
                tracing::error!("{reason}");
            } else if !(group.applier).offer(ApplierJob::Repair(Repair { cause, reason })) {
                // The applier is busy. The next step of Raft tries again.
                return;
            }
        }
        *self = losses;
    }
}

/// Reports the first message of a term that the cluster cannot have reached.
pub(crate) fn report_if_implausible(group: &RaftGroup, message: &Message) {
    let Message { from, term, .. } = message;
    if !group.raft.is_plausible(*term) && group.raft.brief().implausible_terms == 0 {
        let (shard, own) = (group.outbox.shard, group.raft.term());
        tracing::error!(
            "{shard}: ignored a message from {from} of term {term}, which cannot follow {own}: the peer is \
                 defective or no member, or the shard was recovered without this replica; further ones are ignored silently"
        );
    }
}

/// Describes a conflict for the log and the status.
fn describe(conflict: &LogConflict) -> String {
    let LogConflict {
        at,
        peer,
        is_outvoted,
    } = conflict;
    let peer = peer.map_or_else(|| "another node".to_owned(), |id: NodeId| id.to_string());
    match is_outvoted {
        true => format!(
            "a majority has committed another entry than the committed entry {at} of this node: other disks have \
             lost synced data, and acknowledged writes from there on may be lost"
        ),
        false => format!(
            "this node and {peer} have different logs at the committed entry {at}: a disk has lost synced data"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LogPosition;

    #[test]
    fn a_conflict_names_the_entry_and_the_consequence() {
        let mut conflict = LogConflict {
            at: LogPosition { term: 4, index: 10 },
            peer: Some(NodeId(2)),
            is_outvoted: false,
        };
        let text = describe(&conflict);
        assert!(text.contains("n2") && text.contains("10@4"), "{text}");
        conflict.is_outvoted = true;
        let text = describe(&conflict);
        assert!(text.contains("writes from there on may be lost"), "{text}");
    }
}
