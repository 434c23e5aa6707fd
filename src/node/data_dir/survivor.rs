//! Reading the data of nodes whose cluster has lost its majority, without changing it.
//!
//! The files of a state machine end at its last flush. All later writes are in the log alone, and no leader can say which
//! of them were committed. So the whole log is applied, in memory. The result is the state that
//! [forcing a new cluster](super::force_new_cluster) on this node would lead to.
//!
//! One node may lack some shards. So several can be read, and the most recent replica of each group counts. The parent of a new shard
//! stands in for it, if no node has completed its copy.

use std::{collections::BTreeMap, sync::Arc};

use super::{replicas, usable_owner};
use crate::{
    cluster::Members,
    config::Limits,
    env::{Disk, DiskResult, Overlay},
    machine::{Machine, MachineResources, ShardOrder, SlotMap, Snapshot},
    node::{
        Identity, LOG_DIR, LogStore, StartError,
        data_dir::{reconcile::reconcile, repair_marks::RepairMarks},
        shard::{SYSTEM, shard_dir},
    },
    raft::Restored,
    types::{NodeId, ShardId},
};

/// The data of the survivors of a cluster.
pub struct SurvivingState {
    /// The node with the most recent replica of the system group.
    pub owner: Identity,
    /// The state with all keys.
    pub snapshot: Snapshot,
    /// The machines that it reads.
    _machines: (Machine, BTreeMap<ShardId, Machine>),
}

/// The reason why survivors yield no state.
#[derive(Debug, thiserror::Error)]
pub enum SurvivorsError {
    /// The data directory at this place among those given cannot be used.
    #[error("{1}")]
    Unusable(usize, StartError),
    /// Together they do not have one whole cluster.
    #[error("{0}")]
    Incomplete(String),
}

/// Returns the owner of a data directory, and its state after the last entry of its log. Nothing is written to `disk`.
///
/// Errors: the directory is empty, damaged or wrong, the node was removed, or the cluster has shards.
pub async fn read_survivor(
    disk: Arc<dyn Disk>,
    limits: &Limits,
) -> Result<(Identity, Machine), StartError> {
    let (owner, system, shards) = read_node(disk, limits, &MachineResources::default()).await?;
    if let Some(&shard) = shards.keys().next() {
        let node = owner.node.0;
        return Err(StartError::CannotRecover { shard, node });
    }
    super::check_whole(&system, &[], owner.node)?;
    Ok((owner, system))
}

/// Does the same for one or more nodes of any cluster. Errors: as above, or some shard is on none of them.
pub async fn read_survivors(
    disks: Vec<Arc<dyn Disk>>,
    limits: &Limits,
) -> Result<SurvivingState, SurvivorsError> {
    let refuse = |reason: String| Err(SurvivorsError::Incomplete(reason));
    let resources = MachineResources::default();
    let (mut latest, mut found) = (None::<(Identity, Machine)>, Vec::new());
    let mut places = BTreeMap::new();
    for (place, disk) in disks.iter().enumerate() {
        let read = Box::pin(read_node(disk.clone(), limits, &resources)).await;
        let (owner, system, replicas) =
            read.map_err(|error| SurvivorsError::Unusable(place, error))?;
        places.insert(owner.node, place);
        found.extend(
            replicas
                .into_iter()
                .map(|(shard, machine)| (owner.node, shard, machine)),
        );
        match &latest {
            Some((known, _)) if known.cluster != owner.cluster => {
                return refuse(format!(
                    "nodes {} and {} belong to different clusters",
                    known.node.0, owner.node.0
                ));
            }
            Some((_, known)) if known.applied() >= system.applied() => {}
            _ => latest = Some((owner, system)),
        }
    }
    let Some((owner, mut system)) = latest else {
        return refuse("there is no survivor".to_owned());
    };
    let mut holders = BTreeMap::from([(SYSTEM, owner.node)]);
    let mut shards = BTreeMap::new();
    for (node, shard, machine) in counted(&system, found) {
        holders.insert(shard, node);
        shards.insert(shard, machine);
    }
    for (shard, parent) in unfounded(&system) {
        let Some(node) = holders
            .get(&parent)
            .filter(|_| !shards.contains_key(&shard))
        else {
            continue;
        };
        let place = places[node];
        // Each stand-in changes its machine, and so needs one of its own.
        let read = read_replicas(disks[place].clone(), |id| id == parent, limits, &resources);
        let unusable = |error| SurvivorsError::Unusable(place, error);
        let (_, mut replicas) = Box::pin(read).await.map_err(unusable)?;
        let Some(parent) = replicas.remove(&parent) else {
            continue;
        };
        let stand_in = Box::pin(system.stand_in(shard, parent)).await;
        let stand_in = stand_in.map_err(|error| unusable(StartError::Machine { shard, error }))?;
        shards.extend(stand_in.map(|machine| (shard, machine)));
    }
    let all = system.reader().with_map(SlotMap::all).unwrap_or_default();
    if let Some(ShardId(shard)) = all.iter().find(|shard| !shards.contains_key(shard)) {
        return refuse(format!(
            "shard {shard} has no intact replica here: add the directory of a node that has one, with a further --survivor"
        ));
    }
    let snapshot = if shards.keys().any(|shard| !all.contains(*shard)) {
        None
    } else if all.is_empty() {
        Some(system.snapshot())
    } else {
        let merged = Box::pin(system.merge_survivors(&mut shards)).await;
        merged.map_err(|error| SurvivorsError::Incomplete(error.to_string()))?
    };
    match snapshot {
        Some(snapshot) => Ok(SurvivingState {
            owner,
            snapshot,
            _machines: (system, shards),
        }),
        None => refuse("the cluster was lost during a split: add the directory of another node, with a further --survivor".to_owned()),
    }
}

