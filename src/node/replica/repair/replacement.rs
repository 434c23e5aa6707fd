//! The replacement of a state by a snapshot. A wrong state is given up at once, and begins at step 3.
//!
//! A read, an entry, a compaction or the scrub finds damaged files. The replica then reports that it is not ready, and
//! has its state replaced by a snapshot from the leader:
//!
//! 1. If it leads, it transfers its leadership: first to the most suitable voter, then to each in turn. The successor
//!    may be damaged too, and would always pass it back ([`Successors`]).
//! 2. When another node leads, it is marked in the data directory, and starts again (`data_dir/repair_marks`).
//! 3. It starts with its log and an empty state machine, and requests a snapshot from the leader. Until that is
//!    installed it votes and acknowledges entries, but applies none, accepts no requests as a leader, and serves
//!    no reads.
//!
//! A node that is the only voter continues with what it can read, and stops at an entry that it cannot apply.

use super::successors::Successors;
use crate::{
    env::{
        rare,
        task::{Sender, watch},
    },
    lsm::LsmError,
    machine::{MachineError, Reader},
    node::{
        FailureReason,
        data_dir::repair_marks::{Repair, RepairCause},
        replica::{applier::ApplierJob, group::RaftGroup, inputs::StageCompletion},
    },
    rpc::PeerBody,
    types::ShardId,
};

/// Reports that a task has failed to read the whole state for a `purpose`. Unless the next read may succeed, the state is damaged:
/// it could never be verified, and as a leader's it would leave followers behind for good.
pub(crate) async fn report_unreadable(
    shard: ShardId,
    purpose: &str,
    error: &MachineError,
    done: &Sender<StageCompletion>,
) {
    let reason = FailureReason::of(error.clone()).after(format!("{purpose} cannot be read"));
    if let MachineError::Storage(LsmError::Disk(_) | LsmError::Closed) = error {
        return tracing::warn!("{shard}: {reason}");
    }
    let is_blocked = false;
    // A closed channel means that the node is stopping.
    let _ = (done.send(StageCompletion::StateDamaged { reason, is_blocked })).await;
}

/// The damage of a replica's state machine.
pub(crate) struct StateDamage {
    /// Reports the damage that the storage engine finds by itself.
    reader: Reader,
    /// The reason why the replica is not ready; `None` while there is no damage.
    reason: watch::Sender<Option<String>>,
    /// The same with its origin.
    found: Option<FailureReason>,
    /// The number of ticks until the snapshot is requested again.
    request_in: u32,
    /// The voters to which this replica has transferred its leadership because of the damage.
    successors: Successors,
}

impl StateDamage {
    /// Creates the state of a replica. `replaces` is the damage for which its state machine awaits a snapshot.
    pub fn new(reader: Reader, replaces: Option<String>) -> Self {
        StateDamage {
            reader,
            found: replaces.clone().map(Into::into),
            reason: watch::Sender::new(replaces),
            request_in: 0,
            successors: Successors::default(),
        }
    }

    /// Returns a receiver of the reason why the replica is not ready.
    pub fn reason(&self) -> watch::Receiver<Option<String>> {
        self.reason.subscribe()
    }

    /// Records that a snapshot has replaced the state machine.
    pub fn installed(&mut self, group: &mut RaftGroup) {
        if group.applier.installed() {
            rare::probe("a damaged state machine was replaced by a snapshot");
            tracing::info!(
                "{}: a snapshot has replaced the damaged state",
                group.outbox.shard
            );
            self.reason.send_replace(None);
            self.found = None;
            self.successors = Successors::default();
        }
    }

    /// Records damage of the state machine.
    pub fn found(&mut self, group: &RaftGroup, reason: FailureReason) {
        let shard = group.outbox.shard;
        if self.found.is_none() {
            tracing::error!("{shard}: {reason}; replacing the state by a snapshot from the leader");
            self.reason.send_replace(Some(reason.text.clone()));
            self.found = Some(reason.clone());
        }
        if group.applier.is_blocked() && group.raft.membership().voters.len() == 1 {
            group.failure.report(reason.after(shard));
        }
    }

    /// Takes the next step towards a new state, if this one is damaged.
    pub fn tick(&mut self, group: &mut RaftGroup) {
        let reported = group.findings.damaged.lock().remove(&group.outbox.shard);
        if let Some(reason) = reported {
            self.found(group, reason);
        }
        group.raft.keep_voters(self.found.is_some());
        let Some(reason) = self.found.clone() else {
            if let Some(error) = self.reader.damage_error() {
                self.found(group, FailureReason::of_shared(error));
            }
            return;
        };
        (self.successors).tick(group.raft.term(), group.limits.election_ticks);
        if group.is_leader() {
            if !group.raft.is_transferring_leadership() {
                self.transfer_to_next_voter(group);
            }
            return;
        }
        let Some(leader) = group.raft.leader() else {
            return;
        };
        if !group.applier.lacks_state() {
            let cause = RepairCause::Damage;
            (group.applier).offer(ApplierJob::Repair(Repair { cause, reason }));
        } else if self.request_in > 0 {
            self.request_in -= 1;
        } else {
            self.request_in = group.limits.election_ticks;
            group.outbox.send(leader, PeerBody::SnapshotRequest);
        }
    }

    /// Begins a transfer of leadership. The first one fails while no other voter is active; the next tick tries again.
    fn transfer_to_next_voter(&mut self, group: &mut RaftGroup) {
        let voters = group.raft.membership().voters.iter().copied();
        let others = voters.filter(|id| *id != group.outbox.node);
        let next = self.successors.next(others);
        if (next.is_some() || self.successors.is_empty())
            && let Ok(to) = group.raft.transfer_leadership(next)
        {
            self.successors.asked(to, group.raft.term());
        }
    }
}
