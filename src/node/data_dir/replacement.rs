//! Replacement of a damaged state machine by a snapshot.
//!
//! A node that cannot read its tables marks its data directory and starts again. Its log is intact, so it keeps its
//! votes and entries, and still counts for the quorum; its other shards keep their states. The files of the state machine are moved aside, and a new,
//! empty one waits for a snapshot from the leader (`replica/damage`). The old files are removed after that.
//!
//! The mark exists from the detection of the damage until the snapshot is installed. After a crash at any point in
//! between, the next start moves aside what is there, and waits for a snapshot again.

use std::sync::Arc;

use super::files::{create_mark, files, is_absent, link, read_mark, remove_files};
use crate::{
    env::{Disk, DiskResult},
    node::{data_dir::shard_dir, shard::SYSTEM},
    types::ShardId,
};

/// The directory for the damaged files.
pub(super) const OLD_FILES: &str = "damaged";

/// Returns the name of the file that marks a damaged state machine. It contains the reason.
pub(super) fn mark_name(shard: ShardId) -> String {
    match shard {
        SYSTEM => "DAMAGED".to_owned(),
        ShardId(id) => format!("DAMAGED-{id}"),
    }
}

/// Marks the state machine as damaged, durably.
pub(crate) async fn mark(disk: &Arc<dyn Disk>, shard: ShardId, reason: &str) -> DiskResult<()> {
    create_mark(disk, &mark_name(shard), reason).await
}

/// Returns the damage that awaits a snapshot, or `None`.
pub(crate) async fn reason(disk: &Arc<dyn Disk>, shard: ShardId) -> DiskResult<Option<String>> {
    read_mark(disk, &mark_name(shard)).await
}

/// Moves the files of a marked state machine aside. Returns the reason, or `None` if there is no mark.
pub(crate) async fn set_aside(disk: &Arc<dyn Disk>, shard: ShardId) -> DiskResult<Option<String>> {
    let Some(reason) = reason(disk, shard).await? else {
        remove_old_files(disk, shard).await?;
        return Ok(None);
    };
    let dir = shard_dir(shard);
    let old = format!("{OLD_FILES}/{dir}");
    disk.create_dir(&old).await?;
    let names = files(disk, &dir).await?;
    for name in &names {
        // The first files with this name are those of the damaged state machine.
        link(disk, &format!("{dir}/{name}"), &format!("{old}/{name}")).await?;
    }
    disk.sync_dir(&old).await?;
    disk.sync_dir(OLD_FILES).await?;
    disk.sync_dir("").await?;
    remove_files(disk, &dir).await?;
    Ok(Some(reason))
}

/// Removes the mark, and then the damaged files. To be called when a snapshot has replaced them, or when the log
/// contains everything.
pub(crate) async fn complete(disk: &Arc<dyn Disk>, shard: ShardId) -> DiskResult<()> {
    match disk.remove(&mark_name(shard)).await {
        Err(error) if is_absent(&error) => {}
        removed => removed?,
    }
    disk.sync_dir("").await?;
    remove_old_files(disk, shard).await
}

async fn remove_old_files(disk: &Arc<dyn Disk>, shard: ShardId) -> DiskResult<()> {
    remove_files(disk, &format!("{OLD_FILES}/{}", shard_dir(shard))).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::{MemDisk, task::block_on};

    async fn write(disk: &MemDisk, path: &str, text: &str) {
        let file = disk.create(path).await.unwrap();
        file.append(text.as_bytes()).await.unwrap();
        file.sync().await.unwrap();
        disk.sync_dir("shard-0").await.unwrap();
    }

    #[test]
    fn a_crash_at_any_step_keeps_the_damaged_files_until_they_are_replaced() {
        for steps in 0..30 {
            block_on(async {
                let memory = MemDisk::new();
                memory.create_dir("shard-0").await.unwrap();
                memory.sync_dir("").await.unwrap();
                write(&memory, "shard-0/manifest", "old").await;
                let disk: Arc<dyn Disk> = Arc::new(memory.clone());
                mark(&disk, SYSTEM, "a reason").await.unwrap();
                memory.stop_after(memory.operations() + steps);
                let _ = set_aside(&disk, SYSTEM).await;

                let memory = memory.restart();
                let disk: Arc<dyn Disk> = Arc::new(memory.clone());
                let reason = set_aside(&disk, SYSTEM).await.unwrap();
                assert_eq!(reason.as_deref(), Some("a reason"));
                assert!(files(&disk, "shard-0").await.unwrap().is_empty());
                // A snapshot that is being installed.
                write(&memory, "shard-0/manifest", "new").await;
                set_aside(&disk, SYSTEM).await.unwrap();
                assert_eq!(memory.contents("damaged/shard-0/manifest"), b"old");

                complete(&disk, SYSTEM).await.unwrap();
                assert_eq!(set_aside(&disk, SYSTEM).await.unwrap(), None);
                assert!(files(&disk, "damaged/shard-0").await.unwrap().is_empty());
            });
        }
    }
}
