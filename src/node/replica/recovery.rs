//! The recovery of a replica: opens its state machine, and makes it and the log consistent with each other.

use crate::{
    cluster::{ClusterOrigin, Members},
    machine::Machine,
    node::{
        LogStore, NodeConfig, StartError,
        data_dir::{
            reconcile::{check_gap, reconcile},
            removal,
            repair_marks::{Doubt, Repair, RepairCause, RepairMarks},
        },
        log_store::writer::WriterJob,
        membership::{last_members, last_membership},
        replica::{repair::consistency_check::Doubts, resources::NodeResources},
        shard::{SYSTEM, shard_dir},
    },
    raft::{Base, Entry, Membership, Persist, RecalledLog, Restored},
    types::{Index, ShardId},
};

/// The durable state with which a replica starts.
pub(crate) struct RecoveredShard {
    pub(crate) shard: ShardId,
    pub(super) restored: Restored,
    pub(super) machine: Machine,
    /// The reason for which the state machine is empty, and awaits a snapshot.
    pub(super) replaces: Option<String>,
    pub(super) doubts: Doubts,
    pub(super) recalled: RecalledLog,
}

impl RecoveredShard {
    /// Recovers a replica whose log the log store has restored. Changes of the log become durable with the next commit.
    pub(crate) async fn open(
        node: &NodeResources,
        shard: ShardId,
        restored: Restored,
        store: &mut LogStore,
    ) -> Result<Self, StartError> {
        node.findings.unmatched.set(shard, shard != SYSTEM);
        let marks = RepairMarks::new(&node.disk, shard);
        let repair = marks.begin(node.clock.wall_ms()).await?;
        let mut restored = match repair.as_ref().map(|repair| repair.cause) {
            Some(RepairCause::Conflict) => {
                let membership = last_membership(&restored).clone();
                store.forget(shard, membership).await?
            }
            _ => restored,
        };
        let is_reopened = !restored.base.membership.is_empty();
        // The record would end a log that has entries. The configuration provides the membership at every start.
        if found(node, shard, &mut restored) && restored.entries.is_empty() {
            let persist = Persist {
                reset: Some(restored.base.clone()),
                ..Persist::default()
            };
            store.append(SYSTEM, &persist);
        }
        let mut recovered = RecoveredShard::beside_log(node, shard, restored, repair).await?;
        recovered.recalled = RecalledLog {
            lost_end: store.former_end(shard),
            commit: store.recorded_applied(shard),
            is_reopened,
        };
        let (restored, machine) = (&mut recovered.restored, &recovered.machine);
        if machine.members().was_removed(node.config.node) {
            let error = StartError::Removed(node.config.node.0);
            if node.config.returns {
                removal::mark(&node.disk, &error.to_string()).await?;
            }
            return Err(error);
        }
        match recovered.replaces {
            // Raft continues with its log. The replica withholds the entries until it has a snapshot.
            Some(_) => restored.applied = restored.base.at.index,
            None => *restored = reconcile(shard, std::mem::take(restored), machine, store)?,
        }
        Ok(recovered)
    }

    /// Opens a replica that has stopped for a repair, while the other replicas run. `None` if that needs a start of the node.
    pub(crate) async fn reopen(node: &NodeResources, shard: ShardId) -> Option<Self> {
        let read = node.ask_writer(|done| WriterJob::Read(shard, done));
        let (mut restored, applied) = read.await.ok()?;
        let marks = RepairMarks::new(&node.disk, shard);
        let repair = marks.begin(node.clock.wall_ms()).await.ok()??;
        if repair.cause == RepairCause::Conflict {
            let members = Some(last_membership(&restored).clone());
            let discarded = node.ask_writer(|done| WriterJob::Discard(shard, members, done));
            discarded.await.ok()?;
            let emptied = node.ask_writer(|done| WriterJob::Create(shard, Base::default(), done));
            restored = emptied.await.ok()?;
        }
        let is_reopened = !restored.base.membership.is_empty();
        found(node, shard, &mut restored);
        let recovered = RecoveredShard::beside_log(node, shard, restored, Some(repair));
        let recalled = RecalledLog {
            lost_end: None,
            commit: Some(applied),
            is_reopened,
        };
        Some(RecoveredShard {
            recalled,
            ..recovered.await.ok()?
        })
    }

    /// Opens a replica whose log has no entries.
    pub(crate) async fn create(
        node: &NodeResources,
        shard: ShardId,
        restored: Restored,
    ) -> Result<Self, StartError> {
        let created = RecoveredShard::beside_log(node, shard, restored, None).await?;
        if created.replaces.is_none() {
            check_gap(shard, created.restored.base.at, &created.machine)?;
        }
        Ok(created)
    }

