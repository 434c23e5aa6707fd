//! The replicas of data shards in a data directory.
//!
//! A node has a replica of each shard that has a log and no mark `LEFT-N`. Each step is durable before the next:
//!
//! | change | steps |
//! |---|---|
//! | start | the mark is removed, the log is created unless it exists, the state machine is created |
//! | removal | the mark is created, the entries are discarded, the state machine is removed |
//!
//! The log keeps the term and the vote for good, and counts as one that has lost entries. So a replica that returns neither
//! votes twice in a term, nor helps to elect a leader that lacks what it once acknowledged. After a crash, the next start of the
//! node completes the removal of all marked replicas.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    env::{Disk, DiskResult},
    node::{
        LOG_DIR, LogStore, StartError,
        data_dir::repair_marks::RepairMarks,
        files::{create_mark, files, has_mark, remove_files, remove_mark},
        shard::{data_shards, shard_dir},
    },
    raft::Restored,
    types::ShardId,
};

/// Returns the name of the file that marks a replica as removed.
pub(super) fn mark_name(shard: ShardId) -> String {
    format!("LEFT-{}", shard.0)
}

/// Marks a replica as removed, durably.
pub(crate) async fn mark(disk: &Arc<dyn Disk>, shard: ShardId) -> DiskResult<()> {
    create_mark(disk, &mark_name(shard), "").await
}

/// Returns true if a replica is marked as removed.
pub(crate) async fn has_left(disk: &Arc<dyn Disk>, shard: ShardId) -> DiskResult<bool> {
    // An earlier attempt may have failed between a change of the mark and its sync.
    disk.sync_dir("").await?;
    has_mark(disk, &mark_name(shard)).await
}

/// Removes the mark of a replica whose data is gone, durably.
pub(crate) async fn unmark(disk: &Arc<dyn Disk>, shard: ShardId) -> DiskResult<()> {
    remove_mark(disk, &mark_name(shard)).await
}

/// Removes the state machine of a marked replica, with the files of its repairs.
pub(crate) async fn remove_state(disk: &Arc<dyn Disk>, shard: ShardId) -> DiskResult<()> {
    remove_files(disk, &shard_dir(shard)).await?;
    RepairMarks::new(disk, shard).clear().await
}

/// Returns the data shards that have a directory among these names.
pub(super) fn with_directory(names: &[String]) -> impl Iterator<Item = ShardId> {
    data_shards().filter(|shard| names.contains(&format!("{}/", shard_dir(*shard))))
}

/// Completes the removal of the replicas that have a mark among `names`, and takes them out of `logs`. Errors: the state
/// machine of another replica has no log, so that its votes are lost.
pub(super) async fn recover(
    disk: &Arc<dyn Disk>,
    names: &[String],
    store: &mut LogStore,
    logs: &mut BTreeMap<ShardId, Restored>,
) -> Result<(), StartError> {
    let is_marked = |shard: &ShardId| names.contains(&mark_name(*shard));
    for shard in with_directory(names).filter(|it| !logs.contains_key(it) && !is_marked(it)) {
        if !files(disk, &shard_dir(shard)).await?.is_empty() {
            return Err(store.lost_shard(shard, LOG_DIR).into());
        }
    }
    for shard in data_shards().filter(is_marked) {
        // The process that created the mark may have ended before its sync.
        disk.sync_dir("").await?;
        store.discard(shard, None).await?;
        remove_state(disk, shard).await?;
        logs.remove(&shard);
    }
    Ok(())
}
