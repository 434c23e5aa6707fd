//! Files with a reason, and groups of files, which the exceptional ways to start have in common.

use std::{io::ErrorKind, sync::Arc};

use crate::env::rare;
use crate::env::{Disk, DiskError, DiskResult, read_past_bad_sectors};

/// The directory of the Raft log.
pub const LOG_DIR: &str = "log";

/// The directory for the old files, and for the marks that release 0.3 does not know.
pub(crate) const OLD_FILES: &str = "damaged";

/// Maximum length of a reason in bytes.
const REASON_BYTES_MAX: usize = 1 << 10;

/// Creates a file that contains `reason`, and its directory, durably. An existing one is kept.
pub(crate) async fn create_mark(disk: &Arc<dyn Disk>, path: &str, reason: &str) -> DiskResult<()> {
    let dir = parent(path);
    if !dir.is_empty() {
        disk.create_dir(dir).await?;
        disk.sync_dir("").await?;
    }
    match disk.create(path).await {
        Err(error) if error.kind == ErrorKind::AlreadyExists => {}
        created => {
            let file = created?;
            file.append(reason.as_bytes()).await?;
            file.sync().await?;
        }
    }
    disk.sync_dir(dir).await
}

/// Removes a mark, if it exists, durably.
pub(crate) async fn remove_mark(disk: &Arc<dyn Disk>, path: &str) -> DiskResult<()> {
    match disk.remove(path).await {
        Err(error) if is_absent(&error) => Ok(()),
        Err(error) => Err(error),
        Ok(()) => disk.sync_dir(parent(path)).await,
    }
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

/// Returns the reason in a file, or `None` if it does not exist.
pub(crate) async fn read_mark(disk: &Arc<dyn Disk>, name: &str) -> DiskResult<Option<String>> {
    let file = match disk.open(name).await {
        Err(error) if is_absent(&error) => return Ok(None),
        opened => opened?,
    };
    let reason_bytes_max = rare::bound("the length of a reason", REASON_BYTES_MAX, 16);
    let bytes = read_past_bad_sectors(file.as_ref(), 0, reason_bytes_max).await?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

/// Returns true if a mark exists.
pub(crate) async fn has_mark(disk: &Arc<dyn Disk>, name: &str) -> DiskResult<bool> {
    Ok(read_mark(disk, name).await?.is_some())
}

/// Returns the names of the files in a directory, which may not exist.
pub(crate) async fn files(disk: &Arc<dyn Disk>, dir: &str) -> DiskResult<Vec<String>> {
    match disk.list(dir).await {
        Err(error) if is_absent(&error) => Ok(Vec::new()),
        Err(error) => Err(error),
        Ok(names) => Ok(names
            .into_iter()
            .filter(|name| !name.ends_with('/'))
            .collect()),
    }
}

/// Links these files of `dir` to `kept`, a directory in a top-level one, durably. Files that are there already stay.
/// Returns the error of a file that is gone only after all others are linked.
pub(crate) async fn link_all(
    disk: &Arc<dyn Disk>,
    dir: &str,
    names: &[String],
    kept: &str,
) -> DiskResult<()> {
    disk.create_dir(kept).await?;
    let mut result = Ok(());
    for name in names {
        let (from, to) = (format!("{dir}/{name}"), format!("{kept}/{name}"));
        match disk.link(&from, &to).await {
            Err(error) if error.kind == ErrorKind::AlreadyExists => {}
            Err(error) if is_absent(&error) => result = Err(error),
            linked => linked?,
        }
    }
    for dir in [kept, parent(kept), ""] {
        disk.sync_dir(dir).await?;
    }
    result
}

/// Removes all files in a directory, durably.
pub(crate) async fn remove_files(disk: &Arc<dyn Disk>, dir: &str) -> DiskResult<()> {
    let names = files(disk, dir).await?;
    if names.is_empty() {
        return Ok(());
    }
    for name in names {
        disk.remove(&format!("{dir}/{name}")).await?;
    }
    disk.sync_dir(dir).await
}

pub(crate) fn is_absent(error: &DiskError) -> bool {
    error.kind == ErrorKind::NotFound
}
