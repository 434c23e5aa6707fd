//! Restoring a backup into the data directory of a founder.

use std::sync::Arc;

use super::{ArchivedLog, BackupError, BackupManifest, BackupReader, RestorePoint};
use crate::{
    env::Disk,
    machine::{RestoredState, SnapshotAudit},
    node::{DataDirRestore, NodeConfig, RestoredDataDir},
    types::Revision,
};

/// The choices of a restore.
#[derive(Clone, Copy, Debug)]
pub struct RestoreOptions {
    /// The moment after the backup to which its log is applied. `None` for the backup itself.
    pub until: Option<RestorePoint>,
    /// The number of revisions between the restored ones and the first new one. It must be higher than the number of those
    /// that are lost. With 0, the cluster continues exactly where the restored data ends, and old revisions stay readable.
    pub revisions_ahead: u64,
    /// The checksum of all keys in the backup, if it is known.
    pub key_hash: Option<u32>,
}

/// The cluster that a restore founds.
#[derive(Clone, Copy, Debug)]
pub struct RestoreTarget {
    /// The number of revisions that are left out. With `None` the first leader chooses a revision above those of all earlier
    /// restores; the result then has only a lower bound.
    pub revisions_ahead: Option<u64>,
    /// The number of shards that a backup with several is restored into. Any other stays whole, until its cluster is split.
    pub shards: u32,
}

/// The result of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreResult {
    /// The last revision of the restored data.
    pub revision: Revision,
    /// The revision at which the cluster continues.
    pub continues_at: Revision,
    /// The time of the last write that came from the archived log, in milliseconds since 1970.
    pub last_write_ms: Option<u64>,
}

impl RestorePoint {
    /// Returns true if a backup has no later data than this.
    pub fn includes(&self, backup: &BackupManifest) -> bool {
        match self {
            RestorePoint::Revision(revision) => backup.contents.revision <= *revision,
            RestorePoint::Time(time_ms) => backup.time_ms() <= *time_ms,
            RestorePoint::Latest => true,
        }
    }
}

/// Restores a backup into the empty data directory of a founding member. `on_progress` receives the number of bytes that were
/// read. After an error the restore can be repeated.
pub async fn restore(
    backup: BackupReader<'_>,
    config: NodeConfig,
    disk: Arc<dyn Disk>,
    options: RestoreOptions,
    on_progress: impl Fn(u64),
) -> Result<RestoreResult, BackupError> {
    let target = RestoreTarget {
        revisions_ahead: Some(options.revisions_ahead),
        shards: 1,
    };
    Box::pin(restore_with(
        backup,
        config,
        disk,
        options,
        target,
        on_progress,
    ))
    .await
}

/// Does the same for a target, whose number of revisions counts instead of that in the options.
pub async fn restore_with(
    mut backup: BackupReader<'_>,
    config: NodeConfig,
    disk: Arc<dyn Disk>,
    options: RestoreOptions,
    target: RestoreTarget,
    on_progress: impl Fn(u64),
) -> Result<RestoreResult, BackupError> {
    let log = match options.until {
        Some(until) => Some((backup.log_until(until).await?, until)),
        None => None,
    };
    let mut restore = DataDirRestore::begin(config, disk).await?;
    let (mut audit, mut first) = (SnapshotAudit::default(), Vec::new());
    while audit.has_shards().is_none()
        && let Some(piece) = backup.next_piece().await?
    {
        // The restore reports the same error.
        let is_valid = audit.add_piece(&piece).await.is_ok();
        first.push(piece);
        if !is_valid {
            break;
        }
    }
    match (audit.has_shards(), target.shards) {
        (Some(true), 1) => tracing::warn!(
            "the backup has several shards; restoring it as one, for lack of --shards"
        ),
        (Some(true), shards) => {
            tracing::info!("restoring this initial member's share of {shards} shards");
            restore = restore.into_shards(shards).await?;
        }
        (Some(false), shards @ 2..) => {
            tracing::info!(
                "the backup has one shard; restoring it whole: `serve --shards {shards}` splits it"
            );
        }
        _ => {}
    }
    for piece in first {
        restore.add_piece(&piece).await?;
    }
    while let Some(piece) = backup.next_piece().await? {
        restore.add_piece(&piece).await?;
        on_progress(backup.read_bytes());
    }
    let mut restored = restore.finish().await?;
    let found = restored.key_hash;
    if let Some(expected) = options.key_hash.filter(|expected| *expected != found) {
        return Err(BackupError::NotRestored { found, expected });
    }
    let mut last_write_ms = None;
    if let Some((log, until)) = log {
        last_write_ms = replay(log, &mut restored.state, until).await?;
    }
    accept(restored, target.revisions_ahead, last_write_ms).await
}

/// Lets the node start on a restored state. `revisions_ahead` is as in a [`RestoreTarget`].
pub async fn accept(
    restored: RestoredDataDir,
    revisions_ahead: Option<u64>,
    last_write_ms: Option<u64>,
) -> Result<RestoreResult, BackupError> {
    let revision = restored.state.revision();
    Ok(RestoreResult {
        revision,
        continues_at: match revisions_ahead {
            Some(ahead) => restored.accept(ahead).await?,
            None => restored.accept_sealed().await.map(|()| revision)?,
        },
        last_write_ms,
    })
}

/// Applies the log of the lost cluster up to a moment. Returns the time of the last write.
async fn replay(
    mut log: ArchivedLog<'_>,
    state: &mut RestoredState,
    until: RestorePoint,
) -> Result<Option<u64>, BackupError> {
    if let RestorePoint::Revision(revision) = until {
        state.end_at(revision);
    }
    let mut last_write_ms = None;
    let is_reached = |state: &RestoredState| matches!(until, RestorePoint::Revision(revision) if state.revision() >= revision);
    while !is_reached(state)
        && let Some(segment) = log.next().await?
    {
        for entry in &segment.applied.entries {
            let time_ms = segment.time_of(entry);
            if is_reached(state)
                || matches!(until, RestorePoint::Time(until) if time_ms > Some(until))
            {
                return Ok(last_write_ms);
            }
            let applied = state.apply(entry).await;
            applied.map_err(|error| log.invalid(error))?;
            last_write_ms = time_ms.or(last_write_ms);
            let states = &segment.applied.states;
            let expected = states.iter().find(|state| state.index == entry.at.index);
            if expected.is_some_and(|expected| expected.hash != state.hash()) {
                let what = format!("entry {} led to another state in the cluster", entry.at);
                return Err(log.invalid(what));
            }
        }
    }
    match until {
        RestorePoint::Revision(revision) if !is_reached(state) => Err(BackupError::NotArchived {
            revision,
            last: state.revision(),
        }),
        _ => Ok(last_write_ms),
    }
}
