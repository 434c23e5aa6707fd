//! The kinds of faults, and their targets.

use serde::{Deserialize, Serialize};
use sisyphus::{config::Limits, types::NodeId};

use super::{DisasterRemedy, DiskModel, LinkModel, RestorePlan, StoreFaults};

/// The nodes that a fault strikes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultTarget {
    /// The nodes in these slots.
    Nodes(Vec<NodeId>),
    /// The latest leader. No node before the first election.
    Leader,
    /// The latest leader and this many other nodes, those with the next ids.
    LeaderAnd(u64),
    /// The leader before the latest one.
    FormerLeader,
    /// The node whose event or condition triggered the fault. No node if the trigger is a time.
    Struck,
    /// Every node.
    All,
}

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
    /// Synced data is damaged, within the fault budget: a quorum keeps intact durable copies of everything
    /// acknowledged, unless the plan [exceeds the budget](super::Plan::beyond).
    Damage {
        /// The node; the first one if there are several.
        who: FaultTarget,
        /// The kind of damage.
        how: Corruption,
        /// The prefix of the path of the damaged file.
        #[serde(default)]
        prefix: String,
    },
    /// A machine restarts with an empty disk, or without one directory. The product must detect that: with an
    /// empty disk it is no longer the member that made promises, and without its log or its store it must not
    /// start. The fault has no effect during a membership change, or if it exceeds the fault budget. A plan
    /// that [exceeds it](super::Plan::beyond) empties no whole disk.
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
    /// A machine and its disk are lost for good, and an operator replaces the node. The fault has no effect
    /// during a membership change, or if the cluster is too small.
    Replace {
        /// The node; the first one if there are several.
        who: FaultTarget,
    },
    /// An operator adds a node, first as a learner, then as a voter. The fault has no effect during another
    /// membership change.
    Grow,
    /// An operator removes a node. The fault has no effect during another membership change, or if the cluster
    /// is too small.
    Shrink {
        /// The node; the first one if there are several.
        who: FaultTarget,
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
    /// A node restarts with a state whose hash differs from that of the others, as soon as the fault budget allows it. The
    /// fault has no effect if a node is impaired, or if this one has not flushed its state yet.
    Diverge {
        /// The node; the first one if there are several.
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

/// A kind of file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FileKind {
    /// All files and directories.
    #[default]
    Any,
    /// The log.
    Log,
    /// Tables of the storage engine.
    Table,
    /// Its manifests.
    Manifest,
}

impl FileKind {
    fn is_any(&self) -> bool {
        *self == FileKind::Any
    }

    /// Returns whether a file is of this kind.
    pub fn includes(self, path: &str) -> bool {
        match self {
            FileKind::Any => true,
            FileKind::Log => path.starts_with("log/"),
            FileKind::Table => path.ends_with(".table"),
            FileKind::Manifest => path.ends_with("/manifest"),
        }
    }
}

/// The directions of a node's links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// Incoming and outgoing.
    #[default]
    Both,
    /// Incoming: the others receive its requests at once, and it receives the replies late.
    In,
    /// Outgoing.
    Out,
}

impl Direction {
    fn is_both(&self) -> bool {
        *self == Direction::Both
    }
}

/// A kind of damage to synced data. All of them occur in practice (Bairavasundaram et al., "An Analysis of Data
/// Corruption in the Storage Stack", FAST 2008).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Corruption {
    /// One to four bits flip in one or several sectors.
    Flip,
    /// One or several sectors turn to garbage.
    Garbage,
    /// One of the latest acknowledged writes was never done: the sector has its previous contents.
    Lost,
    /// One of the latest writes went to another sector, of the same or another file.
    Misdirected,
    /// One of the latest writes also replaced another one of the same length, which it fits exactly. If there is none, one is
    /// lost.
    MisdirectedWrite,
    /// A directory is lost with its contents, as after a file system check.
    Gone,
}

/// The shape of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "shape", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Cut {
    /// No frame passes between these nodes and the others.
    Split {
        /// One of the two sides.
        side: FaultTarget,
    },
    /// The others receive no frames from these nodes, but these receive theirs.
    Mute {
        /// The nodes whose frames are lost.
        side: FaultTarget,
    },
    /// These nodes receive no frames from the others, but the others receive theirs.
    Deaf {
        /// The nodes that receive nothing.
        side: FaultTarget,
    },
    /// One link is cut: between this node and the next one.
    Single {
        /// The node.
        side: FaultTarget,
    },
    /// The other nodes form two halves without a link between them. This node is connected to both (Jepsen's
    /// *bridge*).
    Bridge {
        /// The node between them.
        side: FaultTarget,
    },
    /// Every node is connected to its two neighbours only, so each one sees another majority (Jepsen's
    /// *majorities ring*).
    Ring,
    /// A split that is repeatedly made and repaired.
    Flapping {
        /// One of the two sides.
        side: FaultTarget,
        /// The length of each cut, and of each pause between two cuts, in milliseconds; at least 1.
        period_ms: u64,
    },
}

impl FaultKind {
    /// Returns the target, or `None` for a fault that strikes no particular node.
    pub fn who(&self) -> Option<&FaultTarget> {
        match self {
            FaultKind::Crash { who }
            | FaultKind::PowerLoss { who }
            | FaultKind::Relocate { who }
            | FaultKind::Impostor { who }
            | FaultKind::Forgery { who }
            | FaultKind::Pause { who }
            | FaultKind::Links { who, .. }
            | FaultKind::Disks { who, .. }
            | FaultKind::Failing { who, .. }
            | FaultKind::Stuck { who, .. }
            | FaultKind::Damage { who, .. }
            | FaultKind::Wipe { who, .. }
            | FaultKind::Resign { who }
            | FaultKind::Replace { who }
            | FaultKind::Shrink { who }
            | FaultKind::Lead { who }
            | FaultKind::Stop { who }
            | FaultKind::Diverge { who }
            | FaultKind::Reconfigure { who, .. }
            | FaultKind::Clock { who, .. } => Some(who),
            FaultKind::Partition { cut } => cut.side(),
            FaultKind::Grow
            | FaultKind::Burst { .. }
            | FaultKind::ObjectStore { .. }
            | FaultKind::Drill { .. }
            | FaultKind::Disaster { .. } => None,
        }
    }
}

impl Cut {
    /// Returns the nodes that define the partition.
    fn side(&self) -> Option<&FaultTarget> {
        match self {
            Cut::Split { side }
            | Cut::Mute { side }
            | Cut::Deaf { side }
            | Cut::Single { side }
            | Cut::Bridge { side }
            | Cut::Flapping { side, .. } => Some(side),
            Cut::Ring => None,
        }
    }
}
