//! The kinds of faults.

use serde::{Deserialize, Serialize};
use sisyphus::config::Limits;

use super::{
    Corruption, Cut, Direction, DisasterRemedy, DiskModel, FaultTarget, FileKind, LinkModel,
    LogRot, RestorePlan, SetStep, StoreFaults, is_default,
};

/// A kind of fault with its parameters. The field `who` names the nodes that it strikes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum FaultKind {
    /// Processes are killed and restarted. Their disks keep everything that was written.
    Crash {
        /// The nodes.
        who: FaultTarget,
    },
    /// Machines lose power, all at the same moment, and restart. Their disks keep only what was synced, and
    /// some of the rest.
    PowerLoss {
        /// The nodes.
        who: FaultTarget,
    },
    /// Processes are killed and restarted with other addresses. Their operator enters the new addresses in the
    /// configuration of all nodes that start from then on.
    Relocate {
        /// The nodes.
        who: FaultTarget,
    },
    /// A process is killed and restarted. Meanwhile something else answers at its address, and tells every other node
    /// that it was removed. Only one node of a run is affected, and only in a cluster where it alone is no majority of
    /// the others; otherwise the fault is a crash.
    Impostor {
        /// The node; the first one if there are several.
        who: FaultTarget,
    },
    /// Foreign clients open streams to nodes, in the name of members, of former members and of new ones, and send
    /// forged frames. Members send such frames too.
    Forgery {
        /// The receivers.
        who: FaultTarget,
    },
    /// Processes are suspended and resumed.
    Pause {
        /// The nodes.
        who: FaultTarget,
        /// Lets them run for a moment after each such time in milliseconds, as on a slow CPU; 0 for never.
        #[serde(default, skip_serializing_if = "is_default")]
        slice_ms: u64,
    },
    /// Links between peers lose all frames.
    Partition {
        /// The shape of the partition.
        cut: Cut,
    },
    /// The links of some nodes change their behaviour.
    Links {
        /// The nodes.
        who: FaultTarget,
        /// The new behaviour.
        link: LinkModel,
        /// The affected directions.
        #[serde(default, skip_serializing_if = "Direction::is_both")]
        way: Direction,
    },
    /// Disks change their speed.
    Disks {
        /// The nodes.
        who: FaultTarget,
        /// The new speed.
        disk: DiskModel,
    },
    /// Operations of drives fail, or drives become full. A server that cannot continue stops, and restarts when
    /// the fault ends.
    Failing {
        /// The nodes.
        who: FaultTarget,
        /// The failure rate of syncs, in millionths.
        failed_sync_ppm: u32,
        /// Keeps pages dirty after a failed sync. If false, the page cache treats them as clean.
        #[serde(default)]
        keeps_dirty: bool,
        /// The failure rate of writes and changes of names, in millionths.
        #[serde(default)]
        failed_write_ppm: u32,
        /// The failure rate of reads, in millionths.
        #[serde(default)]
        failed_read_ppm: u32,
        /// The files whose operations fail.
        #[serde(default, skip_serializing_if = "FileKind::is_any")]
        files: FileKind,
        /// The free capacity in bytes; `None` for no limit.
        room_bytes: Option<u64>,
    },
    /// Operations of drives do not return until the fault ends.
    Stuck {
        /// The nodes.
        who: FaultTarget,
        /// Affects syncs alone. Reads and writes then use the page cache as usual.
        syncs_only: bool,
    },
    /// Other programs leave half of the server's reserve of space on some disks. No write fails.
    Crowd {
        /// The nodes.
        who: FaultTarget,
    },
    /// Synced data is damaged.
    Damage {
        /// The node; the first one if there are several.
        who: FaultTarget,
        /// The kind of damage.
        how: Corruption,
        /// The prefix of the path of the damaged file.
        #[serde(default)]
        prefix: String,
    },
    /// At the end of the fault a node restarts with damaged data, although the others may need its copy. See
    /// [`Rollback`](Self::Rollback).
    NeededDamage {
        /// The node; the first one if there are several.
        who: FaultTarget,
        /// The kind of damage.
        how: Corruption,
        /// The prefix of the path of the damaged file.
        #[serde(default)]
        prefix: String,
    },
    /// A directory is copied. At the end of the fault its node restarts on that copy, as on a restored volume. No protocol keeps
    /// writes whose holders are unreachable then, so they may be lost if another fault acts.
    Rollback {
        /// The node; the first one if there are several.
        who: FaultTarget,
        /// The time for each file in milliseconds, if they are copied in the order of their names; `None` for an atomic copy.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        file_ms: Option<u64>,
    },
    /// A directory is copied. A second after the end of the fault, a second process starts on the copy at another address.
    Clone {
        /// The node; the first one if there are several.
        who: FaultTarget,
    },
    /// Another cluster of the same name loses a member that had the id and the address of a node, and keeps calling it.
    ForeignCluster {
        /// The node; the first one if there are several.
        who: FaultTarget,
    },
    /// An operator lists more new nodes than the cluster has, and they bootstrap a second one. The founders restart with that list.
    RivalCluster,
    /// Founders with different lists bootstrap two further clusters of one name. They must refuse each other.
    DividedFounders,
    /// A value that no client reads changes in the tables of a node, under valid checksums, and the node restarts.
    WrongValue {
        /// The node; the first one if there are several.
        who: FaultTarget,
    },
    /// A machine restarts with an empty disk, or without one directory. The product must detect that: with an
    /// empty disk it is no longer the member that made promises, and without its log or its store it must not
    /// start. During a membership change, or without a majority, its operator treats the machine as lost.
    Wipe {
        /// The node; the first one if there are several.
        who: FaultTarget,
        /// The lost directory; an empty path stands for the whole disk.
        #[serde(default)]
        directory: String,
    },
    /// Leaders are asked to transfer their leadership, as before a shutdown.
    Resign {
        /// The nodes; only leaders react.
        who: FaultTarget,
    },
    /// A machine and its disk are lost for good, and an operator replaces the node.
    Replace {
        /// The node; the first one if there are several.
        who: FaultTarget,
    },
    /// An operator adds a node, first as a learner, then as a voter. The fault has no effect during another
    /// membership change.
    Grow,
    /// An operator adds a learner that is never promoted. The fault has no effect during another membership change.
    Learner,
    /// An operator upgrades the nodes from the [previous version](super::Plan::previous_version), one after the other.
    Upgrade {
        /// The number of nodes that are upgraded and go back before that. One node never does.
        returns: u64,
    },
    /// An operator removes a node. The fault has no effect during another membership change, or if the cluster
    /// is too small.
    Shrink {
        /// The node; the first one if there are several.
        who: FaultTarget,
    },
    /// An operator runs etcd's `member update`, and restarts the node at another port. The fault has no effect during a
    /// membership change.
    UpdateMember {
        /// The node; the first one if there are several.
        who: FaultTarget,
    },
    /// The operator of a StatefulSet takes a step, after the earlier ones.
    Kubectl {
        /// The step.
        step: SetStep,
    },
    /// An operator transfers the leadership to a node.
    Lead {
        /// The node; the first one if there are several.
        who: FaultTarget,
    },
    /// Servers are restarted with other limits, one after the other.
    Reconfigure {
        /// The nodes.
        who: FaultTarget,
        /// The new limits.
        limits: Box<Limits>,
    },
    /// Further clients run operations without a pause, and end.
    Burst {
        /// Their number.
        clients: u64,
        /// The number of operations of each.
        operations: u64,
    },
    /// Processes are asked to stop, as by SIGTERM. At the end of the fault they are killed if they still run, and restarted.
    Stop {
        /// The nodes.
        who: FaultTarget,
    },
    /// Requests to the object store of the backups fail or are slow.
    ObjectStore {
        /// The failures.
        faults: StoreFaults,
    },
    /// An operator restores data on a machine beside the cluster. The fault has no effect if there is no such data.
    Drill {
        /// The restore.
        restore: RestorePlan,
        /// The number of attempts during which that machine may lose power.
        power_losses: u64,
        /// Restores the data once more, into so many shards, and starts a node on them.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        shards: Option<u32>,
        /// Removes a file of the backup first, or flips a bit of the snapshot.
        damaged: bool,
    },
    /// The cluster loses its majority or all of its disks. All other faults end, an operator founds another cluster, and the
    /// run continues with that.
    Disaster {
        /// The operator's way out.
        remedy: DisasterRemedy,
        /// The number of attempts during which the operator's machine may lose power.
        power_losses: u64,
    },
    /// A node restarts with a state whose hash differs from that of the others, as soon as it has flushed that state
    /// and has a further committed entry.
    Diverge {
        /// The node; the first one if there are several.
        who: FaultTarget,
    },
    /// The states of an audited cluster are falsified so that no majority agrees. It must raise an alarm.
    Divergence,
    /// An acknowledged entry of an audited cluster is damaged while that is down. Its node must notice that, and keep all others.
    Rot(LogRot),
    /// A majority of the pods of an audited cluster loses its volumes. They must not found a second cluster.
    LostVolumes,
    /// All nodes of an audited cluster but one are rolled back, and that one has missed the entries of one group. So the shards
    /// disagree with the system group. The cluster must raise an alarm, and serve again after an operator's command.
    Disagreement,
    /// Two of the three replicas of a data shard of an audited cluster die. It must continue from the third after an operator's command.
    LostShard,
    /// An operator splits the cluster into the [shards of the plan](super::Plan::shards).
    Split {
        /// Leaves it to a process to begin when it stores so many bytes. It may end before.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from_bytes: Option<u64>,
    },
    /// An operator splits the cluster into fewer shards than the plan has, so that its own split is a further one.
    FirstSplit {
        /// The number of shards.
        shards: u32,
    },
    /// An operator cancels a split that is being prepared.
    CancelSplit,
    /// An operator moves a replica of the fault's shard, and unpins the shard at the end of the fault.
    Move {
        /// The place of the source among the nodes with a replica, counted in a circle.
        from: u64,
        /// The place of the destination among the others.
        to: u64,
    },
    /// An operator drains a node of its data shards, until the end of the fault.
    Drain {
        /// The node; the first one if there are several.
        who: FaultTarget,
    },
    /// An operator sets the number of replicas of each shard.
    Replicas {
        /// The number.
        count: u32,
    },
    /// An operator sets the number of voters of the system group.
    SystemVoters {
        /// The number; 0 for all members.
        count: u32,
    },
    /// An operator raises the alarm that there is no space, until the end of the fault.
    Alarm,
    /// The frames of the fault's shard to and from some nodes are lost, as in full queues. Those of other groups pass.
    ShardCut {
        /// The nodes.
        who: FaultTarget,
    },
    /// Clocks are wrong.
    Clock {
        /// The nodes.
        who: FaultTarget,
        /// The error of the wall clock, in milliseconds.
        offset_ms: i64,
        /// The relative excess of the node's second over a true second, in millionths.
        drift_ppm: i64,
        /// The jump of the monotonic clock at the start of the fault, in milliseconds.
        #[serde(default)]
        leap_ms: u64,
    },
}

