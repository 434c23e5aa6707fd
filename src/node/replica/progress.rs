//! The reports of a replica's progress: to the observer, to the log, and to callers on this node.

use super::group::RaftGroup;
use crate::{
    node::{
        Event,
        status::{RaftStatus, StatusCell},
    },
    raft::{Membership, Message},
    types::{Index, Term},
};

/// The published status of a replica, and the last reports.
pub(super) struct ProgressReports {
    /// The status that callers read.
    pub board: StatusCell,
    /// The last term that this node led, and the last commit index, as reported to the observer.
    seen: (Term, Index),
    /// The last membership that was reported to the observer.
    seen_members: Membership,
    /// The last term with a known leader, and the number of such terms in this process.
    led: (Term, u64),
    /// True while the replica is known to pause after leading without progress.
    is_pausing: bool,
}

impl ProgressReports {
    /// Creates the state of a replica that has reported nothing.
    pub fn new(board: StatusCell) -> Self {
        ProgressReports {
            board,
            seen: (0, 0),
            seen_members: Membership::default(),
            led: (0, 0),
            is_pausing: false,
        }
    }

    /// Reports changes of leadership, membership and commit index to the observer and to reads. It precedes the output of Raft,
    /// by which anyone else learns of them.
    pub fn observe(&mut self, group: &RaftGroup) {
        self.board.set_current(group.is_current_alone());
        let RaftGroup { raft, outbox, .. } = group;
        let (term, commit) = (raft.term(), raft.commit());
        if group.is_leader() && self.seen.0 != term {
            self.seen.0 = term;
            outbox.observe(Event::Leader { term });
        }
        if outbox.observer.is_some() && self.seen_members != *raft.membership() {
            self.seen_members = raft.membership().clone();
            let membership = &self.seen_members;
            outbox.observe(Event::Members { membership });
        }
        if self.seen.1 != commit {
            self.seen.1 = commit;
            outbox.observe(Event::Committed { index: commit });
        }
    }

    /// Reports a message that Raft is about to process. One of a later term may end a leadership and discard a membership
    /// that began in this very batch, so those are reported first.
    pub fn observe_arrival(&mut self, group: &RaftGroup, message: &Message) {
        if message.term > group.raft.term() {
            self.observe(group);
        }
        group.outbox.observe(Event::Received { message });
    }

    /// Publishes the status. `pending` counts the requests that wait for a leader or an entry.
    pub fn publish(&mut self, group: &RaftGroup, is_stalled: bool, pending: usize) {
        let term = group.raft.term();
        if let Some(leader) = group.raft.leader().filter(|_| self.led.0 < term) {
            self.led = (term, self.led.1 + 1);
            tracing::info!("{}: {leader} leads in term {term}", group.outbox.shard);
        }
        let was_pausing = std::mem::replace(&mut self.is_pausing, group.raft.is_pausing());
        if self.is_pausing && !was_pausing {
            tracing::warn!(
                "{}: stepping down, because the followers answer heartbeats, and larger messages are lost: check the MTU and the \
                 bandwidth of this node's link",
                group.outbox.shard
            );
        }
        let status = RaftStatus {
            is_stalled,
            lacks_state: group.applier.lacks_state(),
            leader_changes: self.led.1,
            pending: pending as u64,
            ..RaftStatus::of(&group.raft)
        };
        self.board.publish(status, || group.now_us());
    }
}
