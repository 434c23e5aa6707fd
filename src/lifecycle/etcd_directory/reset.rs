//! The reset of a member whose operator has removed `member/`, as etcd's runbooks say.
//!
//! The node's files move to `reset-N/`, which is then a data directory of its own. Nothing ever deletes it.
//!
//! | step | after a crash |
//! |---|---|
//! | 1. link all files into `reset.partial/`, durably | that is removed, and the reset begins again if the marker is still missing |
//! | 2. rename it to `reset.complete/` | step 3 follows, whatever `member/` has by then |
//! | 3. remove the node's files | the same |
//! | 4. rename it to `reset-N/` | |
//!
//! Hard links take the place of renames, because disks do not promise that a rename between two directories is atomic.

use std::sync::Arc;

use super::{DirectoryOpening, contains};
use crate::{
    env::{Disk, DiskResult},
    node::{
        COMPLETE_RESET_DIR as COMPLETE, MARKER_RECORD, RESET_DIR_PREFIX, has_lost_marker,
        is_own_name,
    },
};

/// The directory while it gets the files. It becomes [`COMPLETE`] once it has all of them.
const PARTIAL: &str = "reset.partial";

/// Returns true if a data directory with these names is reset unless it has the marker.
pub(super) fn is_possible(names: &[String]) -> bool {
    contains(names, MARKER_RECORD) || contains(names, COMPLETE)
}

impl DirectoryOpening<'_> {
    /// Moves the node's files aside if a recorded marker is missing, and completes an earlier reset.
    pub(super) async fn reset_if_due(&self, disk: &Arc<dyn Disk>) -> DiskResult<()> {
        let names = disk.list("").await?;
        if !is_possible(&names) {
            return Ok(());
        }
        if !contains(&names, COMPLETE) {
            self.remove(disk.as_ref(), PARTIAL).await?;
            if !has_lost_marker(disk).await? {
                return Ok(());
            }
            link_own_files(disk.as_ref(), &names).await?;
            disk.rename(PARTIAL, COMPLETE).await?;
        }
        // Also after a process that has ended before this sync.
        disk.sync_dir("").await?;
        self.remove_own_files(disk).await?;
        let mut candidates = (1..).map(|number| format!("{RESET_DIR_PREFIX}{number}"));
        let aside = candidates.find(|name| !contains(&names, name));
        let aside = aside.expect("there are more numbers than names");
        disk.rename(COMPLETE, &aside).await?;
        disk.sync_dir("").await?;
        tracing::warn!(
            "the folder `member` was removed or replaced, which resets this member as in etcd; its former data is in {}: delete \
             that when it is not needed, or start with it as the data directory to undo a mistake",
            self.config.data_dir.join(aside).display()
        );
        Ok(())
    }
}

/// Links the node's files among the `names` of the root into [`PARTIAL`], durably. The record stays behind, since the marker does.
async fn link_own_files(disk: &dyn Disk, names: &[String]) -> DiskResult<()> {
    let is_moved = |name: &&String| is_own_name(name) && *name != MARKER_RECORD;
    let mut paths = Vec::from_iter(names.iter().filter(is_moved).cloned());
    let mut dirs = vec![PARTIAL.to_owned()];
    disk.create_dir(PARTIAL).await?;
    while let Some(path) = paths.pop() {
        let Some(dir) = path.strip_suffix('/') else {
            disk.link(&path, &format!("{PARTIAL}/{path}")).await?;
            continue;
        };
        let copy = format!("{PARTIAL}/{dir}");
        disk.create_dir(&copy).await?;
        dirs.push(copy);
        paths.extend((disk.list(dir).await?.iter()).map(|name| format!("{path}{name}")));
    }
    for dir in dirs {
        disk.sync_dir(&dir).await?;
    }
    disk.sync_dir("").await
}