impl FaultKind {
    /// Returns true for a partition.
    pub fn cuts_links(&self) -> bool {
        matches!(self, FaultKind::Partition { .. })
    }

    /// Returns true if it needs no operator, and its end undoes it.
    pub(super) fn can_last(&self) -> bool {
        use FaultKind::*;
        matches!(
            self,
            Crash { .. }
                | PowerLoss { .. }
                | Pause { .. }
                | Partition { .. }
                | Links { .. }
                | Disks { .. }
                | Failing { .. }
                | Stuck { .. }
                | Crowd { .. }
                | ShardCut { .. }
                | Clone { .. }
        )
    }

    /// Returns true if it strikes keys that its check writes and then demands, which takes an [audited](super::Trigger::Audited) cluster.
    pub(super) fn needs_audit(&self) -> bool {
        use FaultKind::*;
        matches!(
            self,
            Divergence | Rot(_) | LostVolumes | Disagreement | LostShard
        )
    }

    /// Returns the target, or `None` for a fault that strikes no particular node.
    pub fn who(&self) -> Option<&FaultTarget> {
        match self {
            FaultKind::Crash { who }
            | FaultKind::PowerLoss { who }
            | FaultKind::Relocate { who }
            | FaultKind::Impostor { who }
            | FaultKind::Forgery { who }
            | FaultKind::Pause { who, .. }
            | FaultKind::Links { who, .. }
            | FaultKind::Disks { who, .. }
            | FaultKind::Failing { who, .. }
            | FaultKind::Stuck { who, .. }
            | FaultKind::Crowd { who }
            | FaultKind::Damage { who, .. }
            | FaultKind::Wipe { who, .. }
            | FaultKind::Resign { who }
            | FaultKind::Replace { who }
            | FaultKind::Shrink { who }
            | FaultKind::UpdateMember { who }
            | FaultKind::Lead { who }
            | FaultKind::Stop { who }
            | FaultKind::Diverge { who }
            | FaultKind::NeededDamage { who, .. }
            | FaultKind::Rollback { who, .. }
            | FaultKind::Clone { who }
            | FaultKind::ForeignCluster { who }
            | FaultKind::WrongValue { who }
            | FaultKind::Drain { who }
            | FaultKind::ShardCut { who }
            | FaultKind::Reconfigure { who, .. }
            | FaultKind::Clock { who, .. } => Some(who),
            FaultKind::Partition { cut } => cut.side(),
            FaultKind::Grow
            | FaultKind::Learner
            | FaultKind::Upgrade { .. }
            | FaultKind::Burst { .. }
            | FaultKind::Split { .. }
            | FaultKind::FirstSplit { .. }
            | FaultKind::CancelSplit
            | FaultKind::Alarm
            | FaultKind::RivalCluster
            | FaultKind::DividedFounders
            | FaultKind::Divergence
            | FaultKind::Rot(_)
            | FaultKind::LostVolumes
            | FaultKind::Disagreement
            | FaultKind::LostShard
            | FaultKind::Kubectl { .. }
            | FaultKind::Move { .. }
            | FaultKind::SystemVoters { .. }
            | FaultKind::Replicas { .. }
            | FaultKind::ObjectStore { .. }
            | FaultKind::Drill { .. }
            | FaultKind::Disaster { .. } => None,
        }
    }
}