    /// Opens the state machine beside a log. It is empty if a `repair` has begun.
    async fn beside_log(
        node: &NodeResources,
        shard: ShardId,
        restored: Restored,
        mut repair: Option<Repair>,
    ) -> Result<Self, StartError> {
        let marks = RepairMarks::new(&node.disk, shard);
        let mut machine = open_machine(node, shard, &restored, &mut repair).await?;
        // The entries of a replica that was outvoted may be the cause.
        let replays =
            |it: &mut Repair| restored.base.at.index == 0 && it.cause != RepairCause::Outvoted;
        if repair.take_if(replays).is_some() {
            tracing::info!("{shard}: rebuilding the state from the first entry on");
            marks.clear().await?;
        }
        let doubts = Doubts {
            is_unverified: marks.has(Doubt::Unverified).await?,
            is_disputed: marks.has(Doubt::Disputed).await?,
        };
        machine.set_supported(node.config.supported_version);
        if restored.base.at.index == 0 {
            let own = node.config.node;
            // Only the system group has the names and addresses of nodes.
            let names = match shard {
                // A sole founder that was renamed is not among the configured ones, and no other member could introduce it.
                SYSTEM
                    if node.config.founders.is_empty()
                        && restored.base.membership.voters == [own].into() =>
                {
                    &Members::nameless([own])
                }
                SYSTEM => &node.config.founders,
                _ => &Members::default(),
            };
            machine.found(&restored.base.membership, names);
            if shard == SYSTEM && are_founders_in_doubt(&restored, machine.applied().index) {
                machine.doubt_founders();
            }
        }
        Ok(RecoveredShard {
            shard,
            restored,
            machine,
            replaces: repair.map(|repair| repair.reason.text),
            doubts,
            recalled: RecalledLog::default(),
        })
    }

    /// Returns what the data directory tells about the data with which the cluster began.
    pub(super) fn origin(&self, config: &NodeConfig) -> ClusterOrigin {
        let (log, machine) = (&self.restored, &self.machine);
        let has_whole_log = log.base.at.index == 0 && !log.entries.is_empty();
        if machine.applied().index > 0 || has_whole_log {
            ClusterOrigin::of_state(machine.reader().origin())
        } else if log.hard_state.term == 0 && !config.founders.is_empty() {
            ClusterOrigin::of_empty_founder()
        } else {
            ClusterOrigin::default()
        }
    }
}

/// Opens the state machine. If its files are damaged or missing, begins a `repair` and opens an empty one.
async fn open_machine(
    node: &NodeResources,
    shard: ShardId,
    log: &Restored,
    repair: &mut Option<Repair>,
) -> Result<Machine, StartError> {
    let (disk, limits) = (&node.disk, &node.config.limits);
    let dir = shard_dir(shard);
    let open = || async {
        let opened = Machine::open_sharing(disk.clone(), &dir, limits, node.machines.clone());
        opened.await?.unless_foreign(shard, &dir).await
    };
    let mut opened = open().await;
    let found = match &opened {
        Err(error) => error.is_damaged_file().then(|| error.to_string()),
        Ok(machine) if repair.is_none() && machine.applied().index < log.base.at.index => {
            Some(format!(
                "`{dir}` ends at entry {}, and the log begins after {}: files are missing, or the end of `{dir}/manifest`",
                machine.applied(),
                log.base.at
            ))
        }
        Ok(_) => None,
    };
    // Only another voter can have the state that this log belongs to.
    if let Some(reason) = found.filter(|_| last_membership(log).voters.len() > 1) {
        tracing::error!("{shard}: {reason}; replacing the state by a snapshot");
        drop(opened);
        let marks = RepairMarks::new(disk, shard);
        let (cause, wall_ms) = (RepairCause::Damage, node.clock.wall_ms());
        let reason = reason.into();
        marks.request(&Repair { cause, reason }, wall_ms).await?;
        *repair = marks.begin(wall_ms).await?;
        opened = open().await;
    }
    opened.map_err(|error| StartError::Machine { shard, error })
}

/// Sets the founding membership if the log of the system group begins without one, and returns true then. This is the case in a new
/// cluster, and if the log was corrupted there. A node that joins begins without a membership, and receives it with the log.
fn found(node: &NodeResources, shard: ShardId, log: &mut Restored) -> bool {
    let (Base { at, membership }, founders) = (&mut log.base, &node.config.founders);
    let is_due = shard == SYSTEM && at.index == 0 && membership.is_empty() && !founders.is_empty();
    if is_due {
        *membership = Membership::of_voters(founders.iter().map(|member| member.id));
    }
    is_due
}

/// Returns true if a state that has applied the entries up to `applied` may have other founders than the cluster had.
///
/// A log that was discarded or lost begins again with the membership of that time, or of the configuration. With these as
/// founders, the old entries would have other outcomes than on the other replicas. Such a log is marked as incomplete at first.
/// Once it is restored, it contains the change of members, if there was one.
fn are_founders_in_doubt(log: &Restored, applied: Index) -> bool {
    let is_change = |entry: &Entry| entry.payload.membership().is_some();
    let known = &log.entries[..log
        .entries
        .partition_point(|entry| entry.at.index <= applied)];
    let is_untold = known.len() as u64 == applied
        && !known.iter().any(is_change)
        && last_members(known).is_none();
    is_untold && (log.damaged || log.entries.iter().any(is_change))
}
