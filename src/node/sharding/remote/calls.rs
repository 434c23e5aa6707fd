//! The queries of a node that have no answer yet. Each is repeated to one replica after the other, and the first answer counts.
//!
//! A query belongs to a request in progress or to the events of a shard, so the limits of those bound their number.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::Mutex;

use crate::{
    env::{Transport, rare, task::oneshot},
    machine::{
        CallBody, PlacedShard, RemoteReplicas, SentQuery, ShardAnswer, ShardCall, ShardQuery,
    },
    node::{
        findings::Findings,
        loads::MemberLoads,
        replica::{handle::SystemLink, resources::NodeResources},
    },
    rpc::encode_call,
    types::{NodeId, ShardId},
};

/// The pause before a repetition doubles with each round of all replicas, up to so many times.
const DOUBLINGS_MAX: usize = 3;

/// The calls that a node sends.
pub(crate) struct Calls {
    cluster: u64,
    node: NodeId,
    transport: Arc<dyn Transport>,
    /// Reads the placement.
    system: SystemLink,
    findings: Arc<Findings>,
    table: Arc<Mutex<CallTable>>,
}

/// The queries in progress.
#[derive(Default)]
struct CallTable {
    /// The id of the last query.
    last: u64,
    pending: BTreeMap<u64, PendingCall>,
    /// The id from which on the next query of each shard looks for a replica: the last one that has answered, or the
    /// [next one to ask](PendingCall::next_to_ask) of a query that was given up.
    preferred: BTreeMap<ShardId, NodeId>,
    /// The shards for which a query was repeated since the last answer.
    silent: BTreeSet<ShardId>,
}

struct PendingCall {
    call: Arc<ShardCall>,
    waiter: oneshot::Sender<(NodeId, ShardAnswer)>,
    /// The node that was asked last.
    asked: Option<NodeId>,
    attempts: usize,
    /// The ticks since the last attempt, and since the first.
    idle_ticks: u32,
    age_ticks: u32,
}

/// The place of a query in the table, which it leaves when this is dropped.
struct CallRegistration {
    table: Arc<Mutex<CallTable>>,
    id: u64,
}

/// The nodes that can be asked about a shard.
struct Holders {
    /// The other nodes with a replica, ascending.
    nodes: Vec<NodeId>,
    /// Those of them that are not slow, which are asked first.
    fast: Vec<NodeId>,
    /// The place of the one to ask first, which spreads the askers.
    first: usize,
    /// True if this node's own replica serves.
    is_local: bool,
}

impl Holders {
    /// Returns the nodes that a node asks. A read needs a replica that stays; the leader may be on any.
    fn of(shard: &PlacedShard, own: NodeId, call: &ShardCall, loads: &MemberLoads) -> Holders {
        let mut nodes = shard.nodes();
        if !is_for_leader(call) && nodes.iter().any(|id| shard.is_served_by(*id)) {
            nodes.retain(|id| shard.is_served_by(*id));
        }
        nodes.remove(&own);
        Holders {
            first: own.0 as usize % nodes.len().max(1),
            fast: nodes
                .iter()
                .copied()
                .filter(|id| !loads.is_slow(*id))
                .collect(),
            nodes: nodes.into_iter().collect(),
            is_local: shard.is_served_by(own),
        }
    }
}

impl Calls {
    /// Creates the calls of a process, for the readers of its system group. Their ids follow from `seed`, which must differ between two starts of a node.
    pub fn new(node: &NodeResources, transport: Arc<dyn Transport>, seed: u64) -> Arc<Calls> {
        let table = CallTable {
            last: seed >> 8,
            ..CallTable::default()
        };
        let calls = Arc::new(Calls {
            cluster: node.config.cluster,
            node: node.config.node,
            transport,
            system: node.system.clone(),
            findings: node.findings.clone(),
            table: Arc::new(table.into()),
        });
        let remote = Arc::<Calls>::downgrade(&calls);
        node.system.get().reader.connect_shards(calls.node, remote);
        calls
    }

    /// Sends a query or an answer once.
    pub fn send(&self, to: NodeId, call: &ShardCall) {
        let (lane, frame) = encode_call((self.cluster, self.node, to), call);
        self.transport.send(to, lane, frame);
    }

