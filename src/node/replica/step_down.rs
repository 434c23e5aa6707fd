//! The transfer of leadership before a node stops. It continues to lead until another node does, so that clients
//! hardly notice.

use super::group::RaftGroup;
use crate::env::task::oneshot;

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
    /// Transfers leadership, if this replica leads, and notifies `done` at the end.
    pub(super) fn begin(&mut self, group: &mut RaftGroup, done: oneshot::Sender<()>) {
        let is_alone = group.raft.membership().voters.len() == 1;
        if is_alone || !group.is_leader() {
            let _ = done.send(());
            return;
        }
        self.waiters.push(done);
        self.waiting_ticks = 0;
        // If the transfer cannot begin yet, every tick tries again.
        let _ = group.raft.transfer_leadership(None);
    }

    /// Counts a tick.
    pub(super) fn tick(&mut self, group: &mut RaftGroup) {
        if self.waiters.is_empty() {
            return;
        }
        self.waiting_ticks += 1;
        if self.waiting_ticks > TIMEOUTS_MAX * group.limits.election_ticks {
            self.tell_all();
        } else if !group.raft.is_transferring_leadership() {
            // No follower is a successor for a moment after each check of the quorum.
            let _ = group.raft.transfer_leadership(None);
        }
    }

    /// Notifies the callers that wait for another leader, if there is one.
    pub(super) fn notify(&mut self, group: &RaftGroup) {
        if group.raft.leader().is_some() && !group.is_leader() {
            self.tell_all();
        }
    }

    fn tell_all(&mut self) {
        for waiter in self.waiters.drain(..) {
            let _ = waiter.send(());
        }
    }
}
