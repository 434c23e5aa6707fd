//! The handle of an open store.

use std::{ops::Bound, sync::Arc};

use bytes::Bytes;
use sisyphus_env::task::boxed;

use super::{
    batch::{BATCH_BYTES_MAX, SingleWrite, WriteBatch, Writes},
    error::{Result, StoreError},
    open,
    options::StoreOptions,
    queue::WriteQueue,
    snapshot::StoreSnapshot,
    stats::StoreStats,
};
use crate::{
    env::{Disk, task::Tasks},
    lsm::{Db, Range, Seq},
};

/// An open store: a sorted map that many tasks read and write concurrently. Clones share it; the
/// background work ends with the last of them.
///
/// A write whose future is dropped before it ends may still take effect.
#[derive(Clone)]
pub struct Store {
    inner: Arc<StoreInner>,
}

/// The state that the clones share.
pub(super) struct StoreInner {
    /// The memtables and tables.
    pub(super) db: Db,
    /// The queue of writes in front of the log.
    pub(super) queue: WriteQueue,
    /// The task that removes obsolete segments of the log.
    pub(super) _tasks: Tasks,
}

impl Store {
    /// Opens the store in a directory, or creates an empty one. It has all acknowledged writes. No
    /// other process may use the directory.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &str,
        options: StoreOptions,
    ) -> impl Future<Output = Result<Store>> + Send {
        boxed(async move {
            let inner = open::open(disk, dir, options).await?;
            Ok(Store {
                inner: Arc::new(inner),
            })
        })
    }

    /// Sets the value of `key`.
    pub async fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.submit(Writes::One(SingleWrite::put(key, value))).await
    }

    /// Deletes `key`.
    pub async fn delete(&self, key: &[u8]) -> Result<()> {
        self.submit(Writes::One(SingleWrite::delete(key))).await
    }

    /// Deletes every key from `start` up to, but not including, `end`, however many there are, by
    /// one write. Has no effect for an empty or reversed range.
    pub async fn delete_range(&self, start: &[u8], end: &[u8]) -> Result<()> {
        match SingleWrite::delete_range(start, end) {
            Some(write) => self.submit(Writes::One(write)).await,
            None => Ok(()),
        }
    }

    /// Applies all writes of a batch atomically.
    pub async fn write(&self, batch: &WriteBatch) -> Result<()> {
        if batch.is_empty() {
            return Ok(());
        }
        self.submit(Writes::Many(batch)).await
    }

    async fn submit(&self, writes: Writes<'_>) -> Result<()> {
        let (bytes, max) = (writes.bytes(), BATCH_BYTES_MAX);
        if bytes > max {
            return Err(StoreError::TooLarge { bytes, max });
        }
        self.inner.queue.write(writes).await
    }

    /// Returns the present value of a key, or `None` if it is absent.
    pub async fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.inner.get(key, || self.inner.queue.visible()).await
    }

    /// Iterates over the keys within bounds with their present values, ascending.
    pub fn range(&self, bounds: (Bound<&[u8]>, Bound<&[u8]>)) -> Range {
        let visible = || self.inner.queue.visible();
        self.inner.db.range_at(bounds, visible)
    }

    /// Returns a snapshot of the present contents.
    pub fn snapshot(&self) -> StoreSnapshot {
        StoreSnapshot::new(Arc::clone(&self.inner))
    }

    /// Flushes all memtables into tables. Durability does not need it.
    pub async fn flush(&self) -> Result<()> {
        let freeze = self
            .inner
            .queue
            .request(|pending| pending.wants_freeze = true);
        freeze.await?;
        Ok(self.inner.db.flush().await?)
    }

    /// Makes all earlier writes durable, whatever the mode.
    pub async fn sync(&self) -> Result<()> {
        let sync = self
            .inner
            .queue
            .request(|pending| pending.wants_sync = true);
        sync.await
    }

    /// Waits until there is nothing to flush and nothing to compact.
    pub async fn settle(&self) -> Result<()> {
        Ok(self.inner.db.settle().await?)
    }

    /// Returns the state of the store in numbers.
    pub fn stats(&self) -> StoreStats {
        let inner = &self.inner;
        inner.queue.stats(inner.db.stats())
    }

    /// Makes all writes durable and closes the store to further writes, also those of other clones.
    /// The next opening then reports any damage of the log. Without this call, damage of the last
    /// group of writes looks like a crash before its sync, and the group is lost.
    pub async fn close(self) -> Result<()> {
        let sync = self.inner.queue.request(|pending| {
            pending.wants_sync = true;
            pending.wants_proof = true;
        });
        let synced = sync.await;
        self.inner.queue.close();
        synced
    }
}

impl StoreInner {
    /// Returns the newest value of a key up to a number. The number is determined after the
    /// contents are pinned: the engine may remove versions below numbers that are requested later.
    pub(super) async fn get(&self, key: &[u8], at: impl FnOnce() -> Seq) -> Result<Option<Bytes>> {
        let found = self.db.get_at(key, at).await?;
        Ok(found.map(|found| found.value))
    }
}