/// Returns the new shards of a split that is not complete, each with its parent.
fn unfounded(system: &Machine) -> Vec<(ShardId, ShardId)> {
    let unfounded = system.reader().with_order(|order| {
        let shards = order
            .map()
            .all()
            .iter()
            .filter(|_| !order.has_founded_shards());
        let pairs = shards.map(|shard| (shard, order.map().parent(shard)));
        pairs.filter(|(shard, parent)| shard != parent).collect()
    });
    unfounded.unwrap_or_default()
}

/// Returns the replicas that the system group counts on, the most recent ones last. Any other may be of any age.
fn counted(
    system: &Machine,
    mut replicas: Vec<(NodeId, ShardId, Machine)>,
) -> Vec<(NodeId, ShardId, Machine)> {
    replicas.retain(|(node, shard, machine)| {
        let is_former = |order: &ShardOrder| {
            let placed = order.placement().shard(*shard);
            let is_of_earlier_epoch = placed.has_left_behind(machine.applied().term);
            placed.is_without(*node) || is_of_earlier_epoch && placed.beginning_epoch().is_none()
        };
        system.reader().with_order_of(*shard, is_former) != Some(true)
    });
    replicas.sort_by_key(|(.., machine)| machine.applied());
    replicas
}

/// Returns the owner of a data directory, its system group, and its intact replicas of data shards.
async fn read_node(
    disk: Arc<dyn Disk>,
    limits: &Limits,
    resources: &MachineResources,
) -> Result<(Identity, Machine, BTreeMap<ShardId, Machine>), StartError> {
    let (owner, mut machines) = read_replicas(disk, |_| true, limits, resources).await?;
    let system = machines.remove(&SYSTEM);
    let system = system.filter(|it| it.applied().index > 0 || !machines.is_empty());
    Ok((owner, system.ok_or(StartError::NothingToRecover)?, machines))
}

/// Returns the owner of a data directory, and its intact replicas of the groups that are wanted.
async fn read_replicas(
    disk: Arc<dyn Disk>,
    is_wanted: impl Fn(ShardId) -> bool,
    limits: &Limits,
    resources: &MachineResources,
) -> Result<(Identity, BTreeMap<ShardId, Machine>), StartError> {
    let disk: Arc<dyn Disk> = Arc::new(Overlay::new(disk));
    let owner = usable_owner(&disk).await?;
    super::check_log_is_there(disk.as_ref()).await?;
    let disk = super::own_files(disk);
    // The log first: a running node only cuts it behind a state that is durable.
    let (mut store, mut logs) = LogStore::open(disk.clone(), LOG_DIR, limits.segment_bytes).await?;
    logs.entry(SYSTEM).or_default();
    let mut machines = BTreeMap::new();
    for (shard, log) in logs {
        if !is_wanted(shard) || shard != SYSTEM && !is_usable(&disk, shard).await? {
            continue;
        }
        let read = async {
            let dir = shard_dir(shard);
            let opened = Machine::open_sharing(disk.clone(), &dir, limits, resources.clone()).await;
            let mut machine = opened.map_err(|error| StartError::Machine { shard, error })?;
            let log = reconcile(shard, log, &machine, &mut store)?;
            replay(shard, &log, &mut machine).await.map(|()| machine)
        };
        match read.await {
            Ok(machine) if shard == SYSTEM || machine.applied().index > 0 => {
                _ = machines.insert(shard, machine)
            }
            Err(error) if shard == SYSTEM => return Err(error),
            // Another node may have an intact replica.
            Err(error) => tracing::warn!("{}: left out its replica: {error}", owner.node),
            Ok(_) => {}
        }
    }
    Ok((owner, machines))
}

/// Returns true unless the replica of a data shard was removed, or awaits a repair.
async fn is_usable(disk: &Arc<dyn Disk>, shard: ShardId) -> DiskResult<bool> {
    let awaits_repair = RepairMarks::new(disk, shard).pending().await?.is_some();
    Ok(!awaits_repair && !replicas::has_left(disk, shard).await?)
}

/// Applies all entries of a log that its machine lacks.
async fn replay(shard: ShardId, log: &Restored, machine: &mut Machine) -> Result<(), StartError> {
    let failed = |error| StartError::Machine { shard, error };
    if log.damaged {
        let reason = "the log has lost entries".to_owned();
        return Err(StartError::WrongSurvivor(reason));
    }
    if log.base.at.index == 0 {
        // The names of the founders are in the configuration. Later entries repeat them.
        let founders = Members::nameless(log.base.membership.electors());
        machine.found(&log.base.membership, &founders);
    }
    for entry in log.entries.iter().filter(|it| it.at.index > log.applied) {
        drop(machine.apply_entry(entry).await.map_err(failed)?);
        machine.settle().await.map_err(failed)?;
    }
    Ok(())
}