    /// Repeats the queries that have waited for so many ticks, or longer after several attempts.
    pub fn tick(&self, patience: u32) {
        let due = self.table.lock().tick(patience);
        for call in due {
            rare::probe("a query was repeated to another replica");
            self.attempt(&call);
        }
    }

    /// Completes a query about a shard, unless it has been answered or given up.
    pub fn answered(&self, from: NodeId, shard: ShardId, id: u64, answer: ShardAnswer) {
        let is_for_feed = matches!(answer, ShardAnswer::Events(..) | ShardAnswer::UnknownFilter);
        let Some(pending) = self.table.lock().complete(from, shard, id) else {
            return;
        };
        // The caller may be giving up.
        let _ = pending.waiter.send((from, answer));
        if is_for_feed {
            self.system.resolve();
        }
    }

    /// Returns the number of ticks for which the events of a shard have been awaited; `None` if they are not.
    pub fn awaits_events(&self, shard: ShardId) -> Option<u32> {
        self.table.lock().pending.values().find_map(|pending| {
            let is_feed = matches!(&pending.call.body, CallBody::Query(it) if it.is_for_events());
            (is_feed && pending.call.shard == shard).then_some(pending.age_ticks)
        })
    }

    /// Sends a query to the next replica; one for the leader goes to all, and one for a node to that.
    fn attempt(&self, call: &ShardCall) -> Option<()> {
        if let CallBody::Query(ShardQuery::Replica(node)) = call.body {
            self.send(node, call);
            return Some(());
        }
        let holders = self.system.get().reader.with_order(|order| {
            let placed = order.placement().shard(call.shard);
            Holders::of(placed, self.node, call, &self.findings.loads.lock())
        })?;
        let asked = self.table.lock().choose(call.id, &holders)?;
        let receivers = holders.nodes.into_iter();
        let receivers = receivers.filter(|id| is_for_leader(call) || *id == asked);
        receivers.for_each(|to| self.send(to, call));
        Some(())
    }
}

impl RemoteReplicas for Calls {
    fn ask(&self, shard: ShardId, query: ShardQuery) -> SentQuery {
        let (waiter, answer) = oneshot::channel();
        let call = self.table.lock().register(shard, query, waiter);
        self.attempt(&call);
        let table = self.table.clone();
        let id = call.id;
        SentQuery::new(answer, CallRegistration { table, id })
    }

    fn unique_id(&self) -> u64 {
        let mut table = self.table.lock();
        table.last += 1;
        table.last
    }

    /// That is so if it or the last query before it had to be repeated.
    fn is_overdue(&self, shard: ShardId) -> bool {
        let table = self.table.lock();
        table.pending.values().any(|pending| {
            let is_read = matches!(pending.call.body, CallBody::Query(ShardQuery::Read { .. }));
            is_read
                && pending.call.shard == shard
                && (pending.attempts > 1 || table.silent.contains(&shard))
        })
    }
}

impl CallTable {
    fn register(
        &mut self,
        shard: ShardId,
        query: ShardQuery,
        waiter: oneshot::Sender<(NodeId, ShardAnswer)>,
    ) -> Arc<ShardCall> {
        self.last += 1;
        let id = self.last;
        let body = CallBody::Query(query);
        let call = Arc::new(ShardCall { shard, id, body });
        let pending = PendingCall {
            call: call.clone(),
            waiter,
            asked: None,
            attempts: 0,
            idle_ticks: 0,
            age_ticks: 0,
        };
        self.pending.insert(id, pending);
        call
    }

    /// Counts an attempt of a query, and returns the node to ask; `None` if there is none, or the query has ended.
    fn choose(&mut self, id: u64, holders: &Holders) -> Option<NodeId> {
        let pending = self.pending.get_mut(&id)?;
        if holders.is_local && pending.attempts >= holders.nodes.len() {
            rare::probe("a query was left to a new local replica");
            self.pending.remove(&id);
            return None;
        }
        let nodes = if pending.attempts < holders.fast.len() {
            &holders.fast
        } else {
            &holders.nodes
        };
        let preferred = self.preferred.get(&pending.call.shard).copied();
        let next = match pending.asked.map(successor).or(preferred) {
            Some(least) => nodes.iter().find(|id| **id >= least).or(nodes.first()),
            None => nodes.get(holders.first).or(nodes.first()),
        };
        if pending.attempts > 0 {
            self.silent.insert(pending.call.shard);
        }
        pending.attempts += 1;
        (pending.asked, pending.idle_ticks) = (next.copied(), 0);
        pending.asked
    }

