//! The replica's part in snapshot transfers: it starts them, passes on their messages, and continues the log
//! after an installed snapshot.

use crate::{
    env::rare,
    node::replica::{Replica, applier::ApplierJob},
    raft::{Base, PeerState, PeerStatus},
    rpc::{LeaderResult, SnapshotAck},
    types::{LogPosition, NodeId, Term},
};

impl Replica {
    /// Returns true if `from` leads the current term of this node, and can have a snapshot as of `at`. Others are
    /// ignored, so that the state machine never contains entries of a later term.
    pub(super) fn leads(&self, from: NodeId, term: Term, at: LogPosition) -> bool {
        term == self.raft.term() && self.raft.leader() == Some(from) && at.term <= term
    }

    pub(super) fn take_ack(&mut self, from: NodeId, ack: SnapshotAck) {
        let raft = &self.raft;
        // Where the log is truncated, both have applied the same entries.
        let follows = |at: LogPosition| raft.base_at(at.index).is_none_or(|base| base.at == at);
        let now_us = self.clock.now_us();
        self.transfers.acknowledged(from, ack, follows, now_us);
    }

    /// Processes the installation of a snapshot. Requests whose entries are in the snapshot are answered with an
    /// unknown outcome.
    pub(super) fn installed(&mut self, base: Base) {
        let at = base.at;
        self.durable = at;
        self.damage.repaired();
        self.raft.install(base);
        self.reads.applied(at.index);
        self.forwards.applied(at.index);
        self.stop_tracing();
        for waiter in self.pending.up_to(at.index) {
            rare::probe("a pending request was covered by a snapshot");
            self.outbox.answer(
                waiter,
                LeaderResult::Unknown("its effect arrived in a snapshot".into()),
            );
        }
    }

    /// Begins the transfers that are due. If the applier is busy, the next tick tries again.
    pub(super) fn send_snapshots(&mut self) {
        if self.transfers.is_empty() || self.damage.cannot_apply() {
            return;
        }
        let progress = self.raft.status().progress;
        for peer in self.transfers.due(self.clock.now_us()) {
            let lacks = |peer: &PeerStatus| peer.state == PeerState::Snapshot;
            if !self.transfers.is_asked(peer) && !progress.get(&peer).is_some_and(lacks) {
                // The follower has caught up in another way.
                self.transfers.unwant(peer);
            } else if self.applier.capacity() > 1 {
                let (term, applied) = (self.raft.term(), self.raft.brief().applied);
                let outgoing = self.transfers.begin(peer, term, applied);
                self.applier_job(ApplierJob::SendSnapshot(outgoing));
            }
        }
    }

    /// Queues a job that can be postponed, and leaves room for a batch of entries. False if the queue is full.
    pub(super) fn applier_job(&self, job: ApplierJob) -> bool {
        self.applier.capacity() > 1 && self.applier.try_send(job).is_ok()
    }
}
