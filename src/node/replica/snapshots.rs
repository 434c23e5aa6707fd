//! The leader's part in snapshot transfers: it starts them, passes on their messages, and keeps the log that follows them.

use super::{applier::ApplierJob, group::RaftGroup};
use crate::{
    node::replica::snapshot::schedule::SnapshotSchedule,
    raft::{PeerState, PeerStatus},
    rpc::SnapshotAck,
    types::{Index, LogPosition, NodeId},
};

/// The snapshots that a replica sends.
pub(super) struct Transfers {
    schedule: SnapshotSchedule,
}

impl Transfers {
    /// Creates the transfers of a process. Their numbers follow from its `incarnation`.
    pub fn new(incarnation: u64) -> Self {
        let schedule = SnapshotSchedule::new(incarnation);
        Transfers { schedule }
    }

    /// Schedules snapshots for followers whose entries are not in the log any more.
    pub fn wanted(&mut self, group: &RaftGroup, peers: Vec<NodeId>) {
        let (base, now_us) = (group.raft.brief().first - 1, group.now_us());
        for peer in peers {
            self.schedule.want(peer, base, now_us);
        }
        self.begin_due(group);
    }

    /// Schedules a snapshot for a follower whose state machine is empty.
    pub fn requested(&mut self, group: &RaftGroup, from: NodeId) {
        if group.is_leader() && group.raft.membership().contains(from) {
            let base = group.raft.brief().first - 1;
            self.schedule.ask(from, base, group.now_us());
        }
    }

    /// Begins the transfers that are due. If the applier is busy, the next tick tries again.
    pub fn begin_due(&mut self, group: &RaftGroup) {
        // A leader that has restarted may have applied nothing yet, and an empty state is no snapshot.
        if self.schedule.is_empty() || group.applier.cannot_apply() || group.applied() == 0 {
            return;
        }
        let progress = group.raft.status().progress;
        for peer in self.schedule.due(group.now_us()) {
            let lacks = |peer: &PeerStatus| peer.state == PeerState::Snapshot;
            let is_empty = self.schedule.is_asked(peer);
            if !is_empty && !progress.get(&peer).is_some_and(lacks) {
                // The follower has caught up in another way.
                self.schedule.unwant(peer);
            } else if group.applier.has_room() {
                let (term, applied) = (group.raft.term(), group.raft.brief().applied);
                let outgoing = self.schedule.begin(peer, term, applied);
                group.applier.offer(ApplierJob::SendSnapshot(outgoing));
            }
        }
    }

    /// Passes the acknowledgement of a receiver to its transfer.
    pub fn acknowledged(&mut self, group: &RaftGroup, from: NodeId, ack: SnapshotAck) {
        let raft = &group.raft;
        // Where the log is truncated, both have applied the same entries.
        let follows = |at: LogPosition| raft.base_at(at.index).is_none_or(|base| base.at == at);
        (self.schedule).acknowledged(from, ack, follows, group.now_us());
    }

    /// Records the end of the transfer `id`. `ok` is true if the peer has the snapshot.
    pub fn ended(&mut self, group: &mut RaftGroup, peer: NodeId, id: u64, ok: bool) {
        if self.schedule.end(peer, id, ok, group.now_us()) {
            group.raft.snapshot_ended(peer, ok);
        }
    }

    /// Ends all transfers, because this replica does not lead.
    pub fn clear(&mut self) {
        self.schedule.clear();
    }

    /// Returns the index after which followers that receive a snapshot need the log, if it is before `kept`.
    pub fn held(&mut self, group: &RaftGroup, kept: Index) -> Option<Index> {
        if self.schedule.is_empty() {
            return None;
        }
        let progress = group.raft.status().progress;
        let matched = |peer| progress.get(&peer).map(|peer| peer.matched);
        self.schedule.held(kept, matched, group.now_us())
    }
}
