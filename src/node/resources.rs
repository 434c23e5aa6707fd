//! The resources that the replicas of a node share. The node's limits hold for all of them together.

use std::sync::{Arc, OnceLock, Weak, atomic::AtomicU64};

use crate::{
    env::task::{WeakSender, watch},
    machine::MachineResources,
    node::{
        Environment, Failure, Node, NodeConfig, NodeOptions, SpaceStatus,
        host::NodeShared,
        log_store::writer::WriterJob,
        pace::ScanPace,
        relay::Relay,
        remote::{Calls, RemoteWrites},
        repair::findings::Findings,
        replica::{
            data_shard::SystemLink, inbox::InboxBytes, sent_answers::SentAnswers,
            space::SpaceReports,
        },
    },
};

/// Everything that a replica needs from its node.
pub(super) struct NodeResources {
    pub config: NodeConfig,
    pub options: NodeOptions,
    pub environment: Environment,
    pub failure: Failure,
    pub findings: Arc<Findings>,
    /// The input of the log writer, which ends with the last replica.
    pub writer: WeakSender<WriterJob>,
    /// The space on this node's disk.
    pub space: watch::Receiver<SpaceStatus>,
    /// The space on the disks of the other nodes.
    pub space_reports: SpaceReports,
    /// The cache, the memory of memtables and watches, and the background work.
    pub machines: MachineResources,
    /// The size of the messages that wait for replicas.
    pub inbox_bytes: InboxBytes,
    /// The last answers to other nodes.
    pub answers: SentAnswers,
    /// The transport of all that concerns data shards.
    pub relay: Arc<Relay>,
    /// The sender of queries about shards, and of their answers.
    pub calls: Arc<Calls>,
    /// The sender of writes to the shards that the node lacks.
    pub remote_writes: Arc<RemoteWrites>,
    /// The pace of all snapshots that are sent.
    pub snapshot_pace: ScanPace,
    /// The pace of all verifications.
    pub verification_pace: ScanPace,
    /// The number of replicas of data shards that this process has started.
    pub starts: AtomicU64,
    /// The replica of the system group, once it is assembled.
    pub system: OnceLock<SystemLink>,
    /// True once the data directory has the marker that keeps etcd out.
    pub is_marked: watch::Sender<bool>,
    /// The node itself.
    pub link: NodeLink,
}

/// The way from a task of a node to its handle. It does not keep the node running.
#[derive(Clone, Default)]
pub(super) struct NodeLink(Arc<OnceLock<Weak<NodeShared>>>);

impl NodeLink {
    /// Completes the link when the node has started.
    pub fn connect(&self, node: &Node) {
        let _ = self.0.set(Arc::downgrade(&node.inner));
    }

    /// Returns the node; `None` before its start and after its end.
    pub fn upgrade(&self) -> Option<Node> {
        let inner = self.0.get()?.upgrade()?;
        Some(Node { inner })
    }
}

impl NodeResources {
    /// Creates the resources of a node that has no replica yet.
    pub fn new(
        config: NodeConfig,
        environment: Environment,
        writer: WeakSender<WriterJob>,
        space: watch::Receiver<SpaceStatus>,
    ) -> Self {
        let bytes_per_second = config.limits.snapshot_bytes_per_second;
        let relay = Arc::new(Relay::new(config.node, environment.transport.clone()));
        let seed = environment.rng.fork("calls").next_u64();
        let origin = environment.rng.fork("remote writes").next_u64();
        let remote_writes = RemoteWrites::new(config.cluster, config.node, relay.clone(), origin);
        NodeResources {
            remote_writes: Arc::new(remote_writes),
            snapshot_pace: ScanPace::new(&environment.clock, bytes_per_second),
            verification_pace: ScanPace::new(&environment.clock, bytes_per_second),
            calls: Arc::new(Calls::new(config.cluster, config.node, relay.clone(), seed)),
            relay,
            config,
            options: NodeOptions::default(),
            environment,
            failure: Failure::default(),
            findings: Arc::default(),
            writer,
            space,
            space_reports: SpaceReports::default(),
            machines: MachineResources::default(),
            inbox_bytes: InboxBytes::default(),
            answers: SentAnswers::default(),
            starts: AtomicU64::new(0),
            system: OnceLock::new(),
            is_marked: watch::Sender::new(false),
            link: NodeLink::default(),
        }
    }
}
