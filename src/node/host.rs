//! The handle of a running node.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock, Weak, atomic::AtomicU64},
};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use crate::{
    cluster::{AdminCommand, Members, Roster},
    config::{HistoryLimit, Limits},
    env::{
        Clock, Disk, LogLimit, Transport,
        task::{Semaphore, Tasks, oneshot, watch},
    },
    machine::{self, Caller, ClusterSettings, MachineError},
    node::{
        AdminResult, Behind, Failure, LeaseResult, Observer, RaftStatus, RequestError, SpaceStatus,
        StartError, Status, WriteResult,
        claims::ClaimBoard,
        data_dir::removal,
        relay::Relay,
        remote::{Calls, QueryQueue, RemoteWrites},
        repair::findings::Findings,
        replica::{applied_log::AppliedEntries, inputs::LocalRequest, open::ReplicaTasks},
        resources::NodeResources,
        shard::{SYSTEM, Shard, data_shards, owner_of_file},
    },
    rng::Rng,
    rpc::{LeaderRequest, LeaderResult, LeaseRequest},
    types::{LogPosition, NodeId, ShardId, Term},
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

/// A running node. Clones are handles of the same node. Its tasks end with the last handle, or after
/// [`Node::stop`].
#[derive(Clone)]
pub struct Node {
    pub(super) inner: Arc<NodeShared>,
}

pub(super) struct NodeShared {
    pub(super) config: NodeConfig,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) clock: Clock,
    pub(super) observer: Option<Arc<dyn Observer>>,
    pub(super) failure: Failure,
    pub(super) findings: Arc<Findings>,
    /// The limit on log messages about invalid frames.
    pub(super) warnings: LogLimit,
    pub(super) space: watch::Receiver<SpaceStatus>,
    /// The replica of the system group.
    pub(super) system: Arc<Shard>,
    /// The replicas of data shards.
    pub(super) data: RwLock<BTreeMap<ShardId, Arc<Shard>>>,
    /// The right to start or remove one of those.
    pub(super) change_turn: Semaphore,
    /// The queries of nodes that lack those shards, from the beginning of a split on.
    pub(super) queries: OnceLock<QueryQueue>,
    /// The transport of data shards, until the node stops.
    pub(super) relay: Weak<Relay>,
    /// The queries to the other shards, until the node stops.
    pub(super) calls: Weak<Calls>,
    /// The writes to them.
    pub(super) remote_writes: Weak<RemoteWrites>,
    /// The slots that writers on any node have claimed.
    pub(super) claims: ClaimBoard,
    /// The zone; empty if it is unknown.
    pub(super) zone: Mutex<String>,
    /// The stopped replicas whose files an error has left behind.
    pub(super) half_removed: Mutex<BTreeSet<ShardId>>,
    /// The size of what the present split has copied here, in bytes.
    pub(super) copied_bytes: AtomicU64,
    /// The origin in the tags of this process, and the number of those so far.
    pub(super) tags: (u64, AtomicU64),
    /// `None` once the node has stopped.
    pub(super) tasks: Mutex<Option<NodeTasks>>,
}

/// The parts of a node that end when it stops.
pub(super) struct NodeTasks {
    pub(super) replicas: BTreeMap<ShardId, ReplicaTasks>,
    /// The tasks that belong to no replica.
    pub(super) common: Tasks,
    pub(super) resources: Arc<NodeResources>,
}

impl Node {
    /// Stops the node's tasks at their next await, like a crash. Everything acknowledged is durable. The result
    /// of requests in progress is unknown.
    pub fn stop(&self) {
        self.inner.tasks.lock().take();
    }

    /// Commits and applies an encoded command of the state machine, on any leader. Waits for a leader until
    /// `expires_us` by this node's clock. If there is none by then, the write is not done.
    pub async fn write(
        &self,
        shard: ShardId,
        command: Bytes,
        expires_us: u64,
    ) -> Result<WriteResult, RequestError> {
        if let Some(observer) = &self.inner.observer {
            observer.submitted(&command);
        }
        let result = match shard != SYSTEM && self.inner.system.reader.is_remote(shard) {
            true => Box::pin(self.write_remote(shard, command, expires_us)).await,
            false => (self.ask_leader(shard, LeaderRequest::Write(command), expires_us)).await,
        };
        result.map(WriteResult::from)
    }

    /// Asks the leader once to change members or leadership, if it finds that the caller is an administrator. Waits for a
    /// leader like [`write`](Node::write).
    #[doc(hidden)]
    pub async fn attempt_admin(
        &self,
        shard: ShardId,
        command: &AdminCommand,
        caller: &Caller,
        expires_us: u64,
    ) -> Result<AdminResult, RequestError> {
        let request = match caller {
            Caller::Cluster => LeaderRequest::Admin(command.clone()),
            Caller::Anonymous => LeaderRequest::ClientAdmin(None, command.clone()),
            Caller::User(user) => LeaderRequest::ClientAdmin(Some(user.clone()), command.clone()),
        };
        let result = self.ask_leader(shard, request, expires_us).await;
        result.map(AdminResult::from)
    }

