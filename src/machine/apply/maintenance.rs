//! The work between entries: prefetching, flushes, and the reclaiming of space and memory.

use bytes::Bytes;

use crate::{
    Machine, MachineError,
    config::HistoryLimit,
    kv::{prefetch::prefetch_entries, write_batch::ValueSource},
    types::{Index, LogPosition, Revision},
};

impl Machine {
    /// Prefetches the keys of entries that are about to be applied: the first of each range, and none of nested
    /// transactions.
    pub fn prefetch<'a>(&self, entries: impl Iterator<Item = &'a Bytes>) {
        prefetch_entries(self.db(), &self.writer, entries);
    }

    /// Has large values stay in their entries until they are [durable](Self::durable). For a caller that keeps the entries in
    /// memory until then.
    #[doc(hidden)]
    pub fn share_values_with_log(&mut self) {
        self.writer.source = ValueSource::Log;
    }

    /// Returns the last entry whose effect is on disk. The log is not needed up to there.
    pub fn durable(&self) -> LogPosition {
        self.storage.durable()
    }

    /// Begins a flush if the memtable is full. To be called between entries. Waits while too many flushes
    /// are under way, and briefly while flushes and compactions fall behind.
    pub async fn settle(&mut self) -> Result<(), MachineError> {
        self.storage.settle(&self.state).await
    }

    /// Begins a flush now, so that the log can be cut. Waits while too many are under way.
    pub async fn checkpoint(&mut self) -> Result<(), MachineError> {
        self.storage.checkpoint(&self.state).await
    }

    /// Begins a flush that contains the entry at `index`, unless there is one, or too many are under way.
    #[doc(hidden)]
    pub async fn checkpoint_through(&mut self, index: Index) -> Result<(), MachineError> {
        match self.storage.frozen().index < index {
            true => self.storage.checkpoint_if_room(&self.state).await,
            false => Ok(()),
        }
    }

    /// Returns the revision to compact now, under this policy and at this log time; `None` if there is
    /// nothing to discard yet.
    pub fn compaction_due(&self, history: &HistoryLimit, log_time_ms: u64) -> Option<Revision> {
        self.state.compaction_due(history, log_time_ms)
    }

    /// Lets the engine remove the versions that only compacted revisions show. It must not do so before
    /// the compaction is on disk: after a crash the log is applied again from there, and transactions that
    /// read at a revision that is compacted later must find what they found the first time.
    pub fn collect_garbage(&mut self) {
        self.storage.collect_garbage(&self.state);
    }

    /// Removes deleted keys and compacted revisions from the disk where they are most of a table, or wherever
    /// they are if `is_urgent`. To be called twice a second: nothing else does this while there are no writes.
    pub async fn reclaim_space(&mut self, is_urgent: bool) -> Result<(), MachineError> {
        self.keep_to_share().await?;
        if self.storage.may_have_keys() && self.state.role.has_handed_over() {
            Box::pin(self.drop_handed_over()).await?;
        }
        self.purge_foreign_keys().await?;
        self.storage.reclaim_space(&self.state, is_urgent).await
    }

    /// Adapts the memory of this machine to the number of machines. An idle one would keep what it has.
    async fn keep_to_share(&mut self) -> Result<(), MachineError> {
        if self.memory.adapt(&self.state.role) {
            self.publisher.resize(self.memory.events_bytes());
        }
        if self.db().is_memtable_full() {
            self.storage.checkpoint_if_room(&self.state).await?;
        }
        Ok(())
    }

    /// The time that the state machine has waited for flushes and compactions so far, in microseconds.
    pub fn stalled_us(&self) -> u64 {
        self.db().stalled_us()
    }

    /// Returns true once a reader has [closed](crate::Reader::close_machine) the machine.
    #[doc(hidden)]
    pub fn is_closed(&self) -> bool {
        self.db().is_closed()
    }

    /// Returns the size at which this machine's memtable is full, in bytes.
    #[doc(hidden)]
    pub fn memtable_bytes(&self) -> usize {
        self.db().memtable_bytes()
    }
}
