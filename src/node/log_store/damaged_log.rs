//! The segments of a corrupt log, which are kept until a leader has restored its entries.
//!
//! A salvage removes the segments, and with them the intact entries after the damage. Those may exist nowhere else: the other
//! replicas may be damaged too, or never return. So the segments first get hard links in a directory of their own. That takes no
//! space at once, and a crash at any point leaves them under one of their names.
//!
//! The log may be damaged again before it is restored. There are [`KEPT_LOGS_MAX`] directories, and the node does not start if
//! all are in use.

use std::sync::Arc;

use crate::{
    env::{Disk, DiskResult},
    node::{
        LogStoreError,
        files::{OLD_FILES, files, link_all},
        log_store::remnant::Remnants,
    },
    wal::WalError,
};

/// The number of logs that can be kept.
const KEPT_LOGS_MAX: u32 = 3;

/// The suffix of the names of segments.
pub(crate) const SEGMENT: &str = ".wal";

/// A directory for the segments of one log.
struct KeptLog {
    dir: String,
    /// The names of the segments, ascending; none if the directory is not in use.
    segments: Vec<String>,
}

/// Links the segments in `log_dir` to a directory that is kept, durably, and returns its path. `None`, without any effect, if
/// all directories are in use.
pub(crate) async fn set_aside(disk: &Arc<dyn Disk>, log_dir: &str) -> DiskResult<Option<String>> {
    let segments = segments(disk, log_dir).await?;
    let logs = kept_logs(disk).await?;
    // A crash may have interrupted the salvage of this log. The names of segments are never used twice.
    let is_begun = |log: &&KeptLog| log.segments.iter().any(|name| segments.contains(name));
    let unused = logs.iter().find(|log| log.segments.is_empty());
    let Some(KeptLog { dir, .. }) = logs.iter().find(is_begun).or(unused) else {
        return Ok(None);
    };
    link_all(disk, log_dir, &segments, dir).await?;
    Ok(Some(dir.clone()))
}

/// Returns the intact records of all kept logs.
pub(crate) async fn read(disk: &Arc<dyn Disk>) -> Result<Remnants, LogStoreError> {
    let mut logs = kept_logs(disk).await.map_err(WalError::from)?;
    logs.retain(|log| !log.segments.is_empty());
    logs.sort_by(|one, other| one.segments.cmp(&other.segments));
    let mut remnants = Remnants::default();
    for log in logs {
        remnants.read(disk.as_ref(), &log.dir).await?;
    }
    Ok(remnants)
}

/// Links the kept logs to directories of the same names in `keeper`, where they outlast the repair.
pub(crate) async fn keep_in(disk: &Arc<dyn Disk>, keeper: &str) -> DiskResult<()> {
    let logs = kept_logs(disk).await?;
    for KeptLog { dir, segments } in logs.iter().filter(|log| !log.segments.is_empty()) {
        link_all(disk, dir, segments, &dir.replacen(OLD_FILES, keeper, 1)).await?;
    }
    Ok(())
}

/// Removes all kept logs. To be called when leaders have restored the logs of all replicas.
pub(crate) async fn remove(disk: &Arc<dyn Disk>) -> DiskResult<()> {
    for KeptLog { dir, segments } in kept_logs(disk).await? {
        // Each durably before the next, so that the segments that a crash leaves are consecutive.
        for name in segments {
            disk.remove(&format!("{dir}/{name}")).await?;
            disk.sync_dir(&dir).await?;
        }
    }
    Ok(())
}

async fn kept_logs(disk: &Arc<dyn Disk>) -> DiskResult<Vec<KeptLog>> {
    let mut logs = Vec::new();
    for number in 1..=KEPT_LOGS_MAX {
        let dir = format!("{OLD_FILES}/log-{number}");
        let segments = segments(disk, &dir).await?;
        logs.push(KeptLog { dir, segments });
    }
    Ok(logs)
}

/// Returns the names of the segments in a directory, which may not exist, ascending.
async fn segments(disk: &Arc<dyn Disk>, dir: &str) -> DiskResult<Vec<String>> {
    let mut names = files(disk, dir).await?;
    names.retain(|name| name.ends_with(SEGMENT));
    Ok(names)
}
