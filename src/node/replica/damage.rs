//! Damaged tables: a replica whose state machine cannot read its own files.
//!
//! A read, an entry, a compaction or the scrub finds the damage. The replica then reports that it is not ready, and
//! has its state replaced by a snapshot from the leader:
//!
//! 1. If it leads, it transfers its leadership: first to the most suitable voter, then to each in turn. The successor
//!    may be damaged too, and would always pass it back.
//! 2. When another node leads, it marks its data directory and starts again (`data_dir/replacement`).
//! 3. It starts with its log and an empty state machine, and requests a snapshot from the leader. Until that is
//!    installed it votes and acknowledges entries, but applies none, accepts no requests as a leader, and serves
//!    no reads.
//!
//! A node that is the only voter continues with what it can read, and stops at an entry that it cannot apply.

use crate::{
    env::{rare, task::watch},
    machine::Reader,
    node::replica::{Replica, applier::ApplierJob},
    rpc::PeerBody,
    types::{Index, NodeId},
};

/// The damage of a replica's state machine.
pub(crate) struct StateDamage {
    /// Reports the damage that the storage engine finds by itself.
    reader: Reader,
    /// The reason why the replica is not ready; `None` while there is no damage.
    reason: watch::Sender<Option<String>>,
    /// True if the applier has stopped at an entry.
    is_blocked: bool,
    /// True while the state machine is empty and waits for a snapshot.
    lacks_state: bool,
    /// The number of ticks until the snapshot is requested again.
    request_in: u32,
    /// The voter to which this replica last transferred its leadership because of the damage.
    successor: Option<NodeId>,
}

impl StateDamage {
    /// Creates the state of a replica. `replaces` is the damage for which its state machine awaits a snapshot.
    pub(super) fn new(reader: Reader, replaces: Option<String>) -> Self {
        StateDamage {
            reader,
            is_blocked: false,
            lacks_state: replaces.is_some(),
            reason: watch::Sender::new(replaces),
            request_in: 0,
            successor: None,
        }
    }

    /// Returns a receiver of the reason why the replica is not ready.
    pub(crate) fn reason(&self) -> watch::Receiver<Option<String>> {
        self.reason.subscribe()
    }

    /// Returns true while the state machine is empty and waits for a snapshot.
    pub(super) fn lacks_state(&self) -> bool {
        self.lacks_state
    }

    /// Returns true while the replica cannot apply entries.
    pub(super) fn cannot_apply(&self) -> bool {
        self.lacks_state || self.is_blocked
    }

    /// Records that a snapshot has replaced the state machine.
    pub(super) fn repaired(&mut self) {
        if std::mem::take(&mut self.lacks_state) {
            rare::probe("a damaged state machine was replaced by a snapshot");
            tracing::info!("a snapshot has replaced the damaged state");
            self.reason.send_replace(None);
            self.successor = None;
        }
    }
}

impl Replica {
    /// Records damage of the state machine. `is_blocked` is true if the applier has stopped at an entry.
    pub(super) fn state_damaged(&mut self, reason: String, is_blocked: bool) {
        let shard = self.outbox.shard;
        if self.damage.reason.borrow().is_none() {
            tracing::error!("{shard}: {reason}; replacing the state by a snapshot from the leader");
            self.damage.reason.send_replace(Some(reason.clone()));
        }
        self.damage.is_blocked |= is_blocked;
        if self.damage.is_blocked && self.raft.membership().voters.len() == 1 {
            self.failure.report(format!("{shard}: {reason}"));
        }
    }

    /// Takes the next step towards a new state, if this one is damaged.
    pub(super) fn tick_damage(&mut self) {
        let Some(reason) = self.damage.reason.borrow().clone() else {
            if let Some(found) = self.damage.reader.damage() {
                self.state_damaged(found, false);
            }
            return;
        };
        if self.is_leader() {
            if !self.raft.is_transferring_leadership() {
                self.transfer_to_next_voter();
            }
            return;
        }
        let Some(leader) = self.raft.leader() else {
            return;
        };
        if !self.damage.lacks_state {
            self.applier_job(ApplierJob::ReplaceState(reason));
        } else if self.damage.request_in > 0 {
            self.damage.request_in -= 1;
        } else {
            self.damage.request_in = self.limits.election_ticks;
            self.outbox.send(leader, PeerBody::SnapshotRequest);
        }
    }

    /// Begins a transfer of leadership. The first one fails while no other voter is active; the next tick tries again.
    fn transfer_to_next_voter(&mut self) {
        let voters = self.raft.membership().voters.iter().copied();
        let others = voters.filter(|id| *id != self.outbox.node);
        let last = self.damage.successor;
        let next = last.and_then(|last| others.min_by_key(|id| (*id <= last, *id)));
        if let Ok(to) = self.raft.transfer_leadership(next) {
            self.damage.successor = Some(to);
        }
    }

    /// Returns the last entry that reads can rely on. Raft does not know that the state machine was replaced by an
    /// empty one.
    pub(super) fn applied(&self) -> Index {
        match self.damage.lacks_state() {
            true => 0,
            false => self.raft.brief().applied,
        }
    }

    /// Schedules a snapshot for a follower whose state machine is empty.
    pub(super) fn take_snapshot_request(&mut self, from: NodeId) {
        if self.is_leader() && self.raft.membership().contains(from) {
            let (base, now_us) = (self.raft.brief().first - 1, self.clock.now_us());
            self.transfers.ask(from, base, now_us);
        }
    }
}
