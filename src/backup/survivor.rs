//! The backup of nodes whose cluster has lost its majority.
//!
//! No cluster can confirm it. It may lack the last acknowledged writes, and contain some that were never acknowledged. So it is
//! labelled, and takes no part in pruning, the schedule or the archive of the log.

use super::{BackupError, BackupManifest, BackupStore, BackupWriter, piece_bytes};
use crate::{env::Clock, node::SurvivingState};

/// Saves the state that was read from data directories. Returns the name and the manifest. `on_progress` receives the size of each
/// piece in bytes.
#[doc(hidden)]
pub async fn save_survivors(
    store: &BackupStore,
    mut state: SurvivingState,
    clock: &Clock,
    on_progress: impl Fn(u64),
) -> Result<(String, BackupManifest), BackupError> {
    // In full: the earlier backups may be damaged, and this may be the last chance.
    let writer = BackupWriter::begin(store, clock, true).await?;
    let mut writer = writer.of_survivor(state.owner.node);
    while let Some(piece) = state.snapshot.next_piece(piece_bytes()).await? {
        on_progress(piece.len() as u64);
        writer.add_piece(piece).await?;
    }
    writer
        .finish()
        .await?
        .commit(state.owner.cluster, None)
        .await
}
