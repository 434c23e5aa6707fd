//! The data directory of a node: its owner, its contents, and the exceptional ways to start on it.
//!
//! * [`identity`]: the cluster and the node that own the directory.
//! * [`own_files()`]: the files of others are left alone.
//! * [`marker`]: etcd does not take it for an empty one.
//! * [`replicas`]: the data shards that a node has, and those that it has left.
//! * [`repair_marks`]: the replicas that await a repair, and their old files.
//! * [`removal`]: a former member returns as a new one, on an empty directory.
//! * [`force_new_cluster`]: the last resort of an operator if the majority is permanently lost.
//! * [`salvage`]: the same in a copy, for a node whose log is damaged.
//! * [`survivor`]: the data of such a node is read for a backup, with its whole log.
//! * [`new_state`]: a new cluster begins with a state from elsewhere: the history of an etcd ([`import`]), or a backup
//!   ([`restore`]).

pub(super) mod error;
pub(super) mod force_new_cluster;
pub(super) mod identity;
pub(super) mod import;
pub(super) mod marker;
mod new_state;
mod own_files;
pub(super) mod reconcile;
pub(super) mod removal;
pub(super) mod repair_marks;
pub(super) mod replicas;
pub(super) mod restore;
pub(super) mod salvage;
pub(super) mod survivor;

use std::{collections::BTreeMap, sync::Arc};

use self::identity::Claim;
use crate::{
    env::Disk,
    machine::{Machine, ShardCommand},
    node::{
        Identity, LOG_DIR, LogStore, NodeConfig, StartError,
        files::{OLD_FILES, is_absent},
        log_store::damaged_log,
        shard::{SYSTEM, data_shards, shard_dir},
    },
    raft::{Entry, Restored},
    types::{NodeId, ShardId},
};

pub use self::own_files::own_files;

/// The name of a temporary file, which is removed as soon as it is open.
pub const SCRATCH_FILE: &str = "SCRATCH";

/// The names of the file with the node's list of events, and of its next version. They exist from cluster version 5 on.
pub const EVENTS_FILES: [&str; 2] = ["EVENTS", "EVENTS.new"];

/// The beginning of the name of a directory with the data from before a reset. A number follows.
pub const RESET_DIR_PREFIX: &str = "reset-";

/// The directory with generated certificates. It has the same name in etcd.
pub const CERTIFICATES_DIR: &str = "fixtures";

/// The file that marks an unfinished adoption of a directory that etcd's tools have restored.
pub const ADOPTION_MARK: &str = "ADOPTING";

/// The directory with the data from before a reset, while the node's files are removed.
pub const COMPLETE_RESET_DIR: &str = "reset.complete";

/// A directory that ext4 creates in the root of every volume.
const LOST_AND_FOUND: &str = "lost+found";

/// Returns the owner of a data directory, or `None` if it is empty. Errors: no node could start on it.
pub async fn look(disk: &dyn Disk) -> Result<Option<Identity>, StartError> {
    let owner = identity::look(disk, &names()).await;
    owner.map_err(new_state::explain)
}

/// Opens the data directory of a node, or creates it if it is empty. Returns the log store and the logs of its
/// replicas.
pub(super) async fn open(
    config: &NodeConfig,
    disk: &Arc<dyn Disk>,
    wall_ms: u64,
) -> Result<(LogStore, BTreeMap<ShardId, Restored>), StartError> {
    let claim = identity::claim_and_list(disk.as_ref(), owner(config), &names()).await;
    let (claim, present) = claim.map_err(new_state::explain)?;
    own_files::warn_of_foreign(disk.as_ref(), &present).await?;
    let disk = &own_files(disk.clone());
    match claim {
        Claim::Standing => {
            removal::check_not_replaced(disk).await?;
            check_log_is_there(disk.as_ref()).await?;
        }
        Claim::Fresh => {
            check_founders(config)?;
            removal::complete(disk).await?;
        }
    }
    let segment_bytes = config.limits.segment_bytes;
    let opened = LogStore::open_for(Some(config.node), disk.clone(), LOG_DIR, segment_bytes);
    let (mut store, mut logs) = opened.await?;
    // After a power loss its name may be back, with its content.
    if present.iter().any(|name| name == SCRATCH_FILE) {
        disk.remove(SCRATCH_FILE).await?;
    }
    replicas::recover(disk, &present, &mut store, &mut logs).await?;
    rewind_states(disk, &logs).await?;
    repair_marks::convert_fence(disk, logs.keys().copied(), wall_ms).await?;
    if claim == Claim::Fresh {
        identity::confirm(disk.as_ref()).await?;
    }
    Ok((store, logs))
}

/// Takes back each state machine whose newest tables are missing, as in a copy of a running node, if its log has their entries.
async fn rewind_states(
    disk: &Arc<dyn Disk>,
    logs: &BTreeMap<ShardId, Restored>,
) -> Result<(), StartError> {
    for (&shard, log) in logs {
        if log.damaged {
            continue;
        }
        let dir = shard_dir(shard);
        let rewound = Machine::rewind(disk.clone(), &dir, log.base.at.index).await;
        if rewound.map_err(|error| StartError::Machine { shard, error })? {
            tracing::warn!(
                "the newest tables in `{dir}` are missing or incomplete, so their entries are applied again; unless this is \
                 a copy of a running node, suspect the disk"
            );
        }
    }
    Ok(())
}

