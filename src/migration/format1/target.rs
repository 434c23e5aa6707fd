//! The new directory, which is marked while it is incomplete.

use std::io::ErrorKind;

use super::error::{MigrateError, Result, unwritable};
use crate::env::Disk;

/// The mark. Neither a node (`node/data_dir/new_state`) nor a store (`store/open`) opens a directory that has it.
const MARK: &str = "MIGRATING";

/// A directory that ext4 creates in the root of every volume.
const LOST_AND_FOUND: &str = "lost+found/";

/// Checks that a directory with these names is empty, or is an unfinished migration that creates the names `ours`.
pub(super) fn check(names: &[String], ours: &[&str]) -> Result<()> {
    let is_marked = names.iter().any(|name| name == MARK);
    let may_stay =
        |name: &str| name == MARK || name == LOST_AND_FOUND || (is_marked && ours.contains(&name));
    match names.iter().find(|name| !may_stay(name)) {
        Some(name) => Err(MigrateError::TargetNotEmpty(name.clone())),
        None => Ok(()),
    }
}

/// Marks the directory, durably, and removes the files of an earlier attempt. Errors: fewer than `needed_bytes` are free
/// then.
pub(super) async fn begin(disk: &dyn Disk, ours: &[&str], needed_bytes: u64) -> Result<()> {
    let names = disk.list("").await.map_err(unwritable)?;
    check(&names, ours)?;
    if !names.iter().any(|name| name == MARK) {
        disk.create(MARK).await.map_err(unwritable)?;
    }
    disk.sync_dir("").await.map_err(unwritable)?;
    for name in names.iter().filter(|name| ours.contains(&name.as_str())) {
        match name.strip_suffix('/') {
            Some(dir) => remove_files(disk, dir).await?,
            None => disk.remove(name).await.map_err(unwritable)?,
        }
    }
    match disk.space().await {
        Some(space) if space.free_bytes < needed_bytes => Err(MigrateError::NoSpace {
            free_bytes: space.free_bytes,
            needed_bytes,
        }),
        _ => Ok(()),
    }
}

/// Removes the mark, durably. All files and the entries of all subdirectories must be durable.
pub(super) async fn finish(disk: &dyn Disk) -> Result<()> {
    disk.sync_dir("").await.map_err(unwritable)?;
    disk.remove(MARK).await.map_err(unwritable)?;
    disk.sync_dir("").await.map_err(unwritable)
}

/// Creates and syncs a file.
pub(super) async fn write_file(disk: &dyn Disk, path: &str, content: &[u8]) -> Result<()> {
    let file = disk.create(path).await.map_err(unwritable)?;
    file.append(content).await.map_err(unwritable)?;
    file.sync().await.map_err(unwritable)
}

/// Removes all files in a directory, durably.
pub(super) async fn remove_files(disk: &dyn Disk, dir: &str) -> Result<()> {
    for name in disk.list(dir).await.map_err(unwritable)? {
        match disk.remove(&format!("{dir}/{name}")).await {
            // A database that was dropped just now may still be removing an obsolete table.
            Err(error) if error.kind == ErrorKind::NotFound => {}
            removed => removed.map_err(unwritable)?,
        }
    }
    disk.sync_dir(dir).await.map_err(unwritable)
}
