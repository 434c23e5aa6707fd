//! The data directory in the file system of the machine.

use std::{io, path::Path, sync::Arc};

use async_trait::async_trait;
use sisyphus_env::ReadOnlyDisk;

use crate::{
    config::Config,
    env::{Disk, DiskError, DiskResult, OsDisk, machine_rng, run_blocking},
    lifecycle::{DirectoryAccess, DirectoryOpening, StartError},
    options::Settings,
};

/// A directory of the operating system.
struct OsDirectory<'a>(&'a Path);

/// Opens the configured data directory; see [`DirectoryOpening::open`].
pub(crate) async fn open(
    config: &Config,
    settings: &Settings,
) -> Result<Arc<dyn Disk>, StartError> {
    let opening = DirectoryOpening {
        config,
        access: &OsDirectory(&config.data_dir),
        has_etcd_settings: settings.startup.initial_cluster.is_some(),
        serves_etcd_jobs: settings.snapshot.is_for_etcd(),
        rng: machine_rng(),
    };
    opening.open().await
}

#[async_trait]
impl DirectoryAccess for OsDirectory<'_> {
    fn unlocked(&self) -> Arc<dyn Disk> {
        Arc::new(ReadOnlyDisk::unlocked(self.0))
    }

    fn lock(&self) -> DiskResult<Arc<dyn Disk>> {
        Ok(Arc::new(OsDisk::open(self.0)?))
    }

    async fn remove_tree(&self, name: &str) -> DiskResult<()> {
        let path = self.0.join(name);
        let removed = run_blocking(move || std::fs::remove_dir_all(path)).await;
        let removed = removed.unwrap_or_else(|| Err(io::ErrorKind::Interrupted.into()));
        removed.map_err(|error| DiskError::new("remove", name, &error))
    }
}
