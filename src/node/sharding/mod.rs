//! The data shards of a node: its own replicas of them, and its ways to those on other nodes.
//!
//! [`Sharding`] owns their state and their tasks. It sees the resources of the node and the replica of the system group, whose
//! applied state says which replicas belong here.
//!
//! | module | content |
//! |---|---|
//! | `data_replicas` | the start, the repair and the removal of a replica |
//! | `split` | the copy of the keys into new shards |
//! | `placed_replicas` | the replicas that the placement gives the node |
//! | `remote` | writes and queries to the shards that the node lacks, and its answers to others |
//! | `relay` | the way around a broken link |
//! | `turns` | the frames of all replicas, which leave together |
//! | `load_reports` | the room, the replicas and the delay of the node, for the placement |

mod data_replicas;
mod load_reports;
mod placed_replicas;
mod relay;
mod remote;
mod split;
mod turns;

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::once,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

pub(super) use self::turns::TurnTransport;
use self::{
    relay::Relay,
    remote::{Calls, QueryQueue, RemoteWrites},
};
use crate::{
    env::task::{Semaphore, Tasks, timeout},
    machine::{ShardCommand, since},
    node::{
        RequestError,
        replica::{handle::Shard, open::ReplicaTasks, resources::NodeResources},
        shard::SYSTEM,
    },
    rpc::{LeaderRequest, LeaderResult},
    types::{NodeId, ShardId},
};

/// The data shards of a node.
pub struct Sharding {
    node: Arc<NodeResources>,

    /// The replicas of data shards.
    data: RwLock<BTreeMap<ShardId, Arc<Shard>>>,
    /// The right to start or remove one of those.
    change_turn: Semaphore,
    /// The stopped replicas whose files an error has left behind.
    half_removed: Mutex<BTreeSet<ShardId>>,
    /// The size of what the present split has copied here, in bytes.
    copied_bytes: AtomicU64,
    /// The queries of other nodes, from the beginning of a split on.
    queries: OnceLock<QueryQueue>,
    /// The transport of data shards. It ends with the [tasks](Self::tasks), like the next two.
    relay: Weak<Relay>,
    /// The queries to the shards that the node lacks.
    calls: Weak<Calls>,
    /// The writes to them.
    remote_writes: Weak<RemoteWrites>,
    /// `None` once the node has stopped.
    tasks: Mutex<Option<ShardingTasks>>,
}

/// The parts of [`Sharding`] that end when the node stops.
struct ShardingTasks {
    replicas: BTreeMap<ShardId, ReplicaTasks>,
    /// The tasks that belong to no replica.
    common: Tasks,
    /// The transport of the node.
    transport: Arc<TurnTransport>,
    _senders: (Arc<Relay>, Arc<Calls>, Arc<RemoteWrites>),
}

impl Sharding {
    /// Creates the data shards of a node, without replicas. Its tasks keep it alive until [`Self::stop`].
    pub(super) fn new(node: Arc<NodeResources>, transport: Arc<TurnTransport>) -> Arc<Sharding> {
        let (cluster, id) = (node.config.cluster, node.config.node);
        let seed = |label| node.rng.fork(label).next_u64();
        let relay = Arc::new(Relay::new(id, transport.clone()));
        let calls = Calls::new(&node, relay.clone(), seed("calls"));
        let writes = Arc::new(RemoteWrites::new(
            cluster,
            id,
            relay.clone(),
            seed("remote writes"),
        ));

        Arc::new(Sharding {
            node,
            data: RwLock::default(),
            change_turn: Semaphore::new(1),
            half_removed: Mutex::default(),
            copied_bytes: AtomicU64::new(0),
            queries: OnceLock::new(),
            relay: Arc::downgrade(&relay),
            calls: Arc::downgrade(&calls),
            remote_writes: Arc::downgrade(&writes),
            tasks: Mutex::new(Some(ShardingTasks {
                replicas: BTreeMap::new(),
                common: Tasks::default(),
                transport,
                _senders: (relay, calls, writes),
            })),
        })
    }

    /// Ends the tasks and the replicas at their next await.
    pub(super) fn stop(&self) {
        self.tasks.lock().take();
    }

    /// Ends the tasks and the replicas, and waits until they use no file.
    pub(super) async fn release(&self) {
        let Some(tasks) = self.tasks.lock().take() else {
            return;
        };
        tasks.common.abort();
        tasks.common.join().await;
        for replica in tasks.replicas.into_values().rev() {
            replica.stop().await;
        }
    }

