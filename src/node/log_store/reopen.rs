//! Opening the logs again after the disk was full.
//!
//! A write or a sync that fails leaves the files in an unknown state, whatever the reason, and nothing may be
//! written after it. But a full disk recovers, and then the node should continue by itself. So the log is opened
//! again in the same way as by a restart of the process, and the batch that failed is appended once more:
//!
//! * Everything that was acknowledged is in the log, because opening it is safe after a crash at any time.
//! * The failed batch was not acknowledged. A part of it may be found and kept. Appending the whole batch
//!   replaces that part, because an entry replaces everything from its index on.
//! * A truncation that failed is not repeated: the next one includes it.
//! * A log that turns out to be damaged is not salvaged here, even if it was incomplete before. The running replicas rely on all its
//!   entries, so the node stops, and its next start salvages the log.
//!
//! Opening a log also deletes its unused files, which often makes enough room for the batch.

use std::{sync::Arc, time::Duration};

use super::{LogStore, LogStoreError, replay::Replay};
use crate::{
    env::{Clock, Disk, rare, space_of},
    node::{LOG_DIR, shard::SYSTEM},
    raft::Restored,
    types::ShardId,
    wal::read_records,
};

/// The time between two checks of the free space.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The log is opened again when this part of a segment is free, besides the space for the failed batch.
const SEGMENT_SHARE: u64 = 8;

/// The means to open the logs again.
pub(crate) struct LogReopener {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) clock: Clock,
    pub(crate) segment_bytes: usize,
}

impl LogReopener {
    /// Opens the logs again after `error`. `attempts` counts the earlier calls for the same batch, which has
    /// `batch_bytes`. Waits for free space, except at the first attempt. Errors: `error`, if the disk is not
    /// full, or another one that the opening meets.
    pub(super) async fn reopen(
        &self,
        store: &mut LogStore,
        error: LogStoreError,
        mut attempts: u32,
        batch_bytes: u64,
    ) -> Result<(), LogStoreError> {
        let mut result = Err(error);
        while let Err(error) = result {
            if !error.is_full() {
                return Err(error);
            }
            match attempts {
                0 => tracing::warn!("the log waits for free space: {error}"),
                _ => self.wait_for_space(batch_bytes).await,
            }
            attempts += 1;
            result = self.open(store).await;
        }
        Ok(())
    }

    /// Reads the log of a shard whose replica has stopped, while the others continue. All batches must be committed. `None` if
    /// the files do not have what was written: only an opening can salvage them.
    pub(super) async fn read(&self, store: &LogStore, shard: ShardId) -> Option<Restored> {
        let records = read_records(self.disk.as_ref(), LOG_DIR).await.ok()?;
        let mut logs = Replay::all(LOG_DIR, records).ok()?;
        let (_, tail, restored) = logs.find(|(id, ..)| *id == shard)?;
        (tail.head() == store.shards.get(&shard)?.head()).then_some(restored)
    }

    async fn open(&self, store: &mut LogStore) -> Result<(), LogStoreError> {
        store.wal.close().await;
        let opened = LogStore::open_intact(&self.disk, LOG_DIR, self.segment_bytes).await?;
        (*store, _) = opened.map_err(|_| LogStoreError::Damaged { shard: SYSTEM })?;
        rare::probe("the log was opened again after the disk had been full");
        Ok(())
    }

    async fn wait_for_space(&self, batch_bytes: u64) {
        let needed_bytes = batch_bytes + self.segment_bytes as u64 / SEGMENT_SHARE;
        loop {
            self.clock.sleep(POLL_INTERVAL).await;
            let space = space_of(self.disk.as_ref(), LOG_DIR).await;
            if space.is_none_or(|space| space.free_bytes >= needed_bytes) {
                return;
            }
        }
    }
}
