//! Forcing a new cluster: an operator lets one node continue alone after the majority is permanently lost.
//!
//! Without a majority a cluster cannot decide anything, not even a change of its members: the other nodes might
//! still run elsewhere. An operator who knows that they do not can make one survivor the only voter. Its log
//! receives one more entry, in a new term, with a membership of itself alone. When it starts, it elects itself
//! and commits all entries in its log.
//!
//! This breaks Raft's guarantee. Entries that the others committed and this node never received are lost.
//! Entries that this node received and that were never committed take effect. Both are reported, and recorded in
//! the data directory.
//!
//! A survivor whose log is damaged is rejected, unless the operator accepts the loss. Its log is then continued with all intact
//! entries of the segments that were set aside, and a placeholder for each that is lost. The segments stay.
//!
//! The data directory gets a new id. By that the backups of the old cluster, which may have the lost entries, are told from
//! those of the new one and never pruned.
//!
//! The other nodes could still form a majority among themselves. One that calls the survivor by its former id is told that its
//! cluster was replaced, and stops for good (`removal`).

use std::{io::ErrorKind, ops::RangeInclusive, sync::Arc};

use crate::{
    cluster::Members,
    config::Limits,
    env::{Clock, Disk, DiskResult, Overlay, rare, read_past_bad_sectors, task::boxed},
    machine::Machine,
    node::{
        LOG_DIR, LogStore, StartError,
        data_dir::{identity::write_identity, look, marker, reconcile::reconcile, removal},
        files::remove_mark,
        log_store::{damaged_log, remnant::Continuation},
        membership::{last_members, last_membership},
        shard::{SYSTEM, shard_dir},
    },
    raft::{Entry, HardState, Membership, Payload, Persist, Restored},
    rng::Rng,
    types::{Index, LogPosition, NodeId, ShardId},
};

/// The file in the data directory with a line for each forced cluster.
pub(crate) const RECORD: &str = "RECOVERED";

/// The part at the end of the record that is read, in bytes. It holds some hundred lines.
const READ_BYTES_MAX: usize = 64 << 10;

/// The words of the record before the id that a data directory had, which has 16 hexadecimal digits.
const FORMER_ID: &str = "former id of the data directory: ";

/// The effect on one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The shard.
    pub shard: ShardId,
    /// The node that continues alone.
    pub node: NodeId,
    /// The last entry in its log. Later entries on other nodes are lost.
    pub last: LogPosition,
    /// The last entry that is durable in its state machine. The entries up to here were committed. Those after
    /// it, up to `last`, take effect now, whether they were committed or not.
    pub applied: Index,
    /// The other voters, which are removed.
    pub others: Vec<NodeId>,
}

/// The decisions of the operator.
#[derive(Clone, Copy, Debug)]
pub struct ForceOptions {
    /// False for a dry run, which writes nothing.
    pub is_confirmed: bool,
    /// True to accept a damaged log, and to continue without the entries that are lost.
    pub skips_damage: bool,
}

/// The effect of [`force_with`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForcedCluster {
    /// The effect on the only shard.
    pub recovery: Recovery,
    /// The indexes of the damaged entries, which have no effect; ascending.
    pub skipped: Vec<RangeInclusive<Index>>,
}

/// Makes the node that owns the data directory the only voter of its shards. Unless `confirmed`, only returns
/// the effect and writes nothing: necessary repairs are made in memory. The node must not be running.
///
/// Errors: the node does not vote, has lost log entries, was removed, awaits a repair or a reset, or has data shards.
pub async fn force_new_cluster(
    disk: Arc<dyn Disk>,
    limits: &Limits,
    clock: &Clock,
    confirmed: bool,
) -> Result<Vec<Recovery>, StartError> {
    let options = ForceOptions {
        is_confirmed: confirmed,
        skips_damage: false,
    };
    let forced = force_with(disk, limits, clock, options).await?;
    Ok(vec![forced.recovery])
}

