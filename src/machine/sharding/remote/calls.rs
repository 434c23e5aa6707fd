//! The queries of a node that have no answer yet. Each is repeated to one replica after the other, and the first answer counts.
//!
//! A query belongs to a request in progress or to the events of a shard, so the limits of those bound their number.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;

use super::{CallBody, ShardAnswer, ShardCall, ShardQuery};
use crate::{
    env::{rare, task::oneshot},
    sharding::PlacedShard,
    types::{NodeId, ShardId},
};

/// The pause before a repetition doubles with each round of all replicas, up to so many times.
const DOUBLINGS_MAX: usize = 3;

/// The way of calls to other nodes. It may lose, repeat and reorder them.
pub trait Courier: Send + Sync {
    /// Sends a call without waiting.
    fn send(&self, to: NodeId, call: &ShardCall);
}

/// The queries in progress. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Calls(Arc<Mutex<CallTable>>);

#[derive(Default)]
struct CallTable {
    courier: Option<Weak<dyn Courier>>,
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

/// A query that was sent. It is given up when this is dropped.
pub(crate) struct SentQuery {
    calls: Calls,
    id: u64,
    answer: oneshot::Receiver<(NodeId, ShardAnswer)>,
}

/// The nodes that can be asked about a shard.
pub(crate) struct Holders {
    /// The other nodes with a replica, ascending.
    nodes: Vec<NodeId>,
    /// The place of the one to ask first, which spreads the askers.
    first: usize,
    /// True if this node's own replica serves.
    is_local: bool,
}

impl Holders {
    /// Returns the nodes that a node asks. A read needs a replica that stays; the leader may be on any.
    pub fn of(shard: &PlacedShard, own: NodeId, query: &ShardQuery) -> Holders {
        let mut nodes = shard.nodes();
        if *query != ShardQuery::Leader && nodes.iter().any(|id| shard.is_served_by(*id)) {
            nodes.retain(|id| shard.is_served_by(*id));
        }
        nodes.remove(&own);
        Holders {
            first: own.0 as usize % nodes.len().max(1),
            nodes: nodes.into_iter().collect(),
            is_local: shard.is_served_by(own),
        }
    }
}

impl Calls {
    /// Begins to send calls. Their ids follow `last`, which must differ between two starts of a node.
    pub fn connect(&self, courier: Weak<dyn Courier>, last: u64) {
        let mut table = self.0.lock();
        (table.courier, table.last) = (Some(courier), last >> 8);
    }

    /// Sends a query.
    pub fn begin(&self, shard: ShardId, query: ShardQuery, holders: &Holders) -> SentQuery {
        let (waiter, answer) = oneshot::channel();
        let mut table = self.0.lock();
        table.last += 1;
        let (id, body) = (table.last, CallBody::Query(query));
        let pending = PendingCall {
            call: Arc::new(ShardCall { shard, id, body }),
            waiter,
            asked: None,
            attempts: 0,
            idle_ticks: 0,
            age_ticks: 0,
        };
        table.pending.insert(id, pending);
        drop(table);
        self.attempt(id, holders);
        let calls = self.clone();
        SentQuery { calls, id, answer }
    }

    /// Sends a query to the next replica; one for the leader goes to all.
    fn attempt(&self, id: u64, holders: &Holders) -> Option<()> {
        let (nodes, mut guard) = (&holders.nodes, self.0.lock());
        let table = &mut *guard;
        let pending = table.pending.get_mut(&id)?;
        if holders.is_local && pending.attempts >= nodes.len() {
            rare::probe("a query was left to a new local replica");
            return table.pending.remove(&id).map(drop);
        }
        let preferred = table.preferred.get(&pending.call.shard).copied();
        let next = match pending.asked.map(successor).or(preferred) {
            Some(least) => nodes.iter().find(|id| **id >= least).or(nodes.first()),
            None => nodes.get(holders.first),
        };
        if pending.attempts > 0 {
            table.silent.insert(pending.call.shard);
        }
        pending.attempts += 1;
        (pending.asked, pending.idle_ticks) = (next.copied(), 0);
        let (call, courier) = (pending.call.clone(), table.courier.as_ref()?.upgrade()?);
        let (asked, is_for_all) = (pending.asked, is_for_leader(&call));
        drop(guard);
        let receivers = nodes.iter().filter(|id| is_for_all || asked == Some(**id));
        receivers.for_each(|to| courier.send(*to, &call));
        Some(())
    }

