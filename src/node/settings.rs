//! The configuration and the environment with which a node starts.

use std::{num::NonZero, sync::Arc};

use crate::{
    cluster::Members,
    config::{HistoryLimit, Limits},
    env::{Clock, Disk, Transport},
    node::Observer,
    rng::Rng,
    types::NodeId,
};

/// The configuration of a node.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The cluster id. Messages from other clusters are dropped.
    pub cluster: u64,
    /// The node's id.
    pub node: NodeId,
    /// The node's name, under which it finds its data directory again.
    pub name: String,
    /// The random id for an empty data directory. A directory that has an owner keeps its own.
    pub data_dir_id: u64,
    /// The founding members, all of them voters. Empty on a node that joins an existing cluster. Used only with an
    /// empty data directory.
    pub founders: Members,
    /// True to discard the data directory and start again when the cluster has removed this node, or does not accept
    /// its votes any more. The node then joins as a new member.
    pub returns: bool,
    /// The period for which old revisions stay readable.
    pub history: HistoryLimit,
    /// The newest cluster version that this node claims to support; tests choose an older one.
    pub supported_version: u32,
    /// Limits and timing.
    pub limits: Limits,
}

/// The settings of a node that are not in [`NodeConfig`], which is a released type.
#[derive(Clone, Debug, Default)]
pub struct NodeOptions {
    /// The time between two automatic compactions in milliseconds, if it does not follow from the history.
    pub compaction_interval_ms: Option<NonZero<u64>>,
    /// The zone of the node, so that the replicas of a shard get different ones; empty if it is unknown.
    pub zone: String,
    /// The maximum number of members that are added as learners, while this node leads.
    pub learners_max: Option<usize>,
}

/// The interfaces of a node to its environment.
#[derive(Clone)]
pub struct Environment {
    /// The data directory.
    pub disk: Arc<dyn Disk>,
    /// The transport to the other members.
    pub transport: Arc<dyn Transport>,
    /// The node's clock.
    pub clock: Clock,
    /// The node's source of randomness. It must differ between two starts of a node.
    pub rng: Rng,
    /// Receives the events of the node, if present.
    pub observer: Option<Arc<dyn Observer>>,
}
