//! Reports of log entries that a disk has lost, and of peers with implausible messages.
//!
//! Raft repairs a log that lacks entries, as long as a majority has them. If a majority has committed other entries
//! instead, this replica's state is wrong. It is then rebuilt from the others, with its log. If acknowledged entries may be in no
//! log any more, the node keeps the evidence and raises the alarm, and the shard continues.

use crate::{
    node::{
        data_dir::repair_marks::{EVIDENCE, Repair, RepairCause},
        replica::{applier::ApplierJob, group::RaftGroup},
        shard::SYSTEM,
    },
    raft::{LogConflict, LossFinding, Message},
    types::NodeId,
};

/// The losses that were reported last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReportedLosses {
    recovering: bool,
    /// True if the replica has begun without entries, as one of a data shard that returns to its node.
    has_returned: bool,
    conflict: Option<LogConflict>,
    /// The finding that the applier had no room for.
    unrecorded: Option<LossFinding>,
}

impl ReportedLosses {
    /// Reports a change of the losses that Raft knows of, and has a replica that contradicts a majority repaired.
    pub(crate) fn report(&mut self, group: &mut RaftGroup) {
        self.record_finding(group);
        show_match(group);
        let brief = group.raft.brief();
        let losses = ReportedLosses {
            recovering: brief.recovering,
            has_returned: brief.recovering
                && match self.recovering {
                    true => self.has_returned,
                    false => group.can_move() && brief.last.index == 0,
                },
            conflict: brief.conflict,
            unrecorded: self.unrecorded,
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
                "{shard}: the disk has lost log entries after {}; a leader will restore them. If too few intact voters are \
                 left to elect one, start all of them: the most recent log then leads (docs/recovery.md)",
                brief.last
            );
        } else if reported.recovering && !losses.recovering && !reported.has_returned {
            tracing::warn!("{shard}: all lost log entries are restored");
        }
        if let Some(conflict) = losses.conflict.filter(|_| losses != reported) {
            let reason = format!("{shard}: {}", describe(&conflict)).into();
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

    /// Has the applier keep the evidence of lost writes, if Raft has found some.
    fn record_finding(&mut self, group: &mut RaftGroup) {
        let Some(finding) = group.raft.take_finding().or(self.unrecorded.take()) else {
            return;
        };
        let reason = format!(
            "{}: {}; acknowledged writes may be lost",
            group.outbox.shard,
            describe_finding(finding)
        );
        if group.applier.offer(ApplierJob::RecordLoss(reason.clone())) {
            tracing::error!("{reason}; see the directory {EVIDENCE} and docs/recovery.md");
        } else {
            self.unrecorded = Some(finding);
        }
    }

    /// Has the alarm raised, and lets Raft continue, because the evidence of a loss is kept.
    pub(crate) fn recorded(group: &mut RaftGroup) {
        group.raft.loss_recorded();
        group.findings.loss.notify_one();
    }
}

/// Tells the node whether the log of a data replica is known to match its leader's.
fn show_match(group: &RaftGroup) {
    let (unmatched, shard) = (&group.findings.unmatched, group.outbox.shard);
    if group.contradicts_leader() {
        unmatched.set(shard, shard != SYSTEM);
    } else if unmatched.has(shard) && group.follows_current_leader() {
        unmatched.set(shard, false);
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

/// Describes the evidence of a loss.
fn describe_finding(finding: LossFinding) -> String {
    match finding {
        LossFinding::PassedOver { latest, holder } => format!(
            "the disks of a majority have lost log entries, so the log of {holder} continues after entry {latest}"
        ),
        LossFinding::Unfetchable { holder } => {
            format!("{holder} has later entries, which do not continue the log of this node")
        }
        LossFinding::SecondLeader { term, leader } => {
            format!("{leader} is the second leader of term {term}, so a disk has lost a vote")
        }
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