    /// Has the leader renew a lease, or read the leases. Waits for a leader like [`write`](Node::write).
    pub async fn lease(
        &self,
        shard: ShardId,
        request: LeaseRequest,
        expires_us: u64,
    ) -> Result<LeaseResult, RequestError> {
        let request = LeaderRequest::Lease(request);
        let result = self.ask_leader(shard, request, expires_us).await;
        result.map(LeaseResult::from)
    }

    async fn ask_leader(
        &self,
        shard: ShardId,
        request: LeaderRequest,
        expires_us: u64,
    ) -> Result<LeaderResult, RequestError> {
        let (waiter, result) = oneshot::channel();
        let request = LocalRequest::Leader {
            request,
            waiter,
            arrived_us: self.inner.clock.now_us(),
            expires_us,
        };
        self.request(shard, request).await?;
        match result.await {
            Ok(result) => Ok(result),
            Err(_) => Err(self.gone(RequestError::Unknown("this node is stopping".into()))),
        }
    }

    /// Transfers the leadership of all shards that this node leads to other nodes, as far as possible, and waits
    /// until they lead. Callers may stop waiting at any time.
    pub async fn step_down(&self) {
        let mut transfers = Vec::new();
        for shard in self.shards() {
            let (waiter, done) = oneshot::channel();
            if self
                .send(&shard, LocalRequest::StepDown { waiter })
                .await
                .is_ok()
            {
                transfers.push(done);
            }
        }
        for done in transfers {
            // An error means that the replica is stopping already.
            let _ = done.await;
        }
    }

    /// Waits until this node has applied every write that any node acknowledged before the call. Returns a reader
    /// of its state machine.
    pub async fn fresh(&self, shard: ShardId) -> Result<machine::Reader, RequestError> {
        let (waiter, fresh) = oneshot::channel();
        // The reader must be that of the same replica. Another one may have taken its place by then, and be empty.
        let replica = self.shard(shard)?;
        self.send(&replica, LocalRequest::Read { waiter }).await?;
        match fresh.await {
            Ok(()) => Ok(replica.reader.clone()),
            Err(_) => Err(self.gone(RequestError::Unavailable("too many reads".into()))),
        }
    }

    /// Returns a reader of this node's state machine, which may be behind.
    pub fn stale(&self, shard: ShardId) -> Result<machine::Reader, RequestError> {
        Ok(self.shard(shard)?.reader.clone())
    }

    /// Prefetches a key that is about to be read.
    pub fn prefetch(&self, shard: ShardId, key: &[u8]) {
        if let Ok(shard) = self.shard(shard) {
            shard.reader.prefetch(key);
        }
    }

    /// Returns a snapshot of this node's state machine, which may be behind.
    pub async fn snapshot(&self, shard: ShardId) -> Result<machine::Snapshot, RequestError> {
        let (waiter, snapshot) = oneshot::channel();
        self.request(shard, LocalRequest::Snapshot { waiter })
            .await?;
        let busy = || RequestError::Unavailable("the state machine is busy".into());
        snapshot.await.map_err(|_| self.gone(busy()))
    }

    /// Returns the log entries after a position that this node has applied, of at most `bytes_max` together; at least one if
    /// there are any. `None` if its log does not contain the position.
    pub async fn applied_after(
        &self,
        shard: ShardId,
        after: LogPosition,
        bytes_max: usize,
    ) -> Result<Option<AppliedEntries>, RequestError> {
        let (waiter, entries) = oneshot::channel();
        let request = LocalRequest::Log {
            after,
            bytes_max,
            waiter,
        };
        self.request(shard, request).await?;
        let stopping = || RequestError::Unavailable("this node is stopping".into());
        entries.await.map_err(|_| self.gone(stopping()))
    }

    /// Has this node remove compacted revisions and deleted keys from its files, as soon as it can.
    pub async fn reclaim_space(&self, shard: ShardId) -> Result<(), RequestError> {
        let parts = self.shard(shard)?.reader.data_shards().unwrap_or(0);
        for part in data_shards().take(parts as usize) {
            // One that has not started yet has nothing to reclaim.
            let _ = self.request(part, LocalRequest::ReclaimSpace).await;
        }
        self.request(shard, LocalRequest::ReclaimSpace).await
    }

    /// Reports an error of a reader that names a damaged file. Another node can execute the read.
    pub async fn report_damage(&self, shard: ShardId, error: &MachineError) {
        // The reader of the system group also reads the files of data shards.
        let shard = owner_of_file(error).unwrap_or(shard);
        let damaged = LocalRequest::Damaged(error.to_string());
        // An error means that the node is stopping.
        let _ = self.request(shard, damaged).await;
    }

    /// Returns the possible staleness of [`Self::stale`] reads.
    pub fn behind(&self, shard: ShardId) -> Result<Behind, RequestError> {
        let now_us = self.inner.clock.now_us();
        Ok(self.shard(shard)?.board.behind(now_us))
    }

