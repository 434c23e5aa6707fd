//! The marker that keeps etcd out of a data directory.
//!
//! etcd looks at `member/` alone, so it would take our directory for an empty one and serve an empty store. The marker is a file in
//! the place of its folder `member/snap`, and etcd stops when it cannot create that folder.
//!
//! etcd's runbooks reset a member by removing `member/`. The file [`MARKER_RECORD`] tells such a removal from a marker that was never
//! written. So it is created only when the marker is durable, and the marker is never written again while it exists.

use std::{io::ErrorKind, sync::Arc, time::Duration};

use crate::{
    env::{
        Disk, DiskError, DiskResult,
        task::{sleep, watch},
    },
    node::files::{create_mark, has_mark, is_absent},
};

/// The directory with all files of an etcd.
pub const MEMBER_DIR: &str = "member";

/// The name of the marker in that directory.
const MARKER: &str = "snap";

/// The file that records that the marker was written.
pub const MARKER_RECORD: &str = "MARKED";

const MARKER_TEXT: &str = "\
This is a data directory of SisyphusDB, which etcd cannot read. This file keeps etcd from serving an empty store.
To go back to etcd, restore a snapshot into a new directory: see \"Back to etcd\" in docs/migration.md.
Removing the folder `member` resets this member: its next start moves the data aside.
";

/// The pause after the marker could not be written.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// The contents of `member/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberContents {
    /// The directory is empty, or does not exist.
    Nothing,
    /// The marker.
    Marker,
    /// The files of an etcd, or of its restore.
    EtcdFiles,
}

impl MemberContents {
    /// Reads the directory.
    pub async fn of(disk: &dyn Disk) -> DiskResult<MemberContents> {
        Ok(match disk.list(MEMBER_DIR).await {
            Ok(names) if names.iter().any(|name| name == MARKER) => MemberContents::Marker,
            Ok(names) if !names.is_empty() => MemberContents::EtcdFiles,
            Err(error) if !is_absent(&error) => return Err(error),
            _ => MemberContents::Nothing,
        })
    }
}

/// Returns true if a recorded marker is missing, so that the next start resets the member.
pub async fn has_lost_marker(disk: &Arc<dyn Disk>) -> DiskResult<bool> {
    Ok(has_mark(disk, MARKER_RECORD).await?
        && MemberContents::of(disk.as_ref()).await? != MemberContents::Marker)
}

/// Checks that the next start keeps the node's files, before they are changed for that start.
pub(super) async fn check_no_reset_is_due(disk: &Arc<dyn Disk>) -> DiskResult<()> {
    if has_lost_marker(disk).await? {
        let reason = "the folder was removed or replaced, so the next start moves the data aside; to keep the data, delete the \
                      file MARKED in the data directory, and repeat this command";
        return Err(DiskError::because(
            "check",
            MEMBER_DIR,
            ErrorKind::NotFound,
            reason,
        ));
    }
    Ok(())
}

/// Writes the marker and its record until that succeeds, and then sets `is_marked`.
pub(crate) async fn mark_directory(disk: Arc<dyn Disk>, is_marked: watch::Sender<bool>) {
    let mut has_warned = false;
    while let Err(error) = write(&disk).await {
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!("the marker that keeps etcd out is not written yet: {error}");
        }
        sleep(RETRY_PAUSE).await;
    }
    is_marked.send_replace(true);
}

async fn write(disk: &Arc<dyn Disk>) -> DiskResult<()> {
    // The next start reports etcd's files.
    if has_mark(disk, MARKER_RECORD).await?
        || MemberContents::of(disk.as_ref()).await? == MemberContents::EtcdFiles
    {
        return Ok(());
    }
    create_mark(disk, &format!("{MEMBER_DIR}/{MARKER}"), MARKER_TEXT).await?;
    create_mark(disk, MARKER_RECORD, "").await
}
