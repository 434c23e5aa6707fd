//! Reclaiming the space of deleted keys and compacted revisions.

use std::time::Duration;

use crate::{Machine, MachineError, env::rare, types::Index};

/// The number of calls after which a compaction of the history is flushed, even if the memtable is nearly empty.
/// A busy store flushes more often by itself.
const FLUSH_AFTER: u32 = 20;

impl Machine {
    /// Removes deleted keys and compacted revisions from the disk where they are most of a table, or wherever
    /// they are if `is_urgent`. To be called twice a second: nothing else does this while there are no writes.
    pub async fn reclaim_space(&mut self, is_urgent: bool) -> Result<(), MachineError> {
        self.keep_to_share().await?;
        if self.may_have_keys && self.state.role.has_handed_over() {
            Box::pin(self.drop_handed_over()).await?;
        }
        self.db.set_reclaiming(is_urgent);
        self.collect_garbage();
        // Nothing may be removed before the compaction of the history is on disk.
        if self.frozen_compacted == self.state.compacted {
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
            self.checkpoint_if_room().await?;
        }
        Ok(())
    }

    /// Begins a flush that contains the entry at `index`, unless there is one, or too many are under way.
    #[doc(hidden)]
    pub async fn checkpoint_through(&mut self, index: Index) -> Result<(), MachineError> {
        match self.frozen.index < index {
            true => self.checkpoint_if_room().await,
            false => Ok(()),
        }
    }

    /// Begins a flush, unless too many are under way.
    pub(super) async fn checkpoint_if_room(&mut self) -> Result<(), MachineError> {
        if self.db.make_room(Duration::ZERO).await? {
            self.checkpoint().await?;
        }
        Ok(())
    }
}