/// Checks that a node has the whole data of its cluster, so that it can continue alone.
fn check_unsharded(logs: &BTreeMap<ShardId, Restored>, node: NodeId) -> Result<(), StartError> {
    // The log of a copy that was never completed is empty.
    let is_used = |log: &Restored| !log.base.membership.is_empty() || log.hard_state.term > 0;
    match logs
        .iter()
        .find(|(shard, log)| **shard != SYSTEM && is_used(log))
    {
        Some((&shard, _)) => Err(StartError::CannotRecover {
            shard,
            node: node.0,
        }),
        None => Ok(()),
    }
}

/// Checks that a state machine has its keys itself, and keeps them through these entries.
fn check_whole(machine: &Machine, entries: &[Entry], node: NodeId) -> Result<(), StartError> {
    let may_split = |entry: &Entry| {
        let command = ShardCommand::decode(entry.payload.data().to_vec().into());
        entry.at.index > machine.applied().index
            && matches!(command, Ok(ShardCommand::Prepared { .. }))
    };
    match machine.reader().data_shards().is_some() || entries.iter().any(may_split) {
        true => Err(StartError::CannotRecover {
            shard: ShardId(1),
            node: node.0,
        }),
        false => Ok(()),
    }
}

/// Returns the node as the owner of its data directory.
fn owner(config: &NodeConfig) -> Identity {
    Identity {
        cluster: config.cluster,
        node: config.node,
        name: config.name.clone(),
        data_dir_id: config.data_dir_id,
    }
}

/// Checks that a node which founds a cluster is one of the founders.
fn check_founders(config: &NodeConfig) -> Result<(), StartError> {
    let NodeConfig { node, founders, .. } = config;
    if founders.is_empty() || founders.get(*node).is_some() {
        return Ok(());
    }
    let ids: Vec<u64> = founders.iter().map(|member| member.id.0).collect();
    Err(StartError::NotMember(node.0, format!("{ids:?}")))
}

/// Returns the owner of a data directory that carries no mark against its use.
async fn usable_owner(disk: &Arc<dyn Disk>) -> Result<Identity, StartError> {
    let owner = look(disk.as_ref()).await?;
    let owner = owner.ok_or(StartError::NothingToRecover)?;
    if removal::reason(disk).await?.is_some() {
        return Err(StartError::Removed(owner.node.0));
    }
    repair_marks::check_survivor(disk).await?;
    Ok(owner)
}

/// Checks that a node which has started before still has its log, however short. Without the log it has forgotten
/// its vote and the entries that it acknowledged, and could be part of a majority that forgot them.
async fn check_log_is_there(disk: &dyn Disk) -> Result<(), StartError> {
    match disk.list(LOG_DIR).await {
        Ok(names)
            if names
                .iter()
                .any(|name| name.ends_with(damaged_log::SEGMENT)) =>
        {
            Ok(())
        }
        Err(error) if !is_absent(&error) => Err(error.into()),
        _ => Err(StartError::LogIsGone(LOG_DIR)),
    }
}

/// Returns true if a node, an import or a migration creates this name in a data directory. That of a directory ends in `/`.
pub fn is_own_name(name: &str) -> bool {
    let marks = [new_state::MARK, new_state::MIGRATION_MARK];
    let is_owner = [identity::FILE, identity::PREPARED, identity::DRAFT].contains(&name);
    is_owner || marks.contains(&name) || names().iter().any(|own| own == name)
}

/// Returns true if no node starts beside this name, because it shows an unfinished change of the directory, or the files of etcd.
fn forbids_start(name: &str) -> bool {
    let marks = [new_state::MARK, new_state::MIGRATION_MARK, ADOPTION_MARK];
    let dirs = [COMPLETE_RESET_DIR, marker::MEMBER_DIR];
    marks.contains(&name)
        || name
            .strip_suffix('/')
            .is_some_and(|dir| dirs.contains(&dir))
}

/// Returns true if a name is that of a directory which even an empty data directory may have.
fn is_bystander(name: &str) -> bool {
    let is_known = |dir: &str| [LOST_AND_FOUND, CERTIFICATES_DIR].contains(&dir);
    (name.strip_suffix('/')).is_some_and(|dir| is_known(dir) || dir.starts_with(RESET_DIR_PREFIX))
}

/// The names of all files and directories that a node creates in its data directory.
fn names() -> Vec<String> {
    let shards = [SYSTEM].into_iter().chain(data_shards());
    shards
        .flat_map(|shard| {
            [
                format!("{}/", shard_dir(shard)),
                repair_marks::mark_name(shard),
            ]
        })
        .chain(data_shards().map(replicas::mark_name))
        .chain([LOG_DIR, repair_marks::EVIDENCE, OLD_FILES].map(|dir| format!("{dir}/")))
        .chain(
            [
                marker::MARKER_RECORD,
                repair_marks::FENCED,
                removal::MARK,
                removal::REPLACED,
                force_new_cluster::RECORD,
                SCRATCH_FILE,
            ]
            .map(str::to_owned),
        )
        .chain(EVENTS_FILES.map(str::to_owned))
        .collect()
}
