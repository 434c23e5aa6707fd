//! The replica's end of the log writer's queue. The log writer has one batch of each replica at a time.

use std::sync::{Arc, atomic::Ordering};

use super::{group::RaftGroup, inputs::StageCompletion, outbox::Outbox};
use crate::{
    cluster::Roster,
    env::task::{Sender, watch},
    node::{
        Event,
        log_store::writer::{JOBS_PER_REPLICA, PinReport, WriterJob},
        membership::last_members,
        shard::SYSTEM,
    },
    raft::{Base, Persist, Raft},
    types::{Index, ShardId},
};

/// A replica's entries are copied again only after new entries of this multiple of their size. Otherwise the copies of several
/// replicas could make each other old for ever.
const WRITTEN_PER_COPY: u64 = 2;

/// The input of the log writer, as one replica uses it.
pub(super) struct LogQueue {
    jobs: Sender<WriterJob>,
    /// True while the log writer has a batch of this replica.
    is_busy: bool,
    pin: Arc<PinReport>,
    /// The [`PinReport::written_bytes`] at which the log was last copied forward.
    copied_at: u64,
    /// Publishes the membership of the last entry in the log that contains a list of members. A data shard has no such lists, and
    /// publishes its last membership.
    pending_roster: watch::Sender<Roster>,
}

impl LogQueue {
    /// Creates the queue of a log whose last membership is `pending_roster`.
    pub fn new(jobs: Sender<WriterJob>, pending_roster: Roster) -> Self {
        LogQueue {
            jobs,
            is_busy: false,
            pin: Arc::default(),
            copied_at: 0,
            pending_roster: watch::Sender::new(pending_roster),
        }
    }

    /// Returns a receiver of the last membership in the log.
    pub fn pending_roster(&self) -> watch::Receiver<Roster> {
        self.pending_roster.subscribe()
    }

    /// Returns true if the log writer is to take a batch now.
    pub fn accepts_batch(&self, raft: &Raft) -> bool {
        !self.is_busy && !raft.defers_writing()
    }

    /// Passes on a batch.
    pub fn persist(&mut self, group: &RaftGroup, persist: Persist) {
        self.is_busy = true;
        if let Some((since, members)) = last_members(&persist.entries) {
            self.pending_roster.send_replace(Roster {
                since,
                membership: group.raft.membership().of_full_members(),
                members,
            });
        }
        let membership = group.raft.membership();
        if group.outbox.shard != SYSTEM && self.pending_roster.borrow().membership != *membership {
            (self.pending_roster).send_modify(|roster| roster.membership = membership.clone());
        }
        // There is one batch at a time, so the queue has room unless the node is stopping.
        let _ = (self.jobs).try_send(WriterJob::Persist(group.outbox.shard, persist));
    }

    /// Records that the batch is durable.
    pub fn persisted(&mut self) {
        self.is_busy = false;
    }

    /// Returns the place in which the log writer reports [`Self::pinned`].
    pub fn pin_report(&self) -> Arc<PinReport> {
        self.pin.clone()
    }

    /// Returns the last entry that keeps an old segment of the shared log; 0 if there is none.
    pub fn pinned(&self) -> Index {
        self.pin.index.load(Ordering::Relaxed)
    }

    /// Forgets that entry. The log writer reports any that is left after its next batch.
    pub fn unpin(&self) {
        self.pin.index.store(0, Ordering::Relaxed);
    }

    /// Returns true if a truncation leaves enough room in the queue for the batches of so many replicas.
    pub fn accepts_truncation(&self, replicas: usize) -> bool {
        self.jobs.max_capacity() - self.jobs.capacity() < JOBS_PER_REPLICA * replicas
    }

    /// Has the whole log written again, unless too little was written since the last time.
    pub fn copy_forward(&mut self, group: &RaftGroup) {
        let written_bytes = self.pin.written_bytes.load(Ordering::Relaxed);
        let own_bytes = group.raft.bytes_between(0, Index::MAX);
        if written_bytes <= self.copied_at + WRITTEN_PER_COPY * own_bytes {
            return;
        }
        let entries = group.raft.entries().cloned().collect();
        let job = WriterJob::CopyForward(group.outbox.shard, entries);
        // If the queue is full, the next tick tries again.
        if self.jobs.try_send(job).is_ok() {
            self.copied_at = written_bytes;
            self.unpin();
        }
    }

    /// Has the entries up to `base` removed. False if the queue is full.
    pub fn truncate(&self, shard: ShardId, base: Base) -> bool {
        self.jobs.try_send(WriterJob::Compact(shard, base)).is_ok()
    }
}

/// Tells a replica that its batch is durable. It has one in progress at a time, so `completions` has room.
pub(super) fn announce(outbox: &Outbox, completions: &Sender<StageCompletion>, persist: Persist) {
    let Persist {
        ticket,
        hard_state,
        reset,
        entries,
        damaged,
    } = persist;
    outbox.observe(Event::Persisted {
        hard_state,
        reset: reset.map(|base| base.at),
        entries: &entries,
    });
    if let Some(is_incomplete) = damaged {
        outbox.observe_mark(is_incomplete);
    }
    // A closed channel means that the node is stopping.
    let _ = completions.try_send(StageCompletion::Persisted { ticket });
}
