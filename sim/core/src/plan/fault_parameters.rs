//! The targets of faults, and the parameters that are no numbers.

use serde::{Deserialize, Serialize};
use sisyphus::types::NodeId;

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
    /// The nodes of the zone that has the machine with this number. No node if there are no zones.
    Zone(u64),
    /// The smallest majority of the voters of the fault's shard.
    Majority,
    /// Every node.
    All,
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
    pub(super) fn is_any(&self) -> bool {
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
    pub(super) fn is_both(&self) -> bool {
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
    /// One or several sectors cannot be read until they are written again.
    Unreadable,
    /// One of the latest acknowledged writes was never done: the sector has its previous contents.
    Lost,
    /// One of the latest writes went to another sector, of the same or another file.
    Misdirected,
    /// One of the latest writes also replaced another one of the same length, which it fits exactly. If there is none, one is
    /// lost.
    MisdirectedWrite,
    /// A directory is lost with its contents, as after a file system check.
    Gone,
    /// One file is lost.
    Removed,
    /// The end of a file is lost.
    Truncated,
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
    /// The next node receives no frames from this one.
    OneWay {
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

impl Cut {
    /// Returns the nodes that define the partition.
    pub(super) fn side(&self) -> Option<&FaultTarget> {
        match self {
            Cut::Split { side }
            | Cut::Mute { side }
            | Cut::Deaf { side }
            | Cut::Single { side }
            | Cut::OneWay { side }
            | Cut::Bridge { side }
            | Cut::Flapping { side, .. } => Some(side),
            Cut::Ring => None,
        }
    }
}

/// The most writes before a log is damaged.
pub const ROT_WRITES_MAX: u64 = 24;

/// The damage of an acknowledged entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogRot {
    /// The number of writes.
    pub writes: u64,
    /// The pause before each write, in milliseconds.
    pub pause_ms: u64,
    /// True if the nodes get SIGTERM right after the last write. Otherwise they lose power when they are idle.
    pub stops_cleanly: bool,
    /// The number of writes after the damaged one.
    pub later_writes: u64,
    /// True if the whole block of that write is damaged, and false for one byte.
    pub loses_block: bool,
    /// True if all nodes are damaged, and false for the first one.
    pub strikes_all: bool,
    /// The number of starts of the first node that are cut short after the damage.
    pub cut_starts: u64,
}
