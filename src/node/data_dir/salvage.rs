//! The salvage of a data directory whose log no leader can restore: a copy of it continues with all intact entries.
//!
//! The original is only read, so it stays as evidence, and a failing disk gets no further writes. The copy is then
//! [forced into a new cluster](super::force_new_cluster). Its identity is copied last, so no node starts on a part of it.

use std::sync::Arc;

use sisyphus_env::task::boxed;

use super::{
    force_new_cluster::{ForceOptions, ForcedCluster, force, force_with},
    identity,
    marker::MARKER_RECORD,
};
use crate::{
    config::Limits,
    env::{Clock, Disk, DiskResult, read_past_bad_sectors},
    node::StartError,
};

/// The size of the pieces in which files are copied, in bytes.
const PIECE_BYTES: usize = 1 << 20;

/// Copies the data directory `source` to the disk that `open_target` returns, and makes that copy a cluster of one voter.
///
/// Errors: the target is not empty, or [`force_with`] rejects the node. In the second case the target is not opened.
pub async fn salvage(
    source: Arc<dyn Disk>,
    open_target: impl FnOnce() -> Result<Arc<dyn Disk>, StartError>,
    limits: &Limits,
    clock: &Clock,
) -> Result<ForcedCluster, StartError> {
    let options = ForceOptions {
        is_confirmed: false,
        skips_damage: true,
    };
    force_with(source.clone(), limits, clock, options).await?;
    let target = open_target()?;
    if super::look(target.as_ref()).await?.is_some() {
        return Err(StartError::NotEmpty);
    }
    copy_directory(super::own_files(source).as_ref(), target.as_ref()).await?;
    boxed(force(target, limits, clock, true)).await
}

/// Copies the files that a node has created, durably.
async fn copy_directory(source: &dyn Disk, target: &dyn Disk) -> DiskResult<()> {
    let own = super::names();
    let mut paths = source.list("").await?;
    // The copy has no marker yet.
    paths.retain(|name| own.contains(name) && name != MARKER_RECORD);
    let mut dirs = vec![String::new()];
    while let Some(path) = paths.pop() {
        match path.strip_suffix('/') {
            Some(dir) => {
                target.create_dir(dir).await?;
                let names = source.list(dir).await?;
                paths.extend(names.iter().map(|name| format!("{path}{name}")));
                dirs.push(dir.to_owned());
            }
            None => copy_file(source, target, &path).await?,
        }
    }
    for dir in dirs {
        target.sync_dir(&dir).await?;
    }
    copy_file(source, target, identity::FILE).await?;
    target.sync_dir("").await
}

async fn copy_file(source: &dyn Disk, target: &dyn Disk, path: &str) -> DiskResult<()> {
    let original = source.open(path).await?;
    let copy = target.create(path).await?;
    for offset in (0..original.length().await?).step_by(PIECE_BYTES) {
        let piece = read_past_bad_sectors(original.as_ref(), offset, PIECE_BYTES).await?;
        copy.append(&piece).await?;
    }
    copy.sync().await
}
