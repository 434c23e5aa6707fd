//! The handle of a running node.
//!
//! | module | content |
//! |---|---|
//! | `start`, `stop`, `upkeep` | the start and the end of its parts; the tasks that wait for a state |
//! | `inbound` | the frames of its peers |
//! | `claims` | the turns of conditional writes |
//! | `readiness`, `internals`, `former` | further methods, for the gateway and for earlier releases |

mod claims;
mod former;
mod inbound;
mod internals;
mod member_health;
mod readiness;
mod start;
mod stop;
mod upkeep;

pub use self::claims::Contender;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    cluster::{AdminCommand, Roster},
    env::{
        LogLimit,
        task::{Tasks, oneshot, watch},
    },
    machine::{self, Caller, ClusterSettings, MachineError},
    node::{
        Behind, Failure, FailureCause, FailureReason, LeaseResult, NodeConfig, RaftStatus,
        RequestError, StartError, Status,
        data_dir::removal,
        host::claims::ClaimBoard,
        replica::{
            applied_log::AppliedEntries, handle::Shard, inputs::LocalRequest,
            resources::NodeResources,
        },
        shard::{SYSTEM, data_shards},
        sharding::Sharding,
    },
    rpc::{LeaderRequest, LeaderResult, LeaseRequest},
    types::{LogPosition, NodeId, ShardId, Term},
};

/// A running node. Clones are handles of the same node. Its tasks end with the last handle, or after
/// [`Node::stop`].
#[derive(Clone)]
pub struct Node {
    inner: Arc<NodeShared>,
}

struct NodeShared {
    node: Arc<NodeResources>,

    sharding: Arc<Sharding>,
    /// The limit on log messages about invalid frames.
    warnings: LogLimit,
    /// The slots that writers on any node have claimed.
    claims: ClaimBoard,
    /// The origin in the tags of this process, and the number of those so far.
    tags: (u64, AtomicU64),
    /// True once the data directory has the marker that keeps etcd out.
    is_marked: watch::Receiver<bool>,
    /// The tasks that belong to no replica; `None` once the node has stopped.
    tasks: Mutex<Option<Tasks>>,
}

impl Drop for NodeShared {
    fn drop(&mut self) {
        self.sharding.stop();
    }
}

impl Node {
    /// Stops the node's tasks at their next await, like a crash. Everything acknowledged is durable. The result
    /// of requests in progress is unknown.
    pub fn stop(&self) {
        self.inner.tasks.lock().take();
        self.inner.sharding.stop();
    }

    /// Commits and applies an encoded command of the state machine, on any leader. Waits for a leader until
    /// `expires_us` by this node's clock. If there is none by then, the write is not done.
    #[doc(hidden)]
    pub async fn propose(
        &self,
        shard: ShardId,
        command: Bytes,
        expires_us: u64,
    ) -> Result<LeaderResult, RequestError> {
        if let Some(observer) = &self.inner.node.observer {
            observer.submitted(&command);
        }
        self.inner.sharding.write(shard, command, expires_us).await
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
    ) -> Result<LeaderResult, RequestError> {
        let request = match caller {
            Caller::Cluster => LeaderRequest::Admin(command.clone()),
            Caller::Anonymous => LeaderRequest::ClientAdmin(None, command.clone()),
            Caller::User(user) => LeaderRequest::ClientAdmin(Some(user.clone()), command.clone()),
        };
        self.ask_leader(shard, request, expires_us).await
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
        self.shard(shard)?.ask_leader(request, expires_us).await
    }