/// Does the same as [`force_new_cluster`], and may accept a log that has lost entries.
pub async fn force_with(
    disk: Arc<dyn Disk>,
    limits: &Limits,
    clock: &Clock,
    options: ForceOptions,
) -> Result<ForcedCluster, StartError> {
    marker::check_no_reset_is_due(&disk).await?;
    // Opening a corrupt log changes it. So every refusal happens on a copy in memory.
    let copy = Arc::new(Overlay::new(disk.clone()));
    let planned = boxed(force(copy, limits, clock, options.skips_damage)).await?;
    if !options.is_confirmed {
        return Ok(planned);
    }
    boxed(force(disk, limits, clock, options.skips_damage)).await
}

/// Makes the owner of the data directory the only voter, durably.
pub(super) async fn force(
    disk: Arc<dyn Disk>,
    limits: &Limits,
    clock: &Clock,
    skips_damage: bool,
) -> Result<ForcedCluster, StartError> {
    let mut identity = super::usable_owner(&disk).await?;
    let disk = super::own_files(disk);
    let node = identity.node;
    super::check_log_is_there(disk.as_ref()).await?;
    let (mut store, mut logs) = LogStore::open(disk.clone(), LOG_DIR, limits.segment_bytes).await?;
    super::check_unsharded(&logs, node)?;
    let shard = SYSTEM;
    let opened = Machine::open(disk.clone(), &shard_dir(shard), limits).await;
    let machine = opened.map_err(|error| StartError::Machine { shard, error })?;
    let restored = logs.remove(&shard).unwrap_or_default();
    let mut restored = reconcile(shard, restored, &machine, &mut store)?;
    let mut skipped = Vec::new();
    if restored.damaged && skips_damage {
        let remnants = damaged_log::read(&disk).await?;
        let mut continuation = remnants.continuation(shard, &mut restored);
        let mut members = newest_members(&restored, &machine);
        if members.is_empty() {
            members = Members::nameless(restored.base.membership.electors());
        }
        continuation.restore_announcements(members);
        let Continuation { entries, lost } = continuation;
        let continued = Persist {
            entries,
            ..Persist::default()
        };
        store.append(shard, &continued);
        restored.entries.extend(continued.entries);
        skipped = lost;
    } else if restored.damaged {
        return Err(StartError::CannotRecover {
            shard,
            node: node.0,
        });
    }
    super::check_whole(&machine, &restored.entries, node)?;
    let survivor = Survivor {
        shard,
        node,
        members: newest_members(&restored, &machine),
        restored,
    };
    let (recovery, batch) = survivor.alone()?;
    store.append(shard, &batch);
    let forced = ForcedCluster { recovery, skipped };
    // Before the change itself: a record of a change that was not made is harmless.
    record(&disk, &line(&forced, identity.data_dir_id, clock)).await?;
    store.commit().await?;
    // The operator has changed their choice of a survivor.
    remove_mark(&disk, removal::REPLACED).await?;
    // After it: the old cluster would reject the node with another id.
    identity.data_dir_id = Rng::new(identity.data_dir_id ^ clock.wall_ms()).between(1, u64::MAX);
    write_identity(disk.as_ref(), &identity).await?;
    Ok(forced)
}

/// Returns the list of members at the end of a log.
fn newest_members(log: &Restored, machine: &Machine) -> Members {
    let pending = last_members(&log.entries);
    pending.map_or_else(|| machine.members().clone(), |(_, members)| members)
}

/// Returns true if a crash has interrupted [`force_new_cluster`] on this data directory: it still has an id that the record
/// names as a former one.
pub async fn is_force_unfinished(disk: &Arc<dyn Disk>) -> Result<bool, StartError> {
    let Some(owner) = look(disk.as_ref()).await? else {
        return Ok(false);
    };
    Ok(former_data_dirs(disk).await?.contains(&owner.data_dir_id))
}

