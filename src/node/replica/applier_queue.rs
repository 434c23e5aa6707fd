//! The replica's end of the applier's queue. The applier has one batch of entries at a time, and always room for it.

use super::applier::ApplierJob;
use crate::{env::task::Sender, node::waiter::Waiter, raft::Entry};

/// The input of the applier, and its condition.
pub(crate) struct ApplierQueue {
    jobs: Sender<ApplierJob>,
    /// True while the applier has a batch.
    is_busy: bool,
    /// True if the applier has stopped at an entry.
    is_blocked: bool,
    /// True while the state machine is empty and waits for a snapshot.
    lacks_state: bool,
}

impl ApplierQueue {
    /// Creates the queue of an idle applier.
    pub fn new(jobs: Sender<ApplierJob>, lacks_state: bool) -> Self {
        ApplierQueue {
            jobs,
            is_busy: false,
            is_blocked: false,
            lacks_state,
        }
    }

    /// Returns true if the applier can take a batch now.
    pub fn accepts_batch(&self) -> bool {
        !self.is_busy && !self.cannot_apply()
    }

    /// Passes on a batch of committed entries with their waiters.
    pub fn apply(&mut self, batch: Vec<(Entry, Option<Waiter>)>) {
        self.is_busy = true;
        // The queue has room unless the replica is stopping.
        let _ = self.jobs.try_send(ApplierJob::Apply(batch));
    }

    /// Records that the batch is applied.
    pub fn applied(&mut self) {
        self.is_busy = false;
    }

    /// Returns true if there is room for a job beside a batch.
    pub fn has_room(&self) -> bool {
        self.jobs.capacity() > 1
    }

    /// Queues a job that can be postponed. False if there is no room.
    pub fn offer(&self, job: ApplierJob) -> bool {
        self.has_room() && self.jobs.try_send(job).is_ok()
    }

    /// Records that the applier has stopped at an entry.
    pub fn block(&mut self) {
        self.is_blocked = true;
    }

    /// Returns true if the applier has stopped at an entry.
    pub fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// Returns true while the state machine is empty and waits for a snapshot.
    pub fn lacks_state(&self) -> bool {
        self.lacks_state
    }

    /// Records that a snapshot is installed. True if the state machine has waited for one.
    pub fn installed(&mut self) -> bool {
        std::mem::take(&mut self.lacks_state)
    }

    /// Returns true while no entry can be applied.
    pub fn cannot_apply(&self) -> bool {
        self.lacks_state || self.is_blocked
    }
}
