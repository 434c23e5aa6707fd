//! Replaces backups in the simulation, which has no client for them.

use tonic::{Status, metadata::MetadataMap};

use super::Frontend;
use crate::{
    env::task::{OwnedSemaphorePermit, Receiver},
    rpc::proto::etcdserverpb::SnapshotResponse,
};

/// The format of backups.
#[derive(Clone, Default)]
pub(super) struct BackupFormat {}

impl BackupFormat {
    /// Errors: always.
    pub async fn send(
        &self,
        _: &Frontend,
        _: &MetadataMap,
        _: OwnedSemaphorePermit,
    ) -> Result<Receiver<Result<SnapshotResponse, Status>>, Status> {
        Err(Status::unimplemented("backups are not simulated"))
    }
}
