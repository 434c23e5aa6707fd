//! A data directory without the files of others.
//!
//! A volume gains names that no node has created: `.snapshot` in every directory of an NFS server, `lost+found` where a file
//! system is mounted, a saved backup. Once the owner is known, all code sees the directory through [`own_files`]. So it neither
//! refuses such names, nor links, copies or deletes them.

use std::sync::Arc;

use async_trait::async_trait;

use super::{is_bystander, is_own_name, marker::MEMBER_DIR};
use crate::{
    env::{Disk, DiskResult, DiskSpace, File, rare},
    lsm,
    node::{LOG_DIR, files::is_absent, shard::SHARD_DIR_PREFIX},
    wal,
};

/// Maximum number of foreign names in the warning about one directory.
const NAMED_MAX: usize = 10;

/// A disk that lists only the names that a node creates.
struct OwnFiles(Arc<dyn Disk>);

/// Returns a view of a data directory that lists only the names that a node creates.
pub fn own_files(disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
    Arc::new(OwnFiles(disk))
}

/// Logs the foreign names in the data directory, and in its folders among the `own` names.
pub(super) async fn warn_of_foreign(disk: &dyn Disk, own: &[String]) -> DiskResult<()> {
    let folders = own.iter().filter_map(|name| name.strip_suffix('/'));
    let dirs = Vec::from_iter([""].into_iter().chain(folders));
    for dir in dirs {
        let names = match disk.list(dir).await {
            Err(error) if is_absent(&error) => continue,
            listed => listed?,
        };
        let is_known = |name: &str| is_bystander(name) || name.trim_end_matches('/') == MEMBER_DIR;
        let foreign = names
            .iter()
            .filter(|name| !is_own(dir, name) && !is_known(name));
        let paths = foreign.map(|name| lsm::names::path(dir, name));
        let named_max = rare::bound("foreign names in a warning", NAMED_MAX, 1);
        let paths = Vec::from_iter(paths.take(named_max));
        if !paths.is_empty() {
            tracing::warn!(
                "the data directory holds names that are not files of SisyphusDB, and are left alone: {paths:?}"
            );
        }
    }
    Ok(())
}

/// Returns true if a node creates this name in `dir`. Repairs keep logs and states in folders with similar names.
fn is_own(dir: &str, name: &str) -> bool {
    match dir.rsplit_once('/').map_or(dir, |(_, folder)| folder) {
        "" => is_own_name(name),
        folder if folder.starts_with(LOG_DIR) => wal::is_own_name(name),
        folder if folder.starts_with(SHARD_DIR_PREFIX) => lsm::names::is_own(name),
        _ => !name.starts_with('.'),
    }
}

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
        names.retain(|name| is_own(dir, name));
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

    async fn separate_space(&self, dir: &str) -> Option<DiskSpace> {
        self.0.separate_space(dir).await
    }

    fn first_epoch(&self) -> u64 {
        self.0.first_epoch()
    }
}
