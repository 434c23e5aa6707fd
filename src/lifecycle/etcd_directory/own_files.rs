//! A data directory without the files of others.

use std::sync::Arc;

use async_trait::async_trait;

use crate::{
    env::{Disk, DiskResult, DiskSpace, File},
    node,
};

/// A disk whose root lists only the names that a node creates. So a node neither refuses nor deletes the others.
pub(super) struct OwnFiles(pub Arc<dyn Disk>);

#[async_trait]
impl Disk for OwnFiles {
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        self.0.open(path).await
    }

    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        self.0.create(path).await
    }

    async fn create_dir(&self, path: &str) -> DiskResult<()> {
        self.0.create_dir(path).await
    }

    async fn list(&self, dir: &str) -> DiskResult<Vec<String>> {
        let mut names = self.0.list(dir).await?;
        names.retain(|name| !dir.is_empty() || node::is_own_name(name));
        Ok(names)
    }

    async fn link(&self, from: &str, to: &str) -> DiskResult<()> {
        self.0.link(from, to).await
    }

    async fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        self.0.rename(from, to).await
    }

    async fn remove(&self, path: &str) -> DiskResult<()> {
        self.0.remove(path).await
    }

    async fn sync_dir(&self, dir: &str) -> DiskResult<()> {
        self.0.sync_dir(dir).await
    }

    async fn space(&self) -> Option<DiskSpace> {
        self.0.space().await
    }
}
