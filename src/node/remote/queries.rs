//! The answers of a node to the queries of others. A query that finds no room or no replica is dropped: its sender asks elsewhere.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;

use crate::{
    env::{
        rare,
        task::{Semaphore, Sender, Tasks, channel, select, timeout},
    },
    machine::{
        CallBody, CommandTag, QueryResources, ReplicaState, ShardAnswer, ShardCall, ShardLeader,
        ShardQuery, tag_of_command,
    },
    node::{Node, resources::NodeLink, shard::Shard},
    raft::{Entry, Payload, RoleName},
    types::{LogPosition, NodeId, ShardId, Term},
};

/// The most queries in progress, and the most of them for one shard, which may be stuck.
const QUERIES_MAX: usize = 4_096;
const SHARD_QUERIES_MAX: usize = 1_024;

/// The number of election timeouts for which a query waits for its revision.
const WAIT_TIMEOUTS: u32 = 4;

/// The time after which an engine that was pinned for a backup is released, at least.
const PIN_TIME: Duration = Duration::from_secs(60);

/// The size of the entries that are searched for a write at a time, in bytes, and the most such steps.
const TRACE_BYTES: usize = 1 << 20;
const TRACE_STEPS_MAX: usize = 256;

/// A query with its sender, its shard and its id.
type ReceivedQuery = (NodeId, ShardId, u64, ShardQuery);

/// The queries that have arrived.
pub(crate) struct QueryQueue(Sender<ReceivedQuery>);

impl QueryQueue {
    /// Adds a query, if there is room.
    pub fn put(&self, query: ReceivedQuery) {
        let _ = self.0.try_send(query);
    }
}

/// Answers queries until the node stops. To be started once, when the cluster begins to split.
pub(crate) async fn answer_queries(link: NodeLink) {
    let (queue, mut queries) = channel(rare::bound("queued queries", SHARD_QUERIES_MAX, 4));
    let Some((calls, clock)) = link.upgrade().and_then(|node| {
        node.inner.queries.set(QueryQueue(queue)).ok()?;
        Some((
            node.resources().ok()?.calls.clone(),
            node.inner.clock.clone(),
        ))
    }) else {
        return;
    };
    let (resources, mut tasks) = (Arc::<QueryResources>::default(), Tasks::default());
    let (all, mut of_shard) = (Arc::new(Semaphore::new(QUERIES_MAX)), BTreeMap::new());
    let in_progress = Arc::<Mutex<BTreeSet<(NodeId, u64)>>>::default();
    let mut sweep = clock.timer(PIN_TIME);
    loop {
        let (from, shard, id, query) = select! {
            biased;
            () = &mut sweep => {
                resources.sweep();
                sweep = clock.timer(PIN_TIME);
                continue;
            }
            Some(query) = queries.recv() => query,
        };
        let room = || Semaphore::new(rare::bound("queries of a shard", SHARD_QUERIES_MAX, 4));
        let own: &Arc<_> = of_shard.entry(shard).or_insert_with(|| Arc::new(room()));
        let [Ok(own), Ok(any)] = [own, &all].map(|room| room.clone().try_acquire_owned()) else {
            continue;
        };
        // A query is repeated while a long scan for it lasts.
        if !in_progress.lock().insert((from, id)) {
            continue;
        }
        let in_progress = in_progress.clone();
        let link = link.clone();
        let calls = calls.clone();
        let resources = resources.clone();
        tasks.spawn(async move {
            if let Some(answer) = answer(&link, &resources, shard, query).await {
                let body = CallBody::Answer(answer);
                calls.send(from, &ShardCall { shard, id, body });
            }
            in_progress.lock().remove(&(from, id));
            drop((own, any));
        });
    }
}

async fn answer(
    link: &NodeLink,
    resources: &QueryResources,
    shard: ShardId,
    query: ShardQuery,
) -> Option<ShardAnswer> {
    let node = link.upgrade().filter(|node| node.check_serving().is_ok())?;
    let (replica, limits) = (node.replica(shard)?.into_owned(), &node.inner.config.limits);
    let patience = limits.election_timeout() * WAIT_TIMEOUTS;
    match query {
        ShardQuery::Leader => return replica.as_leader().map(ShardAnswer::Leader),
        ShardQuery::Replica(_) => return node.replica_state(shard).map(ShardAnswer::Replica),
        ShardQuery::Trace { after, term, tag } => {
            let is_lost = node.is_lost(shard, after, term, tag).await;
            return is_lost.map(ShardAnswer::IsLost);
        }
        ShardQuery::Read { is_stale: true, .. } => drop(node),
        _ if node.inner.findings.doubts(shard) => return None,
        _ => drop(node),
    }
    let answered = resources.answer((shard, &replica.reader), query, patience);
    match answered.await {
        Ok(answer) => answer,
        Err(error) if error.is_damaged_file() => {
            link.upgrade()?.report_damage(shard, &error).await;
            None
        }
        Err(_) => None,
    }
}

impl Shard {
    /// Returns the state of the replica if it leads.
    pub(crate) fn as_leader(&self) -> Option<ShardLeader> {
        let raft = self.board.read();
        (raft.role == RoleName::Leader).then(|| ShardLeader {
            term: raft.term,
            applied: raft.applied,
            revision: self.reader.revision(),
            bytes: self.reader.stats().bytes(),
        })
    }
}

impl Node {
    /// Returns the state of a member's replica of a data shard; `None` if it has no intact one, or does not answer soon.
    #[doc(hidden)]
    pub async fn replica_on(&self, member: NodeId, shard: ShardId) -> Option<ReplicaState> {
        if member == self.id() {
            return self.replica_state(shard);
        }
        let asked = (self.inner.system.reader).ask_shard(shard, ShardQuery::Replica(member));
        match timeout(self.election_timeout() * WAIT_TIMEOUTS, asked)
            .await
            .ok()??
        {
            (_, ShardAnswer::Replica(state)) => Some(state),
            _ => None,
        }
    }

    fn replica_state(&self, shard: ShardId) -> Option<ReplicaState> {
        let replica = self.replica(shard)?;
        let raft = replica.board.read();
        let is_damaged = raft.lacks_state || replica.damage.borrow().is_some();
        let is_intact = raft.applied > 0 && !is_damaged && !self.inner.findings.disputed.has(shard);
        is_intact.then(|| ReplicaState {
            last: raft.last,
            revision: replica.reader.revision(),
            has_leader: raft.leader.is_some(),
            may_vote: !raft.recovering,
        })
    }

    /// Returns true if the applied log goes from a position to a later term than that of a write, without the write. `None` if it
    /// has not come so far.
    async fn is_lost(
        &self,
        shard: ShardId,
        mut after: LogPosition,
        term: Term,
        tag: CommandTag,
    ) -> Option<bool> {
        let is_it = |entry: &Entry| match &entry.payload {
            Payload::Command { data, .. } => tag_of_command(data) == Some(tag),
            _ => false,
        };
        self.standing(shard).filter(|it| it.applied > after.index)?;
        for _ in 0..TRACE_STEPS_MAX {
            let applied = self.applied_after(shard, after, TRACE_BYTES).await.ok()?;
            let Some(applied) = applied.filter(|it| !it.entries.iter().any(is_it)) else {
                break;
            };
            after = applied.entries.last()?.at;
            if after.term > term {
                return Some(true);
            }
        }
        Some(false)
    }
}
