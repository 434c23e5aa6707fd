//! `sicli backup save --survivor`: the backup of the data directories of stopped nodes.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use serde_json::json;
use sisyphus_env::{ReadOnlyDisk, resolve_path};

use super::{CommandError, CommandResult, Output, caveat, check, describe, progress};
use crate::{
    backups::{BackupError, BackupStore, save_survivors},
    config::Limits,
    env::{Clock, Disk},
    node::{SurvivorsError, read_survivors},
};

/// Saves and verifies the data directories of survivors.
pub(super) async fn save(place: &str, dirs: &[PathBuf], output: &Output) -> CommandResult {
    let store = BackupStore::open(place)?;
    let disks = dirs.iter().map(|dir| open(dir, place));
    let state = read_survivors(disks.collect::<Result<_, _>>()?, &Limits::default()).await;
    let state = state.map_err(|error| match &error {
        SurvivorsError::Unusable(at, _) => CommandError::in_path(&dirs[*at], &error),
        SurvivorsError::Incomplete(reason) => CommandError::usage(reason.clone()),
    })?;
    let bar = progress(None);
    let saved = save_survivors(&store, state, &Clock::system(), |bytes| bar.advance(bytes)).await;
    bar.finish();
    let (name, manifest) = saved.map_err(|error| match (error, dirs) {
        (error @ BackupError::Snapshot(_), [dir]) => CommandError::in_path(dir, &error),
        (other, _) => other.into(),
    })?;
    check(&store, &name, &manifest).await?;
    let text = format!(
        "saved {name}: {}; verified{}",
        describe(&manifest),
        caveat(&manifest)
    );
    output.success(&text, &json!({ "name": name, "manifest": manifest }))
}

/// Opens a data directory for a backup to `place`.
fn open(dir: &Path, place: &str) -> Result<Arc<dyn Disk>, CommandError> {
    let root = resolve_path(dir).map_err(|error| CommandError::in_path(dir, &error))?;
    if !root.is_dir() {
        return Err(CommandError::in_path(
            dir,
            "no such directory: name the `data_dir` of a node",
        ));
    }
    let is_inside = resolve_path(Path::new(place)).is_ok_and(|place| place.starts_with(&root));
    if is_inside && !place.contains("://") {
        return Err(CommandError::in_path(
            dir,
            "it must not change: save to a destination outside of it",
        ));
    }
    Ok(Arc::new(ReadOnlyDisk::unlocked(&root)))
}
