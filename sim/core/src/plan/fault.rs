//! Faults with their triggers and their ends.

use serde::{Deserialize, Serialize};
use sisyphus::types::NodeId;

use super::{FaultKind, NodeEvent, is_default};

/// A fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// The trigger.
    pub when: Trigger,
    /// The kind and its parameters.
    pub what: FaultKind,
    /// The end. Healing ends every fault at the latest.
    pub until: Until,
    /// The Raft group that its leader, its condition and its kind refer to. 0 is the system group, which every cluster has.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shard: u32,
    /// The number from which its random choices are drawn, such as the damaged sector. `None` stands for its index in the plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub salt: Option<u64>,
}

impl Fault {
    /// A fault that refers to the system group.
    pub fn new(when: Trigger, what: FaultKind, until: Until) -> Self {
        Fault {
            when,
            what,
            until,
            shard: 0,
            salt: None,
        }
    }
}

/// The trigger of a fault. It fires once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Trigger {
    /// A time.
    At {
        /// Milliseconds since the start of the clients.
        ms: u64,
    },
    /// An event of a node. The fault strikes within the event, before the node runs on.
    Event {
        /// The node; `None` stands for any node.
        node: Option<NodeId>,
        /// The kind of event.
        event: NodeEvent,
        /// The number of the event among those of its kind, counted from 1 and across restarts.
        nth: u64,
        /// The time from which on events count, in milliseconds since the start of the clients.
        #[serde(default, skip_serializing_if = "is_default")]
        from_ms: u64,
    },
    /// A condition, evaluated every few milliseconds.
    State {
        /// The condition.
        condition: Condition,
        /// The time from which on it is evaluated, in milliseconds since the start of the clients.
        from_ms: u64,
    },
    /// The end of the fault phase.
    Healing,
    /// The time when the healed cluster has served, and has completed its changes.
    Settled,
    /// The time when the cluster has passed its audit and its last restart, if all members are intact voters.
    Audited,
}

impl Trigger {
    /// Returns true if it fires after the fault phase.
    pub fn is_late(&self) -> bool {
        matches!(self, Trigger::Healing | Trigger::Settled | Trigger::Audited)
    }
}

/// A condition under which the cluster is vulnerable. Each one is about a node, to which
/// [`super::FaultTarget::Struck`] refers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Condition {
    /// The log of a running node is more than this number of entries behind its leader's. It is about that node.
    Lagging {
        /// The lag in entries.
        entries: u64,
    },
    /// The log of a running node ends before the leader's begins, so it needs a snapshot (Raft §7). It is about
    /// that node.
    Snapshot,
    /// Two nodes are in the role of leader. It is about the one in the lower term.
    TwoLeaders,
    /// A membership change is in progress (joint consensus, Raft §6). It is about the leader.
    Membership,
}

/// The end of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Until {
    /// A duration.
    After {
        /// Milliseconds.
        ms: u64,
    },
    /// The end of the fault phase.
    Healed,
    /// Not before the other nodes have served all requests. If the cluster cannot do without its nodes, it ends with the fault phase.
    Never,
}
