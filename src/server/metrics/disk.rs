//! A wrapper around the disk that times its fsync calls.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use prometheus_client::metrics::histogram::Histogram;

use crate::{
    env::{Clock, Disk, DiskResult, DiskSpace, File},
    node::LOG_DIR,
};

/// The durations of fsync calls, by the files that they concern.
#[derive(Clone, Debug)]
pub(super) struct FsyncDurations {
    /// Those of the Raft log, which every write waits for.
    pub log: Histogram,
    /// Those of all other files, mostly tables.
    pub tables: Histogram,
    /// Both together.
    pub all: Histogram,
}

/// A disk whose fsync calls are timed. All other calls are passed on.
pub(super) struct MeasuredDisk {
    inner: Arc<dyn Disk>,
    durations: FsyncDurations,
    clock: Clock,
}

struct MeasuredFile {
    inner: Arc<dyn File>,
    timer: FsyncTimer,
}

#[derive(Clone)]
struct FsyncTimer {
    durations: Histogram,
    all: Histogram,
    clock: Clock,
}

impl FsyncTimer {
    async fn time<T>(&self, sync: impl Future<Output = T>) -> T {
        let began_us = self.clock.now_us();
        let done = sync.await;
        self.observe(began_us);
        done
    }

    /// Records a sync that began at `began_us` and has just ended.
    fn observe(&self, began_us: u64) {
        let seconds = (self.clock.now_us() - began_us) as f64 / 1e6;
        self.durations.observe(seconds);
        self.all.observe(seconds);
    }
}

impl MeasuredDisk {
    pub(super) fn new(inner: Arc<dyn Disk>, durations: FsyncDurations, clock: Clock) -> Self {
        MeasuredDisk {
            inner,
            durations,
            clock,
        }
    }

    /// Returns the timer for a path from the root of the data directory.
    fn timer(&self, path: &str) -> FsyncTimer {
        let durations = match path.split('/').next() == Some(LOG_DIR) {
            true => &self.durations.log,
            false => &self.durations.tables,
        };
        FsyncTimer {
            durations: durations.clone(),
            all: self.durations.all.clone(),
            clock: self.clock.clone(),
        }
    }

    fn file(&self, path: &str, inner: Arc<dyn File>) -> Arc<dyn File> {
        let timer = self.timer(path);
        Arc::new(MeasuredFile { inner, timer })
    }
}

#[async_trait]
impl Disk for MeasuredDisk {
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        Ok(self.file(path, self.inner.open(path).await?))
    }
    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        Ok(self.file(path, self.inner.create(path).await?))
    }
    async fn create_dir(&self, path: &str) -> DiskResult<()> {
        self.inner.create_dir(path).await
    }
    async fn list(&self, dir: &str) -> DiskResult<Vec<String>> {
        self.inner.list(dir).await
    }
    async fn link(&self, from: &str, to: &str) -> DiskResult<()> {
        self.inner.link(from, to).await
    }
    async fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        self.inner.rename(from, to).await
    }
    async fn remove(&self, path: &str) -> DiskResult<()> {
        self.inner.remove(path).await
    }
    async fn sync_dir(&self, dir: &str) -> DiskResult<()> {
        self.timer(dir).time(self.inner.sync_dir(dir)).await
    }
    async fn space(&self) -> Option<DiskSpace> {
        self.inner.space().await
    }
    async fn separate_space(&self, dir: &str) -> Option<DiskSpace> {
        self.inner.separate_space(dir).await
    }
}

#[async_trait]
impl File for MeasuredFile {
    async fn read_at(&self, offset: u64, length: usize) -> DiskResult<Bytes> {
        self.inner.read_at(offset, length).await
    }
    fn prefetch(&self, offset: u64, length: u64) {
        self.inner.prefetch(offset, length);
    }
    async fn append(&self, bytes: &[u8]) -> DiskResult<u64> {
        self.inner.append(bytes).await
    }
    async fn write_at(&self, offset: u64, bytes: &[u8]) -> DiskResult<()> {
        self.inner.write_at(offset, bytes).await
    }
    async fn write_synced(&self, offset: u64, bytes: &mut Vec<u8>) -> DiskResult<()> {
        self.timer
            .time(self.inner.write_synced(offset, bytes))
            .await
    }
    fn write_now(&self, offset: u64, bytes: &[u8]) -> Option<DiskResult<()>> {
        self.inner.write_now(offset, bytes)
    }
    fn write_synced_now(&self, offset: u64, bytes: &[u8]) -> Option<DiskResult<()>> {
        let began_us = self.timer.clock.now_us();
        let done = self.inner.write_synced_now(offset, bytes)?;
        self.timer.observe(began_us);
        Some(done)
    }
    async fn truncate(&self, length: u64) -> DiskResult<()> {
        self.inner.truncate(length).await
    }
    async fn sync(&self) -> DiskResult<()> {
        self.timer.time(self.inner.sync()).await
    }
    async fn length(&self) -> DiskResult<u64> {
        self.inner.length().await
    }
}
