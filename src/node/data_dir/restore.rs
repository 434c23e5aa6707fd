//! Founding a cluster with a backup of another one.

use std::sync::Arc;

use super::new_state::{NewDataDir, failed};
use crate::{
    env::Disk,
    machine::{RestoredState, StateRestore},
    node::{NodeConfig, StartError, shard::shard_dir},
    types::Revision,
};

/// A restore into an empty data directory.
pub struct DataDirRestore {
    dir: NewDataDir,
    state: StateRestore,
}

/// A data directory whose state is complete, and which has no log yet.
pub struct RestoredDataDir {
    dir: NewDataDir,
    /// The state, to which the log of the lost cluster can be applied.
    pub state: RestoredState,
    /// The checksum of all keys in the snapshot, read back from the disk.
    pub key_hash: u32,
}

impl DataDirRestore {
    /// Begins a restore for one of the founders. Errors: a node has already started on the data directory.
    pub async fn begin(
        config: NodeConfig,
        disk: Arc<dyn Disk>,
    ) -> Result<DataDirRestore, StartError> {
        let dir = NewDataDir::begin(config, disk).await?;
        let state = StateRestore::begin(dir.disk.clone(), &dir.state_dir(), dir.limits()).await;
        let state = state.map_err(failed)?;
        Ok(DataDirRestore { dir, state })
    }

    /// Has the keys of a snapshot with shards go into so many, of which this founder gets its share. To be called before the first
    /// piece.
    #[doc(hidden)]
    pub async fn into_shards(self, shards: u32) -> Result<DataDirRestore, StartError> {
        let DataDirRestore { dir, state } = self;
        let (founder, place) = (
            (dir.node(), dir.founders()),
            (dir.disk.clone(), shard_dir as _),
        );
        let state = state
            .into_shards(shards, founder, place, dir.limits())
            .await;
        let state = state.map_err(failed)?;
        Ok(DataDirRestore { dir, state })
    }

    /// Adds the next piece of the snapshot's stream.
    pub async fn add_piece(&mut self, piece: &[u8]) -> Result<(), StartError> {
        self.state.add_piece(piece).await.map_err(failed)
    }

    /// Completes the snapshot.
    pub async fn finish(self) -> Result<RestoredDataDir, StartError> {
        let state = self.state.finish().await.map_err(failed)?;
        RestoredDataDir::new(self.dir, state).await
    }
}

impl RestoredDataDir {
    /// Reads a complete state back.
    pub(super) async fn new(dir: NewDataDir, state: RestoredState) -> Result<Self, StartError> {
        let key_hash = state.key_hash().await.map_err(failed)?;
        Ok(RestoredDataDir {
            dir,
            state,
            key_hash,
        })
    }

    /// Lets the node start on the data directory, `revisions_ahead` after the last revision. Returns the first one.
    pub async fn accept(self, revisions_ahead: u64) -> Result<Revision, StartError> {
        self.found(Some(revisions_ahead)).await
    }

    /// Lets the node start on the data directory. The first leader chooses a revision above those of all earlier restores.
    pub async fn accept_sealed(self) -> Result<(), StartError> {
        self.found(None).await.map(drop)
    }

    async fn found(self, revisions_ahead: Option<u64>) -> Result<Revision, StartError> {
        let founded = self.state.found_with(self.dir.founders(), revisions_ahead);
        let logs = founded.await.map_err(failed)?;
        self.dir.complete_with(logs.base, logs.shards).await?;
        Ok(logs.revision)
    }
}
