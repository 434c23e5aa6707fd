//! Writes to shards of which this node has no replica.
//!
//! They are forwarded like those of a follower (`node/forwarder`): to the leader of a term, which proposes each in that term or
//! not at all, and at most once. This node has no log that tells it the leader or the fate of a write, so it asks the replicas. A
//! leader is trusted only shortly after its last sign of life.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    env::{
        Transport, rare,
        task::{Semaphore, oneshot, select, sleep, timeout},
    },
    machine::{CommandTag, ShardAnswer, ShardLeader, ShardQuery, tag_of_command},
    node::{
        RequestError,
        error::{interrupted, stopping},
        forwarder::Forwarder,
        sharding::Sharding,
    },
    rpc::{self, Envelope, Forward, ForwardReply, LeaderRequest, LeaderResult, PeerBody},
    types::{Index, LogPosition, NodeId, ShardId},
};

/// The number of election timeouts for which a former leader may still answer.
const ANSWER_TIMEOUTS: u32 = 3;

/// The writes of a node to other nodes' shards.
pub(crate) struct RemoteWrites {
    cluster: u64,
    node: NodeId,
    transport: Arc<dyn Transport>,
    /// The random number from which those of the forwarders follow.
    seed: u64,
    shards: Mutex<BTreeMap<ShardId, RemoteLeader>>,
}

/// The way to the leader of one shard.
struct RemoteLeader {
    forwarder: Forwarder,
    /// The latest one that is known.
    route: Option<Route>,
    /// The right to ask for it.
    lookup: Arc<Semaphore>,
}

/// The leader of a shard.
#[derive(Clone, Copy)]
struct Route {
    leader: NodeId,
    /// Its term, and an index that is committed. The entry there may be of an earlier term.
    committed: LogPosition,
    /// The time until which it is trusted, in microseconds.
    until_us: u64,
}

impl RemoteLeader {
    fn trusted_route(&self, now_us: u64) -> Option<Route> {
        self.route.filter(|route| route.until_us > now_us)
    }
}

impl RemoteWrites {
    /// Creates the state of a process. `seed` must differ between two starts of a node.
    pub fn new(cluster: u64, node: NodeId, transport: Arc<dyn Transport>, seed: u64) -> Self {
        let shards = Mutex::default();
        RemoteWrites {
            cluster,
            node,
            transport,
            seed,
            shards,
        }
    }

    /// Repeats the writes that have no answer.
    pub fn tick(&self, now_us: u64) {
        let mut due = Vec::new();
        for (
            shard,
            RemoteLeader {
                forwarder, route, ..
            },
        ) in &mut *self.shards.lock()
        {
            forwarder.sweep(now_us);
            let term = route.map_or(0, |it| it.committed.term);
            due.extend(
                forwarder
                    .repeat(term, now_us)
                    .into_iter()
                    .map(|it| (*shard, it)),
            );
        }
        for (shard, (leader, forward)) in due {
            self.send(shard, leader, forward);
        }
    }

    /// Sends a command to a leader, and returns the receiver of its result; `None` if too many are on their way to all shards.
    fn forward(
        &self,
        shard: ShardId,
        route: Route,
        command: Bytes,
        now_us: u64,
    ) -> Option<oneshot::Receiver<LeaderResult>> {
        let (request, (waiter, result)) = (LeaderRequest::Write(command), oneshot::channel());
        let shards = self.shards.lock();
        let waiting = shards.values().map(|it| it.forwarder.waiting()).sum();
        drop(shards);
        let forward = self.with_shard(shard, |RemoteLeader { forwarder, .. }| {
            let has_room = Forwarder::has_room_beside(waiting, &request);
            has_room.then(|| {
                forwarder.register(route.leader, route.committed.term, request, waiter, now_us)
            })
        })?;
        self.send(shard, route.leader, forward);
        Some(result)
    }

    fn send(&self, shard: ShardId, to: NodeId, forward: Forward) {
        let body = PeerBody::Forward(forward);
        let lane = body.lane();
        let cluster = self.cluster;
        let from = self.node;
        let frame = rpc::encode(&Envelope {
            cluster,
            shard,
            from,
            to,
            body,
        });
        self.transport.send(to, lane, frame);
    }

    fn with_shard<T>(&self, shard: ShardId, change: impl FnOnce(&mut RemoteLeader) -> T) -> T {
        let new = || RemoteLeader {
            forwarder: Forwarder::new(self.seed ^ u64::from(shard.0)),
            route: None,
            lookup: Arc::new(Semaphore::new(1)),
        };
        change(self.shards.lock().entry(shard).or_insert_with(new))
    }
}

impl Sharding {
    /// Completes a write. Returns the reply if it is not to one of these.
    pub(crate) fn take_reply(&self, shard: ShardId, reply: ForwardReply) -> Option<ForwardReply> {
        let (writes, now_us) = (self.remote_writes.upgrade()?, self.node.clock.now_us());
        let mut shards = writes.shards.lock();
        let Some(remote) = shards
            .get_mut(&shard)
            .filter(|it| it.forwarder.owns(&reply))
        else {
            return Some(reply);
        };
        let leader = remote.trusted_route(now_us).map(|it| it.leader);
        // This node applies nothing of the shard, so a result need not wait.
        remote.forwarder.replied(reply, leader, Index::MAX, now_us);
        None
    }

    /// Returns the number of ticks for which the events of a shard on other nodes have been awaited; `None` if they are not.
    pub(crate) fn awaits_events(&self, shard: ShardId) -> Option<u32> {
        self.calls.upgrade()?.awaits_events(shard)
    }

