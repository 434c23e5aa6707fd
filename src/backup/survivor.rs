//! The backup of a node whose cluster has lost its majority.
//!
//! No cluster can confirm it. It may lack the last acknowledged writes, and contain some that were never acknowledged. So it is
//! labelled, and takes no part in pruning, the schedule or the archive of the log.

use std::sync::Arc;

use super::{BackupError, BackupManifest, BackupStore, BackupWriter, piece_bytes};
use crate::{
    config::Limits,
    env::{Clock, Disk},
    node::read_survivor,
};

/// Saves the state in a data directory with its whole log, and writes nothing there. Returns the name and the manifest.
/// `on_progress` receives the size of each piece in bytes.
pub async fn save_survivor(
    store: &BackupStore,
    disk: Arc<dyn Disk>,
    clock: &Clock,
    on_progress: impl Fn(u64),
) -> Result<(String, BackupManifest), BackupError> {
    let (owner, machine) = Box::pin(read_survivor(disk, &Limits::default())).await?;
    // In full: the earlier backups may be damaged, and this may be the last chance.
    let writer = BackupWriter::begin(store, clock, true).await?;
    let mut writer = writer.of_survivor(owner.node);
    let mut snapshot = machine.snapshot();
    while let Some(piece) = snapshot.next_piece(piece_bytes()).await? {
        on_progress(piece.len() as u64);
        writer.add_piece(piece).await?;
    }
    writer.finish().await?.commit(owner.cluster, None).await
}
