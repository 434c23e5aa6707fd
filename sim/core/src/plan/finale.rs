//! Finales: faults beyond the fault budget that strike a cluster after its audit. Each has a demand of its own.

use serde::{Deserialize, Serialize};

/// The most writes before a log is damaged.
pub const ROT_WRITES_MAX: u64 = 24;

/// The last fault of a run. It has no effect if a node is impaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Finale {
    /// The states are falsified so that no majority agrees. The cluster must raise an alarm.
    Divergence,
    /// An acknowledged entry is damaged while the cluster is down. Its node must notice that, and keep all others.
    Rot(LogRot),
    /// A majority of the pods loses its volumes. They must not found a second cluster.
    LostVolumes,
    /// All nodes but one are rolled back, and that one has missed the entries of one group. So the shards disagree with the
    /// system group. The cluster must raise an alarm, and serve again after an operator's command.
    Disagreement,
    /// Two of the three replicas of a data shard die. It must continue from the third after an operator's command.
    LostShard,
}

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