    /// Has the leader of a shard on other nodes commit a command. Waits for a leader until `expires_us`, and at least for a tick:
    /// a leader that exists has to be asked for too.
    pub(crate) async fn write_remote(
        &self,
        shard: ShardId,
        command: Bytes,
        expires_us: u64,
    ) -> Result<LeaderResult, RequestError> {
        self.node.failure.check()?;
        let clock = &self.node.clock;
        let patience = expires_us.saturating_sub(clock.now_us());
        let tick = Duration::from_millis(self.node.config.limits.tick_ms);
        let patience = Duration::from_micros(patience.min(u32::MAX.into())).max(tick);
        let route = match self.trusted_route(shard) {
            Some(route) => Ok(Some(route)),
            None => timeout(patience, self.route(shard)).await,
        };
        let Ok(Some(route)) = route else {
            return Ok(LeaderResult::NotDone("there is no leader".into()));
        };
        let tag = tag_of_command(&command);
        let writes = self.remote_writes.upgrade().ok_or_else(stopping)?;
        let Some(reply) = writes.forward(shard, route, command, clock.now_us()) else {
            return Ok(LeaderResult::NotDone("too many requests".into()));
        };
        drop(writes);
        let result = select! {
            biased;
            result = reply => result.map_err(|_| interrupted())?,
            result = self.outlive(shard, route, tag) => result,
        };
        match &result {
            LeaderResult::Applied { at, .. } if at.term == route.committed.term => {
                self.trust(shard, route.leader, *at);
            }
            _ => self.distrust(shard, route),
        }
        Ok(result)
    }

    /// Waits until a later leader has been elected, and returns what its log says of a write that has had no reply.
    async fn outlive(&self, shard: ShardId, sent: Route, tag: Option<CommandTag>) -> LeaderResult {
        let (after, term) = (sent.committed, sent.committed.term);
        loop {
            sleep(self.election_timeout()).await;
            let route = self.route(shard).await;
            if route.is_none_or(|route| route.committed.term > term) {
                break;
            }
        }
        if let Some(tag) = tag {
            let (system, query) = (self.system(), ShardQuery::Trace { after, term, tag });
            if let Some((_, ShardAnswer::IsLost(true))) =
                system.reader.ask_shard(shard, query).await
            {
                rare::probe("a write to another node's shard was found to be lost");
                let why = "the leader was succeeded before it committed the request";
                return LeaderResult::NotDone(why.into());
            }
        }
        // A former leader that is alive still answers.
        sleep(self.election_timeout() * ANSWER_TIMEOUTS).await;
        LeaderResult::Unknown("the leader was succeeded while it had the request".into())
    }

    /// Waits until the leader of a shard is known. `None` if this node has got a replica meanwhile.
    async fn route(&self, shard: ShardId) -> Option<Route> {
        let lookup = self.with_remote(shard, |it| it.lookup.clone())?;
        let _turn = lookup.acquire().await;
        if let Some(route) = self.trusted_route(shard) {
            return Some(route);
        }
        let (leader, state) = self.ask_for_leader(shard).await?;
        let (term, index) = (state.term, state.applied);
        Some(self.trust(shard, leader, LogPosition { term, index }))
    }

    /// Asks the other nodes for the leader of a shard that exists, until it answers. `None` if this node has got a replica.
    async fn ask_for_leader(&self, shard: ShardId) -> Option<(NodeId, ShardLeader)> {
        let system = &self.system().reader;
        match system.ask_shard(shard, ShardQuery::Leader).await? {
            (node, ShardAnswer::Leader(leader)) => Some((node, leader)),
            _ => None,
        }
    }

    /// Returns the leader of a data shard that this node does not serve, if it answers within an election timeout.
    pub async fn remote_leader(&self, shard: ShardId) -> Option<(NodeId, ShardLeader)> {
        (self.system().reader.is_remote(shard)).then_some(())?;
        let asked = timeout(self.election_timeout(), self.ask_for_leader(shard));
        asked.await.ok()?
    }

    /// Returns true if the leader of a data shard is known, or answers in time from another node. All callers share one query.
    pub async fn finds_leader(&self, shard: ShardId, patience: Duration) -> bool {
        if !self.system().reader.is_remote(shard) {
            return self
                .replica(shard)
                .is_some_and(|it| it.board.read().leader.is_some());
        }
        timeout(patience, self.route(shard)).await.is_ok()
    }

    /// Uses the way to the leader of a shard; `None` once the node has stopped.
    fn with_remote<T>(
        &self,
        shard: ShardId,
        change: impl FnOnce(&mut RemoteLeader) -> T,
    ) -> Option<T> {
        Some(self.remote_writes.upgrade()?.with_shard(shard, change))
    }

    fn trusted_route(&self, shard: ShardId) -> Option<Route> {
        self.with_remote(shard, |it| it.trusted_route(self.node.clock.now_us()))?
    }

    fn trust(&self, shard: ShardId, leader: NodeId, committed: LogPosition) -> Route {
        let until_us = self.node.clock.now_us() + self.election_timeout().as_micros() as u64;
        let route = Route {
            leader,
            committed,
            until_us,
        };
        self.with_remote(shard, |remote| {
            if (remote.route).is_none_or(|known| known.committed.term <= committed.term) {
                remote.route = Some(route);
            }
        });
        route
    }

    fn distrust(&self, shard: ShardId, route: Route) {
        self.with_remote(shard, |remote| {
            let known = remote.route.as_mut();
            if let Some(known) = known.filter(|it| it.committed.term == route.committed.term) {
                known.until_us = 0;
            }
        });
    }
}