    /// Repeats the queries that have waited for so many ticks, or longer after several attempts.
    pub fn tick(&self, patience: u32, holders: impl Fn(ShardId, &ShardQuery) -> Holders) {
        let mut due = Vec::new();
        for pending in self.0.lock().pending.values_mut() {
            pending.idle_ticks += 1;
            pending.age_ticks = pending.age_ticks.saturating_add(1);
            let ticks = match is_for_leader(&pending.call) {
                // An election is in progress, and there is one such query per shard.
                true => patience / 4,
                false => patience << (pending.attempts / 3).min(DOUBLINGS_MAX),
            };
            if pending.idle_ticks > ticks {
                due.push(pending.call.clone());
            }
        }
        for call in due {
            if let CallBody::Query(query) = &call.body {
                rare::probe("a query was repeated to another replica");
                self.attempt(call.id, &holders(call.shard, query));
            }
        }
    }

    /// Completes a query, unless it has been answered or given up.
    pub fn answered(&self, from: NodeId, id: u64, answer: ShardAnswer) {
        let mut table = self.0.lock();
        if let Some(pending) = table.pending.remove(&id) {
            if !is_for_leader(&pending.call) {
                table.preferred.insert(pending.call.shard, from);
            }
            table.silent.remove(&pending.call.shard);
            drop(table);
            // The caller may be giving up.
            let _ = pending.waiter.send((from, answer));
        }
    }

    /// Returns the number of ticks for which the events of a shard have been awaited; `None` if they are not.
    pub fn awaits_events(&self, shard: ShardId) -> Option<u32> {
        self.0.lock().pending.values().find_map(|pending| {
            let is_feed = matches!(pending.call.body, CallBody::Query(ShardQuery::Events(_)));
            (is_feed && pending.call.shard == shard).then_some(pending.age_ticks)
        })
    }

    /// Returns true if a read of a shard has no answer, and it or the last query before it had to be repeated.
    pub fn is_overdue(&self, shard: ShardId) -> bool {
        let table = self.0.lock();
        table.pending.values().any(|pending| {
            let is_read = matches!(pending.call.body, CallBody::Query(ShardQuery::Read { .. }));
            is_read
                && pending.call.shard == shard
                && (pending.attempts > 1 || table.silent.contains(&shard))
        })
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

impl SentQuery {
    /// Waits for the answer and its sender. `None` if no other node answers, and this one has got a replica meanwhile.
    pub async fn answer(&mut self) -> Option<(NodeId, ShardAnswer)> {
        (&mut self.answer).await.ok()
    }

    /// Does the same if the call has ended; `None` if it has not.
    pub fn try_answer(&mut self) -> Option<Option<ShardAnswer>> {
        match self.answer.try_recv() {
            Err(oneshot::error::TryRecvError::Empty) => None,
            ended => Some(ended.ok().map(|(_, answer)| answer)),
        }
    }
}

impl Drop for SentQuery {
    fn drop(&mut self) {
        let mut table = self.calls.0.lock();
        // Callers that give up early would all ask the same silent replica.
        if let Some(pending) = table.pending.remove(&self.id)
            && let Some(next) = pending.next_to_ask()
            && !is_for_leader(&pending.call)
        {
            table.preferred.insert(pending.call.shard, next);
        }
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
            first: 0,
            is_local: false,
        }
    }

    /// Gives a query up after so many ticks, and returns the node that the next one asks.
    fn asked_after(ticks: u32) -> Option<NodeId> {
        let calls = Calls::default();
        let begin = || calls.begin(ShardId(1), ShardQuery::Events(0), &holders());
        let first = begin();
        (0..ticks).for_each(|_| calls.tick(PATIENCE, |_, _| holders()));
        drop(first);
        let second = begin();
        let table = calls.0.lock();
        table.pending[&second.id].asked
    }

    #[test]
    fn a_query_that_is_given_up_leaves_a_silent_replica_before_and_after_its_repetition() {
        assert_eq!(asked_after(0), Some(NodeId(1)), "it had no time to answer");
        for ticks in 1..=2 * PATIENCE {
            assert_eq!(asked_after(ticks), Some(NodeId(2)), "after {ticks} ticks");
        }
    }
}