/// Returns the ids that the data directory had in the clusters that it has replaced most recently.
pub async fn former_data_dirs(disk: &Arc<dyn Disk>) -> DiskResult<Vec<u64>> {
    let file = match disk.open(RECORD).await {
        Err(error) if error.kind == ErrorKind::NotFound => return Ok(Vec::new()),
        opened => opened?,
    };
    let bytes = rare::bound("the end of a record of recoveries", READ_BYTES_MAX, 1 << 10);
    let start = file.length().await?.saturating_sub(bytes as u64);
    let end = read_past_bad_sectors(file.as_ref(), start, bytes).await?;
    let text = String::from_utf8_lossy(&end);
    let ids = text.split(FORMER_ID).skip(1);
    let ids = ids.filter_map(|rest| u64::from_str_radix(rest.get(..16)?, 16).ok());
    Ok(ids.collect())
}

/// The state of a shard on the surviving node.
struct Survivor {
    shard: ShardId,
    node: NodeId,
    members: Members,
    restored: Restored,
}

impl Survivor {
    /// Returns the batch that makes the node the only voter, and its effect.
    fn alone(mut self) -> Result<(Recovery, Persist), StartError> {
        let (shard, node) = (self.shard, self.node);
        let membership = last_membership(&self.restored);
        if !membership.is_voter(node) {
            return Err(StartError::CannotRecover {
                shard,
                node: node.0,
            });
        }
        let last = self.last();
        if self.members.is_empty() {
            // No founder has published its name yet. A node that is missing in the list never would.
            self.members = Members::nameless(membership.electors());
        }
        self.members.retain(|id| id == node);
        if let Some(mut own) = self.members.get(node).cloned() {
            // It publishes its new one when it starts.
            own.data_dir_id = 0;
            self.members
                .put(own)
                .expect("its name and URL are as before");
        }
        let term = self.restored.hard_state.term.max(last.term) + 1;
        let entry = Entry {
            at: LogPosition {
                term,
                index: last.index + 1,
            },
            payload: Payload::of_membership(Membership::of_voters([node]), self.members.encode()),
        };
        let electors = membership.electors();
        let recovery = Recovery {
            shard,
            node,
            last,
            applied: self.restored.applied,
            others: electors.filter(|id| *id != node).collect(),
        };
        let batch = Persist {
            hard_state: Some(HardState {
                term,
                vote: Some(node),
            }),
            entries: vec![entry],
            // The mark is removed last, so that the command can be repeated after a crash.
            damaged: self.restored.damaged.then_some(false),
            ..Persist::default()
        };
        Ok((recovery, batch))
    }

    fn last(&self) -> LogPosition {
        let last = self.restored.entries.last().map(|entry| entry.at);
        last.unwrap_or(self.restored.base.at)
    }
}

fn line(forced: &ForcedCluster, data_dir_id: u64, clock: &Clock) -> String {
    let Recovery {
        shard,
        node,
        last,
        applied,
        others,
    } = &forced.recovery;
    let skipped = match forced.skipped.iter().cloned().flatten().count() {
        0 => String::new(),
        count => format!("damaged entries skipped: {count}; "),
    };
    let ms = clock.wall_ms();
    format!(
        "{ms} ms since 1970: {shard}: {node} made the only voter after entry {last}, of which {applied} were applied; no longer voting: {others:?}; {skipped}{FORMER_ID}{data_dir_id:016x}\n"
    )
}

/// Appends a line to the record, durably.
async fn record(disk: &Arc<dyn Disk>, line: &str) -> DiskResult<()> {
    let file = match disk.create(RECORD).await {
        Err(error) if error.kind == ErrorKind::AlreadyExists => disk.open(RECORD).await?,
        created => created?,
    };
    file.append(line.as_bytes()).await?;
    file.sync().await?;
    disk.sync_dir("").await
}
