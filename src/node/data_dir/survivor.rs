//! Reading the data of a node whose cluster has lost its majority, without changing it.
//!
//! The files of the state machine end at its last flush. All later writes are in the log alone, and no leader can say which
//! of them were committed. So the whole log is applied, in memory. The result is the state that
//! [forcing a new cluster](super::force_new_cluster) on this node would lead to.

use std::sync::Arc;

use super::{LOG_DIR, look, removal, shard_dir};
use crate::{
    cluster::Members,
    config::Limits,
    env::{Disk, Overlay},
    machine::Machine,
    node::{
        Identity, LogStore, StartError, repair::marks, replica::recovery::reconcile, shard::SYSTEM,
    },
};

/// Returns the owner of a data directory, and its state after the last entry of its log. Nothing is written to `disk`.
///
/// Errors: the directory is empty, damaged or wrong, or the node was removed.
pub async fn read_survivor(
    disk: Arc<dyn Disk>,
    limits: &Limits,
) -> Result<(Identity, Machine), StartError> {
    let disk: Arc<dyn Disk> = Arc::new(Overlay::new(disk));
    let owner = usable_owner(&disk).await?;
    let shard = SYSTEM;
    let failed = |error| StartError::Machine { shard, error };
    // The log first: a running node only cuts it behind a state that is durable.
    let (mut store, mut logs) = LogStore::open(disk.clone(), LOG_DIR, limits.segment_bytes).await?;
    super::check_unsharded(&logs, owner.node)?;
    let opened = Machine::open(disk, &shard_dir(shard), limits).await;
    let mut machine = opened.map_err(failed)?;
    let log = logs.remove(&shard).unwrap_or_default();
    let log = reconcile(shard, log, &machine, &mut store)?;
    if log.damaged {
        let reason = "the log has lost entries".to_owned();
        return Err(StartError::WrongSurvivor(reason));
    }
    if log.base.at.index == 0 {
        // The names of the founders are in the configuration. Later entries repeat them.
        let founders = Members::nameless(log.base.membership.electors());
        machine.found(&log.base.membership, &founders);
    }
    for entry in &log.entries {
        if entry.at.index > log.applied {
            drop(machine.apply_entry(entry).await.map_err(failed)?);
            machine.settle().await.map_err(failed)?;
        }
    }
    super::check_whole(&machine, &[], owner.node)?;
    match machine.applied().index {
        0 => Err(StartError::NothingToRecover),
        _ => Ok((owner, machine)),
    }
}

/// Returns the owner of a data directory that carries no mark against its use.
async fn usable_owner(disk: &Arc<dyn Disk>) -> Result<Identity, StartError> {
    let owner = look(disk.as_ref()).await?;
    let owner = owner.ok_or(StartError::NothingToRecover)?;
    if removal::reason(disk).await?.is_some() {
        return Err(StartError::Removed(owner.node.0));
    }
    marks::check_survivor(disk).await?;
    super::check_log_is_there(disk.as_ref()).await?;
    Ok(owner)
}
