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
        task::{Receiver, Semaphore, Sender, Tasks, channel, select, timeout},
    },
    machine::{
        CallBody, CommandTag, QueryResources, ReplicaState, ShardAnswer, ShardCall, ShardQuery,
        since, tag_of_command,
    },
    node::{replica::handle::Shard, sharding::Sharding},
    raft::{Entry, Payload},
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
pub(crate) type QueryQueue = Sender<ReceivedQuery>;

impl Sharding {
    /// Takes the query of another node, or the answer to one of this node.
    pub(crate) fn take_call(&self, from: NodeId, ShardCall { shard, id, body }: ShardCall) {
        match body {
            CallBody::Query(query) => {
                if let Some(queue) = self.queries.get() {
                    let _ = queue.try_send((from, shard, id, query));
                }
            }
            CallBody::Answer(answer) => {
                if let Some(calls) = self.calls.upgrade() {
                    calls.answered(from, shard, id, answer);
                }
            }
        }
    }

    /// Opens the queue of queries, and returns the task that answers them. To be called once.
    pub(in crate::sharding) fn answer_queries(self: Arc<Self>) -> impl Future<Output = ()> {
        let (queue, queries) = channel(rare::bound("queued queries", SHARD_QUERIES_MAX, 4));
        let _ = self.queries.set(queue);
        self.answer_all(queries)
    }

    async fn answer_all(self: Arc<Self>, mut queries: Receiver<ReceivedQuery>) {
        let clock = &self.node.clock;
        let (resources, mut tasks) = (Arc::<QueryResources>::default(), Tasks::default());
        let (all, mut of_shard) = (
            Arc::new(Semaphore::new(rare::bound("queries", QUERIES_MAX, 8))),
            BTreeMap::new(),
        );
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
            let [Ok(own), Ok(any)] = [own, &all].map(|room| room.clone().try_acquire_owned())
            else {
                continue;
            };
            // A query is repeated while a long scan for it lasts.
            if !in_progress.lock().insert((from, id)) {
                continue;
            }
            let in_progress = in_progress.clone();
            let sharding = self.clone();
            let resources = resources.clone();
            tasks.spawn(async move {
                if let Some(answer) = sharding.answer(&resources, shard, query).await
                    && let Some(calls) = sharding.calls.upgrade()
                {
                    let body = CallBody::Answer(answer);
                    calls.send(from, &ShardCall { shard, id, body });
                }
                in_progress.lock().remove(&(from, id));
                drop((own, any));
            });
        }
    }

    async fn answer(
        &self,
        resources: &QueryResources,
        shard: ShardId,
        query: ShardQuery,
    ) -> Option<ShardAnswer> {
        self.node.failure.check().ok()?;
        let replica = self.replica(shard)?;
        let patience = self.election_timeout() * WAIT_TIMEOUTS;
        match query {
            ShardQuery::Leader => return replica.as_leader().map(ShardAnswer::Leader),
            ShardQuery::Replica(_) => return self.replica_state(shard).map(ShardAnswer::Replica),
            ShardQuery::Trace { after, term, tag } => {
                let is_lost = is_lost(&replica, after, term, tag).await;
                return is_lost.map(ShardAnswer::IsLost);
            }
            ShardQuery::Read { is_stale: true, .. } => {}
            _ if self.node.findings.doubts(shard) => return None,
            _ => {}
        }
        let answered = resources.answer((shard, &replica.reader), query, patience);
        match answered.await {
            Ok(answer) => answer,
            Err(error) if error.is_damaged_file() => {
                self.node.findings.report_damage(shard, &error);
                None
            }
            Err(_) => None,
        }
    }

    /// Returns the state of a member's replica of a data shard; `None` if it has no intact one, or does not answer soon.
    pub async fn replica_on(&self, member: NodeId, shard: ShardId) -> Option<ReplicaState> {
        if member == self.id() {
            return self.replica_state(shard);
        }
        let system = self.system();
        let asked = system.reader.ask_shard(shard, ShardQuery::Replica(member));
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
        let is_intact = raft.applied > 0 && !is_damaged && !self.node.findings.disputed.has(shard);
        let membership = replica.pending_roster.borrow().membership.clone();
        let is_told = self.system().reader.cluster_version() >= since::LOGGED_MEMBERS;
        is_intact.then(|| ReplicaState {
            last: raft.last,
            revision: replica.reader.revision(),
            has_leader: raft.leader.is_some(),
            may_vote: membership.is_voter(self.id()) && !raft.recovering,
            membership: is_told.then_some(membership),
        })
    }
}

/// Returns true if the applied log goes from a position to a later term than that of a write, without the write. `None` if it
/// has not come so far.
async fn is_lost(
    replica: &Shard,
    mut after: LogPosition,
    term: Term,
    tag: CommandTag,
) -> Option<bool> {
    let is_it = |entry: &Entry| match &entry.payload {
        Payload::Command { data, .. } => tag_of_command(data) == Some(tag),
        _ => false,
    };
    (replica.board.read().applied > after.index).then_some(())?;
    for _ in 0..rare::bound("the steps of a search for a write", TRACE_STEPS_MAX, 1) {
        let applied = replica.applied_after(after, TRACE_BYTES).await.ok()?;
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