    /// Ends the tasks of a node that has failed. Its replicas end by themselves, after they have handed their leadership over.
    pub(super) fn end_tasks(&self) {
        if let Some(tasks) = &*self.tasks.lock() {
            tasks.common.abort();
        }
    }

    /// Repeats what other nodes have not answered, and watches the links to them. Starts the tasks when the cluster begins to split.
    pub(super) fn tick(self: &Arc<Self>) -> Option<()> {
        let (replica, limits) = (self.system(), &self.node.config.limits);
        let system = &replica.reader;
        if self.queries.get().is_none() && system.phase().may_have_shards() {
            let mut tasks = self.tasks.lock();
            let ShardingTasks {
                common, transport, ..
            } = tasks.as_mut()?;
            common.spawn(self.clone().keep_shards());
            common.spawn(self.clone().answer_queries());
            common.spawn(transport.clone().run());
            let node = &self.node;
            common.spawn((node.allocator.clone()).run(node.system.clone(), node.clock.clone()));
        }
        let is_sharded = system.with_map(|_| ()).is_some();
        if is_sharded {
            self.calls.upgrade()?.tick(limits.election_ticks);
            self.remote_writes.upgrade()?.tick(self.node.clock.now_us());
        }
        let relays = is_sharded && system.cluster_version() >= since::RELAYS;
        let hub = replica.board.read().leader.filter(|_| relays);
        let relay = self.relay.upgrade()?;
        relay.tick(
            Duration::from_millis(limits.tick_ms),
            hub,
            replica.other_members(self.id()),
        );
        (self.node.findings.is_cut_off).store(relay.is_cut_off(), Relaxed);
        if is_sharded && system.cluster_version() >= since::LOAD_REPORTS {
            self.report_load(relay.direct.as_ref());
        }
        Some(())
    }

    /// Returns the replica of the system group.
    pub(super) fn system(&self) -> Arc<Shard> {
        self.node.system.get()
    }

    /// Returns this node's replica of a shard.
    pub(super) fn replica(&self, shard: ShardId) -> Option<Arc<Shard>> {
        match shard {
            SYSTEM => Some(self.system()),
            _ => self.data.read().get(&shard).cloned(),
        }
    }

    /// Returns this node's replica of a shard. Errors: it has none.
    pub(super) fn shard(&self, shard: ShardId) -> Result<Arc<Shard>, RequestError> {
        let unknown = || RequestError::Invalid(format!("there is no shard {}", shard.0));
        self.replica(shard).ok_or_else(unknown)
    }

    /// Returns all replicas, that of the system group first.
    pub(super) fn replicas(&self) -> Vec<Arc<Shard>> {
        let data = self.data.read();
        once(self.system()).chain(data.values().cloned()).collect()
    }

    /// Returns the transport of the data shards; `None` once the node has stopped.
    pub(super) fn relay(&self) -> Option<Arc<Relay>> {
        self.relay.upgrade()
    }

    /// Has the leader of a shard commit a command. Waits for a leader until `expires_us`.
    pub(super) async fn write(
        &self,
        shard: ShardId,
        command: Bytes,
        expires_us: u64,
    ) -> Result<LeaderResult, RequestError> {
        if shard != SYSTEM && self.system().reader.is_remote(shard) {
            return Box::pin(self.write_remote(shard, command, expires_us)).await;
        }
        let replica = self.shard(shard)?;
        let result = replica
            .ask_leader(LeaderRequest::Write(command), expires_us)
            .await;
        let reason = || "its replica on this node has stopped, for a repair or a move".into();
        match result {
            Err(_) if self.tasks.lock().is_none() => result,
            Err(RequestError::Unavailable(_)) => Ok(LeaderResult::NotDone(reason())),
            Err(RequestError::Unknown(_)) => Ok(LeaderResult::Unknown(reason())),
            _ => result,
        }
    }

    /// Commits a command in the system group. Returns false if that is not confirmed in time.
    async fn commit(&self, command: ShardCommand, patience: Duration) -> bool {
        let system = self.system();
        let written = system.ask_leader(LeaderRequest::Write(command.encode()), u64::MAX);
        matches!(
            timeout(patience, written).await,
            Ok(Ok(LeaderResult::Applied { .. }))
        )
    }

    fn id(&self) -> NodeId {
        self.node.config.node
    }

    fn election_timeout(&self) -> Duration {
        self.node.config.limits.election_timeout()
    }
}
