//! The transfer of leadership before a node stops. It continues to lead until another node does, so that clients
//! hardly notice.

use crate::{env::task::oneshot, node::replica::Replica, rpc::LeaderResult, types::Index};

/// The number of election timeouts after which callers no longer wait for another leader.
const TIMEOUTS_MAX: u32 = 2;

/// The progress of stepping down.
#[derive(Debug, Default)]
pub(crate) struct StepDown {
    /// Notified when another node leads, or after a timeout.
    waiters: Vec<oneshot::Sender<()>>,
    /// The number of ticks that they have waited.
    waiting_ticks: u32,
}

impl StepDown {
    fn tell_all(&mut self) {
        for waiter in self.waiters.drain(..) {
            let _ = waiter.send(());
        }
    }
}

impl Replica {
    /// Transfers leadership, if this replica leads, and notifies `done` at the end.
    pub(crate) fn step_down(&mut self, done: oneshot::Sender<()>) {
        let is_alone = self.raft.membership().voters.len() == 1;
        if is_alone || !self.is_leader() {
            let _ = done.send(());
            return;
        }
        self.step_down.waiters.push(done);
        self.step_down.waiting_ticks = 0;
        // If the transfer cannot begin yet, every tick tries again.
        let _ = self.raft.transfer_leadership(None);
    }

    /// Counts a tick.
    pub(crate) fn tick_step_down(&mut self) {
        if self.disk.has_stalled_after_transfer() && !self.is_leader() {
            self.release_callers();
        }
        let step_down = &mut self.step_down;
        if step_down.waiters.is_empty() {
            return;
        }
        step_down.waiting_ticks += 1;
        if step_down.waiting_ticks > TIMEOUTS_MAX * self.limits.election_ticks {
            step_down.tell_all();
        } else if !self.raft.is_transferring_leadership() {
            // No follower is a successor for a moment after each check of the quorum.
            let _ = self.raft.transfer_leadership(None);
        }
    }

    /// Informs the callers of commands that this replica proposed as a leader. The next leader may commit them, but
    /// this replica will not apply them soon.
    fn release_callers(&mut self) {
        for waiter in self.pending.up_to(Index::MAX - 1) {
            let reason = "the disk of the former leader has stalled";
            self.outbox
                .answer(waiter, LeaderResult::Unknown(reason.into()));
        }
    }

    /// Notifies the callers that wait for another leader, if there is one.
    pub(crate) fn notify_stepped_down(&mut self) {
        if self.raft.leader().is_some() && !self.is_leader() {
            self.step_down.tell_all();
        }
    }

    pub(super) fn is_leader(&self) -> bool {
        self.raft.leader() == Some(self.outbox.node)
    }
}