    /// Transfers the leadership of all shards that this node leads to other nodes, as far as possible, and waits
    /// until they lead. Callers may stop waiting at any time.
    pub async fn step_down(&self) {
        let mut transfers = Vec::new();
        for shard in self.inner.sharding.replicas() {
            let (waiter, done) = oneshot::channel();
            if shard.send(LocalRequest::StepDown { waiter }).await.is_ok() {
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
        // The reader must be that of the same replica. Another one may have taken its place by then, and be empty.
        let replica = self.shard(shard)?;
        replica.catch_up().await?;
        if !replica.has_caught_up.load(Ordering::Acquire) && !replica.reader.is_sealed() {
            // Data shards may still be behind what this node served before its start.
            (replica.replied).fetch_max(replica.reader.revision(), Ordering::Relaxed);
            replica.has_caught_up.store(true, Ordering::Release);
        }
        Ok(replica.reader.clone())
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
        self.shard(shard)?.snapshot().await
    }

    /// Returns the log entries after a position that this node has applied, of at most `bytes_max` together; at least one if
    /// there are any. `None` if its log does not contain the position.
    pub async fn applied_after(
        &self,
        shard: ShardId,
        after: LogPosition,
        bytes_max: usize,
    ) -> Result<Option<AppliedEntries>, RequestError> {
        self.shard(shard)?.applied_after(after, bytes_max).await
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
        self.inner.node.findings.report_damage(shard, error);
    }

    /// Returns the possible staleness of [`Self::stale`] reads.
    pub fn behind(&self, shard: ShardId) -> Result<Behind, RequestError> {
        let now_us = self.inner.node.clock.now_us();
        Ok(self.shard(shard)?.board.behind(now_us))
    }

    /// Returns the node's id.
    pub fn id(&self) -> NodeId {
        self.inner.node.config.node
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

    /// Returns the role of the cluster towards others, as this node knows it.
    #[doc(hidden)]
    pub fn mirror(&self) -> machine::MirrorState {
        let system = self.replica(SYSTEM);
        system.map(|it| it.reader.mirror()).unwrap_or_default()
    }

    /// Returns the shard's leader as far as this node knows.
    pub fn leader(&self, shard: ShardId) -> Option<NodeId> {
        let shard = self.replica(shard)?;
        shard.board.read().leader
    }

    /// Returns the status of the node and its shards.
    pub fn status(&self) -> Status {
        let NodeConfig { cluster, node, .. } = &self.inner.node.config;
        Status {
            cluster: *cluster,
            node: *node,
            failure: self.inner.node.failure.reason(),
            is_fatal: self.inner.node.failure.is_fatal(),
            disk: *self.inner.node.space.borrow(),
            shards: self
                .inner
                .sharding
                .replicas()
                .iter()
                .map(|shard| shard.status())
                .collect(),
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
        self.dismiss_as(FailureCause::Dismissed, reason).await;
    }

    /// Does the same for one of the causes of a rejection.
    #[doc(hidden)]
    pub async fn dismiss_as(&self, cause: FailureCause, reason: &str) {
        let node = &self.inner.node;
        let reason = cause.because(StartError::Dismissed(reason.to_owned()).to_string());
        removal::end_service(&node.disk, &node.failure, node.config.returns, reason).await;
    }

    /// Ends the node's service, and leaves its data directory as it is.
    #[doc(hidden)]
    pub fn fail(&self, reason: FailureReason) {
        self.inner.node.failure.report(reason);
    }

    /// Returns the newest cluster version that this node claims to support.
    pub fn supported_version(&self) -> u32 {
        self.inner.node.config.supported_version
    }

    /// Returns the failure of the node, which can be awaited.
    pub fn failure(&self) -> Failure {
        self.inner.node.failure.clone()
    }

    async fn request(&self, shard: ShardId, request: LocalRequest) -> Result<(), RequestError> {
        self.shard(shard)?.send(request).await
    }

    fn shard(&self, shard: ShardId) -> Result<Arc<Shard>, RequestError> {
        self.inner.sharding.shard(shard)
    }

    fn system(&self) -> Arc<Shard> {
        self.inner.node.system.get()
    }

    fn replica(&self, shard: ShardId) -> Option<Arc<Shard>> {
        self.inner.sharding.replica(shard)
    }
}
