//! The storage engine of a machine: its flushes, and the reclaiming of the space of deleted keys and compacted revisions.

use std::{ops::Range, time::Duration};

use bytes::Bytes;

use super::{
    engine_options::use_formats,
    history_hold::{HistoryHandle, HistoryHolds},
};
use crate::{
    MachineError, Reader,
    env::{rare, task::watch},
    lsm::{Db, KeyFilter},
    state::{State, metadata},
    types::{Index, LogPosition, Revision},
};

/// The number of calls after which a compaction of the history is flushed, even if the memtable is nearly empty.
/// A busy store flushes more often by itself.
const FLUSH_AFTER: u32 = 20;

/// The storage engine of a machine, with the progress of its flushes and of the removal of old versions.
pub(crate) struct MachineStorage {
    /// The engine.
    db: Db,
    /// The metadata of the newest durable flush.
    durable: watch::Receiver<Bytes>,
    /// The last entry of the last flush that was begun.
    frozen: LogPosition,
    /// The compacted revision in that flush.
    frozen_compacted: Revision,
    /// True if an entry since that flush would take long to apply again.
    has_slow_entry: bool,
    /// The number of calls of [`Self::reclaim_space`] since a compaction of the history that is not on disk.
    awaits_flush: u32,
    /// The revision up to which the engine may remove versions.
    collected: Revision,
    holds: HistoryHolds,
    /// False once the engine is known to hold no keys from before a split.
    may_have_keys: bool,
    /// The slots whose keys the engine is to keep, and the entry that must be durable first; `None` once it has been told.
    purge: (Range<u32>, Option<Index>),
}

fn durable_position(metadata: &watch::Receiver<Bytes>) -> LogPosition {
    metadata::position(&metadata.borrow()).expect("every note is written by a machine")
}

impl Reader {
    /// Returns the last entry whose effect is on disk.
    #[doc(hidden)]
    pub fn durable(&self) -> LogPosition {
        durable_position(&self.db.durable_metadata())
    }
}

impl MachineStorage {
    /// Takes an engine whose last durable flush has this state.
    pub fn new(db: Db, state: &State) -> Self {
        MachineStorage {
            durable: db.durable_metadata(),
            frozen: state.applied,
            frozen_compacted: state.compacted,
            has_slow_entry: false,
            awaits_flush: 0,
            collected: state.compacted,
            holds: HistoryHolds::default(),
            may_have_keys: true,
            purge: Default::default(),
            db,
        }
    }

    /// Returns the engine.
    pub fn db(&self) -> &Db {
        &self.db
    }

    /// Returns the last entry whose effect is on disk. The log is not needed up to there.
    pub fn durable(&self) -> LogPosition {
        durable_position(&self.durable)
    }

    /// Returns the last entry of the last flush that was begun.
    pub fn frozen(&self) -> LogPosition {
        self.frozen
    }

    /// Returns the revision up to which the engine may remove versions.
    pub fn collected(&self) -> Revision {
        self.collected
    }

    /// Returns the means to keep the engine from removing more.
    pub fn history(&self) -> HistoryHandle {
        self.holds.handle()
    }

    /// Pretends that the engine may have removed versions up to this revision.
    #[cfg(test)]
    pub fn set_collected(&mut self, revision: Revision) {
        self.collected = revision;
    }

    /// Returns false once the engine is known to hold no keys from before a split.
    pub fn may_have_keys(&self) -> bool {
        self.may_have_keys
    }

    /// Records that the engine holds no keys from before a split.
    pub fn record_empty(&mut self) {
        self.may_have_keys = false;
    }

    /// Takes note that the state after an entry needs only the keys of some slots. Returns the entry that must be durable before the
    /// others are [purged](Self::purge); `None` if that has begun.
    pub fn plan_purge(&mut self, slots: &Range<u32>, applied: Index) -> Option<Index> {
        if self.purge.0 != *slots {
            self.purge = (slots.clone(), Some(applied));
        }
        self.purge.1
    }

    /// Has the engine remove all keys but these.
    pub fn purge(&mut self, kept: KeyFilter) {
        self.purge.1 = None;
        self.db.keep_only(kept);
    }

    /// Records that a flush with this state was begun.
    pub fn record_frozen(&mut self, state: &State) {
        self.frozen = state.applied;
        self.frozen_compacted = state.compacted;
        self.has_slow_entry = false;
    }

    /// Has the present entry flushed as soon as it is applied, so that a start need not apply it again.
    pub fn record_slow_entry(&mut self) {
        self.has_slow_entry = true;
    }

    /// Continues with the state of a snapshot that the engine holds durably.
    pub fn reset(&mut self, state: &State) {
        self.record_frozen(state);
        self.collected = state.compacted;
        use_formats(&self.db, state.version);
        self.db.compact_history(state.compacted);
        self.may_have_keys = true;
    }

    /// Begins a flush if the memtable is full. To be called between entries. Waits while too many flushes
    /// are under way, and briefly while flushes and compactions fall behind.
    pub async fn settle(&mut self, state: &State) -> Result<(), MachineError> {
        self.db.delay_writes().await;
        self.collect_garbage(state);
        if self.db.wants_freeze() || self.has_slow_entry {
            Box::pin(self.freeze(state)).await?;
        }
        Ok(())
    }

    /// Begins a flush now, so that the log can be cut. Waits while too many are under way.
    pub async fn checkpoint(&mut self, state: &State) -> Result<(), MachineError> {
        if self.frozen != state.applied {
            Box::pin(self.freeze(state)).await?;
        }
        Ok(())
    }

    /// Begins a flush, unless too many are under way.
    pub async fn checkpoint_if_room(&mut self, state: &State) -> Result<(), MachineError> {
        if self.db.make_room(Duration::ZERO).await? {
            self.checkpoint(state).await?;
        }
        Ok(())
    }

    /// Begins a flush of the memtable with this state. Waits while too many are under way.
    pub async fn freeze(&mut self, state: &State) -> Result<(), MachineError> {
        self.db.freeze(state.encode()).await?;
        self.record_frozen(state);
        Ok(())
    }

    /// Lets the engine remove the versions that only compacted revisions show. It must not do so before
    /// the compaction is on disk: after a crash the log is applied again from there, and transactions that
    /// read at a revision that is compacted later must find what they found the first time.
    pub fn collect_garbage(&mut self, state: &State) {
        let is_held = state.role.is_being_copied() || self.holds.exist();
        if self.collected == self.frozen_compacted || is_held {
            return;
        }
        let durable = metadata::compacted(&self.durable.borrow());
        let durable = durable.expect("every note is written by a machine");
        if durable > self.collected {
            self.collected = durable;
            self.db.compact_history(durable);
        }
    }

    /// Lets the engine remove what is no longer needed, and flushes a compaction of the history that has waited too long.
    pub async fn reclaim_space(
        &mut self,
        state: &State,
        is_urgent: bool,
    ) -> Result<(), MachineError> {
        self.db.set_reclaiming(is_urgent);
        self.collect_garbage(state);
        // Nothing may be removed before the compaction of the history is on disk.
        if self.frozen_compacted == state.compacted {
            self.awaits_flush = 0;
            return Ok(());
        }
        self.awaits_flush += 1;
        let is_due = is_urgent
            || self.awaits_flush
                > rare::bound(
                    "the wait for a flush after a compaction",
                    FLUSH_AFTER as usize,
                    1,
                ) as u32;
        if is_due {
            self.checkpoint_if_room(state).await?;
        }
        Ok(())
    }
}