    /// Returns the node's id.
    pub fn id(&self) -> NodeId {
        self.inner.config.node
    }

    /// Returns the shard's current term as far as this node knows; 0 for an unknown shard.
    pub fn term(&self, shard: ShardId) -> Term {
        let shard = self.replica(shard);
        shard.map_or(0, |shard| shard.board.read().term)
    }

    /// Returns the cluster version as this node knows it.
    pub fn cluster_version(&self, shard: ShardId) -> u32 {
        let shard = self.replica(shard);
        shard.map_or(1, |shard| shard.reader.cluster_version())
    }

    /// Returns the settings of the cluster as this node knows them.
    pub fn settings(&self, shard: ShardId) -> Arc<ClusterSettings> {
        let shard = self.replica(shard);
        shard.map_or_else(Arc::default, |shard| shard.reader.settings())
    }

    /// Returns the shard's leader as far as this node knows.
    pub fn leader(&self, shard: ShardId) -> Option<NodeId> {
        let shard = self.replica(shard)?;
        shard.board.read().leader
    }

    /// Returns the status of the node and its shards.
    pub fn status(&self) -> Status {
        let NodeConfig { cluster, node, .. } = &self.inner.config;
        Status {
            cluster: *cluster,
            node: *node,
            failure: self.inner.failure.reason(),
            is_fatal: self.inner.failure.is_fatal(),
            disk: *self.inner.space.borrow(),
            shards: self.shards().iter().map(|shard| shard.status()).collect(),
        }
    }

    /// Returns the Raft status of a shard, which is the cheap part of the status. `None` for an unknown shard.
    pub fn standing(&self, shard: ShardId) -> Option<RaftStatus> {
        let shard = self.replica(shard)?;
        Some(shard.board.read())
    }

    /// Returns the applied membership, for changes to be awaited.
    pub fn roster(&self, shard: ShardId) -> Result<watch::Receiver<Roster>, RequestError> {
        Ok(self.shard(shard)?.roster.clone())
    }

    /// Returns the last membership in the log, applied or not, for changes to be awaited.
    pub fn pending_roster(&self, shard: ShardId) -> Result<watch::Receiver<Roster>, RequestError> {
        Ok(self.shard(shard)?.pending_roster.clone())
    }

    /// Ends the node's service because a majority of the members permanently rejects it.
    pub async fn dismiss(&self, reason: &str) {
        let error = StartError::Dismissed(reason.to_owned());
        let NodeShared {
            disk,
            failure,
            config,
            ..
        } = &*self.inner;
        removal::end_service(disk, failure, config.returns, error).await;
    }

    /// Ends the node's service, and leaves its data directory as it is.
    #[doc(hidden)]
    pub fn fail(&self, reason: String) {
        self.inner.failure.report(reason);
    }

    /// Returns the newest cluster version that this node claims to support.
    pub fn supported_version(&self) -> u32 {
        self.inner.config.supported_version
    }

    /// Returns the failure of the node, which can be awaited.
    pub fn failure(&self) -> Failure {
        self.inner.failure.clone()
    }

    pub(super) async fn request(
        &self,
        shard: ShardId,
        request: LocalRequest,
    ) -> Result<(), RequestError> {
        self.send(&*self.shard(shard)?, request).await
    }

    async fn send(&self, shard: &Shard, request: LocalRequest) -> Result<(), RequestError> {
        self.check_serving()?;
        let sent = shard.requests.send(request).await;
        sent.map_err(|_| self.gone(RequestError::Unavailable("this node is stopping".into())))
    }

    /// Errors: the failure of the node.
    pub(super) fn check_serving(&self) -> Result<(), RequestError> {
        let failure = self.inner.failure.reason();
        failure.map_or(Ok(()), |reason| Err(RequestError::Failed(reason)))
    }

    /// Returns the error of a request whose replica has ended: the failure, if there is one.
    fn gone(&self, otherwise: RequestError) -> RequestError {
        self.inner
            .failure
            .reason()
            .map_or(otherwise, RequestError::Failed)
    }

    /// Returns this node's replica of a shard. That of the system group is reached without a lock.
    pub(super) fn replica(&self, shard: ShardId) -> Option<Cow<'_, Arc<Shard>>> {
        match shard {
            SYSTEM => Some(Cow::Borrowed(&self.inner.system)),
            _ => self.inner.data.read().get(&shard).cloned().map(Cow::Owned),
        }
    }

    pub(super) fn shard(&self, shard: ShardId) -> Result<Cow<'_, Arc<Shard>>, RequestError> {
        let unknown = || RequestError::Invalid(format!("there is no shard {}", shard.0));
        self.replica(shard).ok_or_else(unknown)
    }

    /// Returns all replicas, that of the system group first.
    pub(super) fn shards(&self) -> Vec<Arc<Shard>> {
        let data = self.inner.data.read();
        let all = [&self.inner.system].into_iter().chain(data.values());
        all.cloned().collect()
    }
}
