//! The cluster: real nodes with disks in memory, connected by a map of nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    cluster::{Member, Members},
    config::{HistoryLimit, Limits},
    env::{Clock, Inbound, Lane, MemDisk, Transport},
    gateway::{Consistency, Gateway},
    machine::{KeyRange, Op, Query, Txn, VERSION},
    node::{Environment, Node, NodeConfig, StartError},
    rng::Rng,
    types::NodeId,
};

use crate::cluster::stalling_disk::StallingDisk;

/// Timeout of every step.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// Limits with an election timeout of seconds, so that elections happen only through a transfer.
pub fn long_election_timeout() -> Limits {
    Limits {
        tick_ms: 10,
        heartbeat_ticks: 5,
        election_ticks: 250,
        ..Limits::test_min()
    }
}

/// The running nodes by id. Nodes outside the map are unreachable.
#[derive(Clone, Default)]
pub struct Net {
    pub nodes: Arc<Mutex<BTreeMap<NodeId, Node>>>,
    /// The largest frame that a node can send, in bytes, if its link loses larger ones.
    pub frame_bytes_max: Arc<Mutex<BTreeMap<NodeId, usize>>>,
}

/// The transport of one node.
struct NodeTransport {
    from: NodeId,
    pub net: Net,
}

impl Transport for NodeTransport {
    fn send(&self, to: NodeId, _lane: Lane, frame: Bytes) {
        let bytes_max = self.net.frame_bytes_max.lock().get(&self.from).copied();
        if bytes_max.is_some_and(|max| frame.len() > max) {
            return;
        }
        let host = self.net.nodes.lock().get(&to).cloned();
        // A disconnected node cannot send either.
        if self.net.nodes.lock().contains_key(&self.from)
            && let Some(host) = host
        {
            host.deliver(self.from, frame);
        }
    }
}

pub struct Cluster {
    pub net: Net,
    pub limits: Limits,
    pub disks: BTreeMap<NodeId, MemDisk>,
    /// Nodes whose fsync calls block.
    pub stalled: Arc<Mutex<BTreeSet<NodeId>>>,
    /// The duration of fsync calls on all nodes, in milliseconds.
    pub sync_ms: Arc<AtomicU64>,
    pub gateways: BTreeMap<NodeId, Gateway>,
    pub starts: u64,
}

impl Cluster {
    pub async fn new(nodes: u64, limits: Limits) -> Self {
        let disks = (1..=nodes).map(|id| (NodeId(id), MemDisk::new())).collect();
        let gateways = BTreeMap::new();
        let mut cluster = Cluster {
            net: Net::default(),
            limits,
            disks,
            stalled: Arc::default(),
            sync_ms: Arc::default(),
            gateways,
            starts: 0,
        };
        for id in 1..=nodes {
            cluster.start(NodeId(id)).await;
        }
        cluster
    }

    pub async fn start(&mut self, id: NodeId) {
        self.try_start(id).await.expect("the node starts");
    }

    pub async fn try_start(&mut self, id: NodeId) -> Result<(), StartError> {
        self.starts += 1;
        let clock = Clock::system();
        let settings = NodeConfig {
            data_dir_id: 1,
            cluster: 7,
            node: id,
            name: id.to_string(),
            founders: Members::founding(self.disks.keys().map(|id| Member {
                supported_version: VERSION,
                ..Member::new(*id)
            })),
            returns: false,
            history: HistoryLimit::default(),
            supported_version: VERSION,
            limits: self.limits.clone(),
        };
        let world = Environment {
            disk: Arc::new(StallingDisk {
                disk: Arc::new(self.disks[&id].clone()),
                node: id,
                stalled: self.stalled.clone(),
                sync_ms: self.sync_ms.clone(),
            }),
            transport: Arc::new(NodeTransport {
                from: id,
                net: self.net.clone(),
            }),
            clock: clock.clone(),
            rng: Rng::new(self.starts),
            observer: None,
        };
        let host = Node::start(settings, world).await?;
        self.net.nodes.lock().insert(id, host.clone());
        self.gateways
            .insert(id, Gateway::new(host, clock, self.limits.clone()));
        Ok(())
    }

    /// Simulates a power failure of a node, which loses all unsynced data.
    pub fn power_loss(&mut self, id: NodeId) {
        if let Some(host) = self.net.nodes.lock().remove(&id) {
            host.stop();
        }
        self.gateways.remove(&id);
        let disk = self.disks[&id].restart();
        self.disks.insert(id, disk);
    }

    pub fn at(&self, id: u64) -> &Gateway {
        &self.gateways[&NodeId(id)]
    }

    pub async fn leader(&self) -> NodeId {
        let found = async {
            loop {
                for gateway in self.gateways.values() {
                    let status = gateway.status();
                    if status.shards[0].raft.leader == Some(status.node) {
                        return status.node;
                    }
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(PATIENCE, found)
            .await
            .expect("a leader is elected")
    }
}

pub fn put(key: &str, value: &str) -> Txn {
    let (key, value) = (key.to_owned().into(), value.to_owned().into());
    Txn::of(Op::put(key, value))
}

pub fn get(key: &str) -> Query {
    Query::of(KeyRange::single(key.to_owned().into()))
}

pub async fn value(gateway: &Gateway, key: &str) -> Option<String> {
    let context = gateway.context(PATIENCE);
    let read = gateway
        .read(get(key), Consistency::Linearizable, &context)
        .await
        .unwrap_or_else(|error| panic!("{error}: {:#?}", gateway.status()));
    read.page
        .kvs
        .first()
        .map(|kv| String::from_utf8_lossy(&kv.value).into_owned())
}

pub async fn write(gateway: &Gateway, key: &str, content: &str) {
    let context = gateway.context(PATIENCE);
    gateway
        .write(put(key, content), &context)
        .await
        .expect("the write succeeds");
}

/// Retries a write until it succeeds, for tests that have just stopped the leader.
pub async fn write_with_retries(gateway: &Gateway, key: &str, content: &str) {
    let done = async {
        while gateway
            .write(put(key, content), &gateway.context(PATIENCE))
            .await
            .is_err()
        {}
    };
    let done = tokio::time::timeout(PATIENCE, done).await;
    done.expect("a leader is elected");
}

/// Returns true if a node is restoring lost log entries. Waits until its replica has started.
pub async fn is_recovering(cluster: &Cluster, id: NodeId) -> bool {
    let begun = async {
        loop {
            let raft = cluster.gateways[&id].status().shards[0].raft;
            if raft.term > 0 {
                return raft.recovering;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let begun = tokio::time::timeout(PATIENCE, begun).await;
    begun.expect("the replica starts")
}

/// Waits until a node has restored its log.
pub async fn wait_for_recovery(cluster: &Cluster, id: NodeId) {
    let healed = async {
        while is_recovering(cluster, id).await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let healed = tokio::time::timeout(PATIENCE, healed).await;
    healed.expect("the leader restores the log");
}
