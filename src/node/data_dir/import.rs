//! Founding a cluster with the history of another store.

use std::sync::Arc;

use super::{
    SCRATCH_FILE,
    new_state::{NewDataDir, failed},
    restore::RestoredDataDir,
};
use crate::{
    env::Disk,
    machine::{ChangeEvent, GrantedLease, ImportedUsers, MirrorSource, Refusal, StateImport},
    node::{NodeConfig, StartError},
    types::Revision,
};

/// An import into an empty data directory.
pub struct DataDirImport {
    dir: NewDataDir,
    state: StateImport,
}

impl DataDirImport {
    /// Begins an import for one of the founders. Revisions before `compacted` will not be readable. Errors: a node has already
    /// started on the data directory.
    pub async fn begin(
        config: NodeConfig,
        disk: Arc<dyn Disk>,
        compacted: Revision,
    ) -> Result<DataDirImport, StartError> {
        let dir = NewDataDir::begin(config, disk).await?;
        let (disk, state_dir) = (dir.disk.clone(), dir.state_dir());
        let state = StateImport::begin(disk, &state_dir, dir.limits(), compacted).await;
        let state = state.map_err(failed)?;
        Ok(DataDirImport { dir, state })
    }

    /// Adds a change, number `operation` of its revision. Panics if it does not follow the last one.
    pub async fn add_change(
        &mut self,
        event: ChangeEvent,
        operation: u32,
    ) -> Result<(), StartError> {
        let added = self.state.add_change(event, operation).await;
        added.map_err(failed)
    }

    /// Records that the history has reached a revision that changed no key.
    #[doc(hidden)]
    pub fn reach(&mut self, revision: Revision) {
        self.state.reach(revision);
    }

    /// Adds a lease.
    pub fn add_lease(&mut self, id: i64, lease: GrantedLease) -> Result<(), Refusal> {
        self.state.add_lease(id, lease)
    }

    /// Lets keys have deadlines. No lease may have one of their ids.
    #[doc(hidden)]
    pub fn enable_deadlines(&mut self) {
        self.state.enable_deadlines();
    }

    /// Claims an empty data directory, so that the import can keep a [`SCRATCH_FILE`] in it before it [begins](Self::begin).
    #[doc(hidden)]
    pub async fn prepare(config: NodeConfig, disk: Arc<dyn Disk>) -> Result<(), StartError> {
        let dir = NewDataDir::begin(config, disk).await?;
        // After a power loss its name may be back, with its content.
        if (dir.disk.list("").await?.iter()).any(|name| name == SCRATCH_FILE) {
            dir.disk.remove(SCRATCH_FILE).await?;
        }
        Ok(())
    }

    /// Makes the cluster a mirror of the store that has this history.
    #[doc(hidden)]
    pub fn make_mirror(&mut self, source: MirrorSource) {
        self.state.make_mirror(source);
    }

    /// Sets the users and roles.
    pub fn set_users(&mut self, users: ImportedUsers) -> Result<(), Refusal> {
        self.state.set_users(users)
    }

    /// Completes the data directory. `digest` identifies the imported data, and must be the same for all founders. Returns the
    /// number of keys, and the last revision.
    pub async fn finish(self, digest: &[u8]) -> Result<(u64, Revision), StartError> {
        let finished = self.state.finish(self.dir.founders(), digest).await;
        let (base, keys, revision) = finished.map_err(failed)?;
        self.dir.complete(base).await?;
        Ok((keys, revision))
    }

    /// Completes the history as the backup of a lost cluster. `digest` is as for [`Self::finish`].
    #[doc(hidden)]
    pub async fn finish_as_backup(self, digest: &[u8]) -> Result<RestoredDataDir, StartError> {
        let state = self.state.finish_as_lost(digest).await.map_err(failed)?;
        RestoredDataDir::new(self.dir, state).await
    }
}
