//! Writes to shards of which this node has no replica.
//!
//! They are forwarded like those of a follower (`replica/forwards`): to the leader of a term, which proposes each in that term or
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
    node::{Node, RequestError},
    rpc::{self, Envelope, Forward, ForwardReply, LeaderRequest, LeaderResult, PeerBody},
    types::{LogPosition, NodeId, ShardId},
};

/// The most writes without a reply.
const WRITES_MAX: usize = 16_384;

/// The number of election timeouts after which a write is repeated. It doubles each time.
const REPEAT_TIMEOUTS: u32 = 3;

/// The writes of a node to other nodes' shards.
pub(crate) struct RemoteWrites {
    /// Distinguishes them from those of the node's replicas, and of its earlier processes.
    origin: u64,
    table: Mutex<WriteTable>,
}

#[derive(Default)]
struct WriteTable {
    /// The number of the last write.
    last: u64,
    waiting: BTreeMap<u64, oneshot::Sender<LeaderResult>>,
    routes: BTreeMap<ShardId, Route>,
    /// The right to ask for the leader of a shard.
    lookups: BTreeMap<ShardId, Arc<Semaphore>>,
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

/// The place of a write in the table, which it leaves when this is dropped.
struct Registration<'a>(&'a RemoteWrites, u64);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.table.lock().waiting.remove(&self.1);
    }
}

impl RemoteWrites {
    /// Creates the state of a process with a random number.
    pub fn new(origin: u64) -> Self {
        let table = Mutex::default();
        RemoteWrites { origin, table }
    }

    /// Returns true if a reply belongs here.
    pub fn owns(&self, reply: &ForwardReply) -> bool {
        reply.origin == self.origin
    }

    /// Completes a write, unless that has been done.
    pub fn replied(&self, reply: ForwardReply) {
        let waiter = self.table.lock().waiting.remove(&reply.number);
        if let Some(waiter) = waiter {
            // The caller may be giving up.
            let _ = waiter.send(reply.result);
        }
    }

    fn register(&self) -> Option<(Registration<'_>, oneshot::Receiver<LeaderResult>)> {
        let (mut table, (waiter, result)) = (self.table.lock(), oneshot::channel());
        if table.waiting.len() >= rare::bound("writes to other nodes' shards", WRITES_MAX, 2) {
            return None;
        }
        table.last += 1;
        let number = table.last;
        table.waiting.insert(number, waiter);
        Some((Registration(self, number), result))
    }
}

impl Node {
    /// Has the leader of a shard on other nodes commit a command. Waits for a leader until `expires_us`.
    pub(crate) async fn write_remote(
        &self,
        shard: ShardId,
        command: Bytes,
        expires_us: u64,
    ) -> Result<LeaderResult, RequestError> {
        self.check_serving()?;
        let patience = expires_us.saturating_sub(self.inner.clock.now_us());
        let patience = Duration::from_micros(patience.min(u32::MAX.into()));
        let route = match self.trusted_route(shard) {
            Some(route) => Ok(Some(route)),
            None => timeout(patience, self.route(shard)).await,
        };
        let Ok(Some(route)) = route else {
            return Ok(LeaderResult::NotDone("there is no leader".into()));
        };
        let writes = &self.inner.remote_writes;
        let Some((registration, reply)) = writes.register() else {
            return Ok(LeaderResult::NotDone("too many requests".into()));
        };
        let tag = tag_of_command(&command);
        let forward = Forward {
            number: registration.1,
            origin: writes.origin,
            term: route.committed.term,
            request: LeaderRequest::Write(command),
        };
        let replied = async {
            // The log will tell more than a leader that does not know.
            match reply.await {
                Ok(LeaderResult::Unknown(why)) => {
                    sleep(self.election_timeout() * REPEAT_TIMEOUTS).await;
                    LeaderResult::Unknown(why)
                }
                result => result.expect("the table has the sender until the reply"),
            }
        };
        let result = select! {
            biased;
            result = replied => result,
            error = self.repeat(shard, route.leader, forward) => return Err(error),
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

    /// Sends a write again and again, until the node stops.
    async fn repeat(&self, shard: ShardId, to: NodeId, forward: Forward) -> RequestError {
        let body = PeerBody::Forward(forward);
        let (lane, config) = (body.lane(), &self.inner.config);
        let frame = rpc::encode(&Envelope {
            cluster: config.cluster,
            shard,
            from: config.node,
            to,
            body,
        });
        let mut interval = self.election_timeout() * REPEAT_TIMEOUTS;
        while let Ok(node) = self.resources() {
            node.relay.send(to, lane, frame.clone());
            drop(node);
            sleep(interval).await;
            interval = interval.saturating_mul(2);
        }
        RequestError::Unknown("this node is stopping".into())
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
            let (system, query) = (&self.inner.system, ShardQuery::Trace { after, term, tag });
            if let Some((_, ShardAnswer::IsLost(true))) =
                system.reader.ask_shard(shard, query).await
            {
                rare::probe("a write to another node's shard was found to be lost");
                let why = "the leader was succeeded before it committed the request";
                return LeaderResult::NotDone(why.into());
            }
        }
        // A former leader that is alive still answers.
        sleep(self.election_timeout() * REPEAT_TIMEOUTS).await;
        LeaderResult::Unknown("the leader was succeeded while it had the request".into())
    }

    /// Waits until the leader of a shard is known. `None` if this node has got a replica meanwhile.
    async fn route(&self, shard: ShardId) -> Option<Route> {
        let lookup = {
            let mut table = self.inner.remote_writes.table.lock();
            let new = || Arc::new(Semaphore::new(1));
            table.lookups.entry(shard).or_insert_with(new).clone()
        };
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
        let system = &self.inner.system.reader;
        match system.ask_shard(shard, ShardQuery::Leader).await? {
            (node, ShardAnswer::Leader(leader)) => Some((node, leader)),
            _ => None,
        }
    }

    /// Returns the leader of a data shard that this node does not serve, if it answers within an election timeout.
    #[doc(hidden)]
    pub async fn remote_leader(&self, shard: ShardId) -> Option<(NodeId, ShardLeader)> {
        (self.inner.system.reader.is_remote(shard)).then_some(())?;
        let asked = timeout(self.election_timeout(), self.ask_for_leader(shard));
        asked.await.ok()?
    }

    fn trusted_route(&self, shard: ShardId) -> Option<Route> {
        let table = self.inner.remote_writes.table.lock();
        let route = table.routes.get(&shard).copied();
        route.filter(|route| route.until_us > self.inner.clock.now_us())
    }

    fn trust(&self, shard: ShardId, leader: NodeId, committed: LogPosition) -> Route {
        let until_us = self.inner.clock.now_us() + self.election_timeout().as_micros() as u64;
        let route = Route {
            leader,
            committed,
            until_us,
        };
        let mut table = self.inner.remote_writes.table.lock();
        let known = table.routes.entry(shard).or_insert(route);
        if known.committed.term <= committed.term {
            *known = route;
        }
        route
    }

    fn distrust(&self, shard: ShardId, route: Route) {
        let mut table = self.inner.remote_writes.table.lock();
        let known = table.routes.get_mut(&shard);
        if let Some(known) = known.filter(|it| it.committed.term == route.committed.term) {
            known.until_us = 0;
        }
    }
}
