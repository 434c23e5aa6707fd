//! The replica's end of the log writer's queue. The log writer has one batch of each replica at a time.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use super::{group::RaftGroup, membership::last_members};
use crate::{
    cluster::Roster,
    env::task::{Sender, watch},
    node::log_store::writer::{JOBS_PER_REPLICA, WriterJob},
    raft::{Base, Persist},
    types::{Index, ShardId},
};

/// The input of the log writer, as one replica uses it.
pub(super) struct LogQueue {
    jobs: Sender<WriterJob>,
    /// True while the log writer has a batch of this replica.
    is_busy: bool,
    /// The last entry that keeps an old segment, as the log writer reports it.
    pinned: Arc<AtomicU64>,
    /// The time before which the log is not copied forward again, in microseconds.
    copy_us: u64,
    /// Publishes the membership of the last entry in the log that contains a list of members.
    pending_roster: watch::Sender<Roster>,
}

impl LogQueue {
    /// Creates the queue of a log whose last membership is `pending_roster`.
    pub fn new(jobs: Sender<WriterJob>, pending_roster: Roster) -> Self {
        LogQueue {
            jobs,
            is_busy: false,
            pinned: Arc::default(),
            copy_us: 0,
            pending_roster: watch::Sender::new(pending_roster),
        }
    }

    /// Returns a receiver of the last membership in the log.
    pub fn pending_roster(&self) -> watch::Receiver<Roster> {
        self.pending_roster.subscribe()
    }

    /// Returns true if the log writer can take a batch now.
    pub fn accepts_batch(&self) -> bool {
        !self.is_busy
    }

    /// Passes on a batch.
    pub fn persist(&mut self, group: &RaftGroup, persist: Persist) {
        self.is_busy = true;
        if let Some((since, members)) = last_members(&persist.entries) {
            self.pending_roster.send_replace(Roster {
                since,
                membership: group.raft.membership().clone(),
                members,
            });
        }
        // There is one batch at a time, so the queue has room unless the node is stopping.
        let _ = (self.jobs).try_send(WriterJob::Persist(group.outbox.shard, persist));
    }

    /// Records that the batch is durable.
    pub fn persisted(&mut self) {
        self.is_busy = false;
    }

    /// Returns the place in which the log writer reports [`Self::pinned`].
    pub fn pinned_cell(&self) -> Arc<AtomicU64> {
        self.pinned.clone()
    }

    /// Returns the last entry that keeps an old segment of the shared log; 0 if there is none.
    pub fn pinned(&self) -> Index {
        self.pinned.load(Ordering::Relaxed)
    }

    /// Forgets that entry. The log writer reports any that is left after its next batch.
    pub fn unpin(&self) {
        self.pinned.store(0, Ordering::Relaxed);
    }

    /// Returns true if a truncation leaves enough room in the queue for the batches of so many replicas.
    pub fn accepts_truncation(&self, replicas: usize) -> bool {
        self.jobs.max_capacity() - self.jobs.capacity() < JOBS_PER_REPLICA * replicas
    }

    /// Has the whole log written again, at most once per election timeout.
    pub fn copy_forward(&mut self, group: &RaftGroup) {
        let now_us = group.now_us();
        if now_us >= self.copy_us {
            let limits = &group.limits;
            self.copy_us = now_us + limits.tick_ms * u64::from(limits.election_ticks) * 1_000;
            let entries = group.raft.entries().cloned().collect();
            // If the queue is full, the log writer's next report leads here again.
            let _ = (self.jobs).try_send(WriterJob::CopyForward(group.outbox.shard, entries));
            self.unpin();
        }
    }

    /// Has the entries up to `base` removed. False if the queue is full.
    pub fn truncate(&self, shard: ShardId, base: Base) -> bool {
        self.jobs.try_send(WriterJob::Compact(shard, base)).is_ok()
    }
}
