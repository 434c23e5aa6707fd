//! The end of a membership, and the return of the node as a new member.
//!
//! A node that the cluster has removed, or whose votes are lost, can only return under a new id, with an empty data
//! directory. Where a supervisor restores every node, as in a StatefulSet, the node empties the directory itself
//! ([`NodeConfig::returns`](crate::node::NodeConfig::returns)):
//!
//! 1. It marks the directory and starts again. From then on it must join the cluster: two founders with empty directories would
//!    found another one.
//! 2. It joins as a new member. Only the real cluster can accept it, because that takes a majority.
//! 3. It discards the data, which the majority has. If nodes reject each other by mistake, no majority accepts any of them,
//!    and all keep their data.
//! 4. The new member claims the directory, and the mark is removed.
//!
//! After a crash at any point, the next start repeats the steps from the second one on.
//!
//! A member of a cluster that `force-new-cluster` has replaced may have the only copy of acknowledged writes, and could form a
//! majority with others like it. Without such a supervisor it keeps its data, and does not start while the mark [`REPLACED`] exists.

use std::sync::Arc;

use super::own_files;
use crate::{
    env::{Disk, DiskResult},
    node::{
        Failure, FailureReason, StartError,
        files::{create_mark, read_mark, remove_files, remove_mark},
    },
};

/// The file that marks the directory of a node that is not a member any more. It contains the reason.
pub(crate) const MARK: &str = "REMOVED";

/// The file that marks the directory of a member of a replaced cluster. It contains the reason.
pub(crate) const REPLACED: &str = "REPLACED";

/// Marks the data directory, durably.
pub(crate) async fn mark(disk: &Arc<dyn Disk>, reason: &str) -> DiskResult<()> {
    create_mark(disk, MARK, reason).await
}

/// Returns the reason why the owner of the data directory is not a member any more, or `None`.
pub(crate) async fn reason(disk: &Arc<dyn Disk>) -> DiskResult<Option<String>> {
    read_mark(disk, MARK).await
}

/// Ends the service of a node that is not a member any more. If it `returns`, it starts again at once.
pub(crate) async fn end_service(
    disk: &Arc<dyn Disk>,
    failure: &Failure,
    returns: bool,
    reason: FailureReason,
) {
    if !returns {
        return failure.report(reason);
    }
    match mark(disk, &reason.text).await {
        Ok(()) => failure.restart(reason),
        Err(error) => failure.report(reason.unrecorded(error)),
    }
}

/// Marks the directory of a member of a replaced cluster, durably. Returns the reason with the way to undo that.
pub(crate) async fn mark_replaced(disk: &Arc<dyn Disk>, reason: &str) -> DiskResult<String> {
    let reason = format!(
        "{reason} (this node does not start while the file {REPLACED} is in its data directory)"
    );
    create_mark(disk, REPLACED, &reason).await?;
    Ok(reason)
}

/// Errors: the directory is that of a member of a replaced cluster.
pub(super) async fn check_not_replaced(disk: &Arc<dyn Disk>) -> Result<(), StartError> {
    let reason = read_mark(disk, REPLACED).await?;
    reason.map_or(Ok(()), |reason| Err(StartError::Dismissed(reason)))
}

/// Returns true if the owner of the data directory is not a member any more, and has to join as a new one.
pub async fn must_return(disk: &Arc<dyn Disk>) -> DiskResult<bool> {
    Ok(reason(disk).await?.is_some())
}

/// Deletes the data of a former member, but not the marker for etcd. To be called when the cluster has accepted the node as a
/// new one.
pub async fn discard(disk: &Arc<dyn Disk>) -> DiskResult<()> {
    assert!(
        must_return(disk).await?,
        "only a marked directory is emptied"
    );
    tracing::warn!("discarding the data of a former member");
    // The process that created the mark may have ended before its sync.
    disk.sync_dir("").await?;
    let disk = &own_files(disk.clone());
    let mut dirs = vec![String::new()];
    while let Some(dir) = dirs.pop() {
        for name in disk.list(&dir).await? {
            if let Some(name) = name.strip_suffix('/') {
                dirs.push(match dir.as_str() {
                    "" => name.to_owned(),
                    _ => format!("{dir}/{name}"),
                });
            }
        }
        if !dir.is_empty() {
            remove_files(disk, &dir).await?;
        }
    }
    for name in disk.list("").await? {
        if name != MARK && !name.ends_with('/') {
            disk.remove(&name).await?;
        }
    }
    disk.sync_dir("").await
}

/// Removes the mark. To be called when a new member has claimed the directory.
pub(super) async fn complete(disk: &Arc<dyn Disk>) -> DiskResult<()> {
    remove_mark(disk, MARK).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        env::{MemDisk, task::block_on},
        node::{
            Identity,
            data_dir::{identity, look},
        },
        types::NodeId,
    };

    async fn write(disk: &Arc<dyn Disk>, path: &str) {
        let file = disk.create(path).await.unwrap();
        file.append(b"old").await.unwrap();
        file.sync().await.unwrap();
    }

    async fn claim(disk: &Arc<dyn Disk>, node: u64) -> identity::Claim {
        let owner = Identity {
            cluster: 1,
            node: NodeId(node),
            name: "n".to_owned(),
            data_dir_id: node,
        };
        let claimed = identity::claim(disk.as_ref(), owner, &super::super::names()).await;
        claimed.unwrap()
    }

    /// Power fails after every possible number of operations.
    #[test]
    fn an_interrupted_deletion_is_continued_and_the_directory_then_belongs_to_a_new_member() {
        for steps in 0..40 {
            block_on(async {
                let memory = MemDisk::new();
                let disk: Arc<dyn Disk> = Arc::new(memory.clone());
                claim(&disk, 1).await;
                for (dir, name) in [
                    ("log", "0000000000000001.wal"),
                    ("shard-0", "manifest"),
                    ("evidence/log", "0000000000000001.wal"),
                    ("saved", "backup.db"),
                ] {
                    disk.create_dir(dir).await.unwrap();
                    write(&disk, &format!("{dir}/{name}")).await;
                    disk.sync_dir(dir).await.unwrap();
                }
                identity::confirm(disk.as_ref()).await.unwrap();
                assert!(!must_return(&disk).await.unwrap());
                mark(&disk, "removed").await.unwrap();

                memory.stop_after(memory.operations() + steps);
                let _ = discard(&disk).await;
                let disk: Arc<dyn Disk> = Arc::new(memory.restart());
                assert!(must_return(&disk).await.unwrap());
                discard(&disk).await.unwrap();
                assert_eq!(look(disk.as_ref()).await.unwrap(), None);
                assert_eq!(disk.list("log").await.unwrap(), Vec::<String>::new());
                assert_eq!(disk.list("saved").await.unwrap(), ["backup.db"]);

                assert_eq!(claim(&disk, 9).await, identity::Claim::Fresh);
                complete(&disk).await.unwrap();
                assert!(!must_return(&disk).await.unwrap());
                let owner = look(disk.as_ref()).await.unwrap().unwrap();
                assert_eq!(owner.node, NodeId(9));
            });
        }
    }
}
