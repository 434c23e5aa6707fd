//! The reports of a replica's progress: to the observer, to callers on this node, and to those that wait for a leader.

use super::Replica;
use crate::node::{Event, status::RaftStatus};

impl Replica {
    /// Reports changes of leadership, membership and commit index to the observer.
    pub(super) fn observe_progress(&mut self) {
        let (term, commit) = (self.raft.term(), self.raft.commit());
        if self.raft.leader() == Some(self.outbox.node) && self.seen.0 != term {
            self.seen.0 = term;
            self.outbox.observe(Event::Leader { term });
        }
        if self.outbox.observer.is_some() && self.seen_members != *self.raft.membership() {
            self.seen_members = self.raft.membership().clone();
            let membership = &self.seen_members;
            self.outbox.observe(Event::Members { membership });
        }
        if self.seen.1 != commit {
            self.seen.1 = commit;
            self.outbox.observe(Event::Committed { index: commit });
        }
    }

    /// Returns true while this replica applies no new entries.
    pub(super) fn is_stalled(&self) -> bool {
        self.spares_disk() || self.disk.has_stalled() || self.damage.cannot_apply()
    }

    /// Publishes the status, and processes queued requests after a change of leader.
    pub(super) fn publish(&mut self) {
        let term = self.raft.term();
        if let Some(leader) = self.raft.leader().filter(|_| self.led.0 < term) {
            self.led = (term, self.led.1 + 1);
            tracing::info!("{}: {leader} leads in term {term}", self.outbox.shard);
        }
        // During a transfer of leadership no node accepts commands. They wait for the next leader.
        let leader = self
            .raft
            .leader()
            .filter(|_| !self.raft.is_transferring_leadership());
        let status = RaftStatus {
            is_stalled: self.is_stalled(),
            lacks_state: self.damage.lacks_state(),
            leader_changes: self.led.1,
            pending: (self.pending.len() + self.forwards.waiting()) as u64,
            ..RaftStatus::of(&self.raft)
        };
        self.board.publish(status, || self.clock.now_us());
        self.report_losses();
        self.notify_stepped_down();
        if !self.forwards.route_changed((term, leader)) {
            return;
        }
        self.release_orphans();
        if leader.is_some() {
            for request in self.forwards.unpark() {
                self.request(request);
            }
            for id in self.reads.waiting() {
                self.ask(id);
            }
        }
    }
}
