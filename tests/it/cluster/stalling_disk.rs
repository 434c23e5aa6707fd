//! A disk in memory whose fsync calls can be slow or blocked.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    env::{Disk, DiskResult, DiskSpace, File, MemDisk},
    types::NodeId,
};

/// A disk that blocks fsync calls of files while its node is in `stalled`.
pub struct StallingDisk<T: ?Sized> {
    /// The underlying disk or file.
    pub disk: Arc<T>,
    /// The node that uses it.
    pub node: NodeId,
    /// Nodes whose fsync calls block.
    pub stalled: Arc<Mutex<BTreeSet<NodeId>>>,
    /// The duration of fsync calls of files on all nodes, in milliseconds.
    pub sync_ms: Arc<AtomicU64>,
}

impl<T: ?Sized> StallingDisk<T> {
    fn file(&self, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(StallingDisk {
            disk: file,
            node: self.node,
            stalled: self.stalled.clone(),
            sync_ms: self.sync_ms.clone(),
        })
    }
}

#[async_trait]
impl Disk for StallingDisk<MemDisk> {
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        Ok(self.file(self.disk.open(path).await?))
    }
    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        Ok(self.file(self.disk.create(path).await?))
    }
    async fn create_dir(&self, path: &str) -> DiskResult<()> {
        self.disk.create_dir(path).await
    }
    async fn list(&self, dir: &str) -> DiskResult<Vec<String>> {
        self.disk.list(dir).await
    }
    async fn link(&self, from: &str, to: &str) -> DiskResult<()> {
        self.disk.link(from, to).await
    }
    async fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        self.disk.rename(from, to).await
    }
    async fn remove(&self, path: &str) -> DiskResult<()> {
        self.disk.remove(path).await
    }
    async fn sync_dir(&self, dir: &str) -> DiskResult<()> {
        self.disk.sync_dir(dir).await
    }
    async fn space(&self) -> Option<DiskSpace> {
        self.disk.space().await
    }
}

#[async_trait]
impl File for StallingDisk<dyn File> {
    async fn read_at(&self, offset: u64, length: usize) -> DiskResult<Bytes> {
        self.disk.read_at(offset, length).await
    }
    async fn append(&self, bytes: &[u8]) -> DiskResult<u64> {
        self.disk.append(bytes).await
    }
    async fn write_at(&self, offset: u64, bytes: &[u8]) -> DiskResult<()> {
        self.disk.write_at(offset, bytes).await
    }
    async fn truncate(&self, length: u64) -> DiskResult<()> {
        self.disk.truncate(length).await
    }
    async fn sync(&self) -> DiskResult<()> {
        let sync_ms = self.sync_ms.load(Ordering::Relaxed);
        if sync_ms > 0 {
            tokio::time::sleep(Duration::from_millis(sync_ms)).await;
        }
        while self.stalled.lock().contains(&self.node) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        self.disk.sync().await
    }
    async fn length(&self) -> DiskResult<u64> {
        self.disk.length().await
    }
}