    /// Counts a tick, and returns the queries that are due to be repeated.
    fn tick(&mut self, patience: u32) -> Vec<Arc<ShardCall>> {
        let mut due = Vec::new();
        let doublings_max = rare::bound("doublings of a repetition", DOUBLINGS_MAX, 1);
        for pending in self.pending.values_mut() {
            pending.idle_ticks += 1;
            pending.age_ticks = pending.age_ticks.saturating_add(1);
            let ticks = match is_for_leader(&pending.call) {
                // An election is in progress, and there is one such query per shard.
                true => patience / 4,
                false => patience << (pending.attempts / 3).min(doublings_max),
            };
            if pending.idle_ticks > ticks {
                due.push(pending.call.clone());
            }
        }
        due
    }

    /// Removes a query that a node has answered. The answer to one that was given up still ends the silence of its shard.
    fn complete(&mut self, from: NodeId, shard: ShardId, id: u64) -> Option<PendingCall> {
        self.silent.remove(&shard);
        let pending = self.pending.remove(&id)?;
        if !is_for_leader(&pending.call) {
            self.preferred.insert(pending.call.shard, from);
        }
        Some(pending)
    }

    fn give_up(&mut self, id: u64) {
        // Callers that give up early would all ask the same silent replica.
        if let Some(pending) = self.pending.remove(&id)
            && let Some(next) = pending.next_to_ask()
            && !is_for_leader(&pending.call)
        {
            self.preferred.insert(pending.call.shard, next);
        }
    }
}

impl PendingCall {
    /// Returns the id from which on another query should look for a replica if this one is given up; `None` if no replica has been
    /// silent for a tick.
    fn next_to_ask(&self) -> Option<NodeId> {
        let asked = self.asked?;
        if self.attempts > 1 {
            // The earlier ones were silent. This one has had only the rest of the caller's time.
            return Some(asked);
        }
        (self.idle_ticks > 0).then(|| successor(asked))
    }
}

fn successor(node: NodeId) -> NodeId {
    NodeId(node.0.saturating_add(1))
}

fn is_for_leader(call: &ShardCall) -> bool {
    call.body == CallBody::Query(ShardQuery::Leader)
}

impl Drop for CallRegistration {
    fn drop(&mut self) {
        self.table.lock().give_up(self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ticks for which a query waits before it is repeated.
    const PATIENCE: u32 = 3;

    fn holders() -> Holders {
        Holders {
            nodes: vec![NodeId(1), NodeId(2)],
            fast: Vec::new(),
            first: 0,
            is_local: false,
        }
    }

    /// Gives a query up after so many ticks, and returns the node that the next one asks.
    fn asked_after(ticks: u32) -> Option<NodeId> {
        let mut table = CallTable::default();
        let shard = ShardId(1);
        let query = ShardQuery::Events(0);
        let first = table.register(shard, query.clone(), oneshot::channel().0);
        table.choose(first.id, &holders());
        for _ in 0..ticks {
            for call in table.tick(PATIENCE) {
                table.choose(call.id, &holders());
            }
        }
        table.give_up(first.id);
        let second = table.register(shard, query, oneshot::channel().0);
        table.choose(second.id, &holders())
    }

    #[test]
    fn a_late_answer_ends_the_silence_of_a_shard() {
        let mut table = CallTable::default();
        let call = table.register(ShardId(1), ShardQuery::Events(0), oneshot::channel().0);
        table.choose(call.id, &holders());
        table.choose(call.id, &holders());
        table.give_up(call.id);
        assert!(table.silent.contains(&call.shard));
        assert!(table.complete(NodeId(2), call.shard, call.id).is_none());
        assert!(table.silent.is_empty());
    }

    #[test]
    fn a_query_that_is_given_up_leaves_a_silent_replica_before_and_after_its_repetition() {
        assert_eq!(asked_after(0), Some(NodeId(1)), "it had no time to answer");
        for ticks in 1..=2 * PATIENCE {
            assert_eq!(asked_after(ticks), Some(NodeId(2)), "after {ticks} ticks");
        }
    }
}
