//! READ, confirmed reads (thesis §6.4): a leader answers the read of a follower only if a quorum has followed it after the request
//! had arrived. That is shown by the request itself, by the reply to a later heartbeat, or by a promise that has not expired. A leader
//! that has asked a successor to campaign counts no promise.
//!
//! A read without that is stale only if another leader has just committed a write. This oracle detects the missing confirmation itself.

use std::collections::BTreeMap;

use sisyphus::{
    node::Event,
    raft::{Body, Message},
    types::{NodeId, ShardId, Term},
};
use sisyphus_sim_core::{
    oracle::{OracleResult, Violation},
    plan::Plan,
};

use super::{observed_state::ObservedState, state_oracle::StateOracle};

/// The oracle with the evidence of each leader.
#[derive(Debug, Default)]
pub struct ReadConfirmation {
    /// The largest error of a clock's rate, in millionths.
    drift_ppm_max: u64,
    /// The time of the current event, in microseconds since the start of the run.
    now_us: u64,
    /// The number of changes of membership on all replicas.
    changes: u64,
    leaderships: BTreeMap<(ShardId, NodeId, Term), Leadership>,
}

/// The evidence of a leader in one term.
#[derive(Debug, Default)]
struct Leadership {
    /// The last round of heartbeats that it has sent.
    round: u64,
    /// True once it has asked a successor to campaign.
    has_released: bool,
    /// The last round for which it has the reply of each follower.
    replies: BTreeMap<NodeId, u64>,
    /// The latest end of each follower's promise by true time, in microseconds.
    promises_us: BTreeMap<NodeId, u64>,
    /// The first arrival of each request, by its sender and its id.
    requests: BTreeMap<(NodeId, u64), Arrival>,
}

/// The state of a leadership when a request arrived.
#[derive(Clone, Copy, Debug)]
struct Arrival {
    at_us: u64,
    round: u64,
    has_released: bool,
    changes: u64,
}

impl ReadConfirmation {
    /// Creates the oracle of a run of `plan`.
    pub fn new(plan: &Plan) -> Self {
        ReadConfirmation {
            drift_ppm_max: plan.limits.clock_drift_ppm_max.into(),
            ..ReadConfirmation::default()
        }
    }

    /// Sets the time of the next event, in microseconds since the start of the run.
    pub fn set_time(&mut self, now_us: u64) {
        self.now_us = now_us;
    }

    fn leadership(&mut self, shard: ShardId, leader: NodeId, term: Term) -> &mut Leadership {
        self.leaderships.entry((shard, leader, term)).or_default()
    }

    fn receive(&mut self, shard: ShardId, message: &Message) {
        let at_us = self.now_us;
        let changes = self.changes;
        match message.body {
            Body::HeartbeatReply { round, .. } => {
                let leadership = self.leadership(shard, message.to, message.term);
                let last = leadership.replies.entry(message.from).or_default();
                *last = round.max(*last);
            }
            Body::ReadIndex { id } => {
                let leadership = self.leadership(shard, message.to, message.term);
                let arrival = Arrival {
                    at_us,
                    round: leadership.round,
                    has_released: leadership.has_released,
                    changes,
                };
                let requests = &mut leadership.requests;
                requests.entry((message.from, id)).or_insert(arrival);
            }
            _ => {}
        }
    }

    fn send(&mut self, state: &ObservedState, shard: ShardId, message: &Message) -> OracleResult {
        let Message { from, to, term, .. } = *message;
        match message.body {
            Body::Heartbeat { round, .. } => {
                let leadership = self.leadership(shard, from, term);
                leadership.round = round.max(leadership.round);
            }
            Body::TimeoutNow => self.leadership(shard, from, term).has_released = true,
            Body::HeartbeatReply { promise_us, .. } => {
                // A slow clock reaches the end of the promise later.
                let longest_us = promise_us * 1_000_000 / (1_000_000 - self.drift_ppm_max);
                let end_us = self.now_us + longest_us;
                let promises_us = &mut self.leadership(shard, to, term).promises_us;
                let last_us = promises_us.entry(from).or_default();
                *last_us = end_us.max(*last_us);
            }
            Body::ReadIndexReply { id, .. } if !self.is_confirmed(state, shard, message, id) => {
                let what = format!(
                    "{from} answers a read of {to} in term {term}, although no quorum has confirmed its leadership since the request arrived"
                );
                return Err(Violation::new("READ", what));
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns false if the reply to the read with this id certainly lacks a quorum.
    fn is_confirmed(
        &self,
        state: &ObservedState,
        shard: ShardId,
        reply: &Message,
        id: u64,
    ) -> bool {
        let leadership = self.leaderships.get(&(shard, reply.from, reply.term));
        let arrival = leadership.and_then(|it| it.requests.get(&(reply.to, id)));
        let replica = state.replica(reply.from, shard);
        let (Some(leadership), Some(arrival), Some(replica)) = (leadership, arrival, replica)
        else {
            return true;
        };
        let has_followed = |node: NodeId| {
            [reply.from, reply.to].contains(&node)
                || leadership.replies.get(&node) > Some(&arrival.round)
                || !arrival.has_released && leadership.promises_us.get(&node) > Some(&arrival.at_us)
        };
        // Another membership may have confirmed it.
        arrival.changes != self.changes || replica.membership.has_quorum(has_followed)
    }
}

impl StateOracle for ReadConfirmation {
    fn check(
        &mut self,
        state: &ObservedState,
        _: NodeId,
        shard: ShardId,
        event: &Event<'_>,
    ) -> OracleResult {
        match event {
            Event::Sent { message } => return self.send(state, shard, message),
            Event::Received { message } => self.receive(shard, message),
            Event::Members { .. } => self.changes += 1,
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use sisyphus::raft::Membership;

    use super::*;
    use crate::oracle::{state_oracle::WithState, testing::*};

    /// Returns whether n1 of five may answer a read of n2 that arrives at `read_us`, after n3 has promised it one second.
    fn passes(read_us: u64, has_released: bool, replied_round: u64) -> bool {
        let mut read = WithState::<ReadConfirmation>::default();
        let membership = &Membership {
            voters: (1..=5).map(NodeId).collect(),
            ..Membership::default()
        };
        show(&mut read, 1, Event::Members { membership }).unwrap();
        let reply = |round| Body::HeartbeatReply {
            round,
            last: 0,
            priority: 3,
            promise_us: 1_000_000,
        };
        show(&mut read, 3, sent(&message(3, 1, 4, reply(0)))).unwrap();
        if has_released {
            show(&mut read, 1, sent(&message(1, 4, 4, Body::TimeoutNow))).unwrap();
        }
        read.oracle.set_time(read_us);
        for (from, body) in [(2, Body::ReadIndex { id: 7 }), (3, reply(replied_round))] {
            let message = &message(from, 1, 4, body);
            show(&mut read, 1, Event::Received { message }).unwrap();
        }
        let answer = message(1, 2, 4, Body::ReadIndexReply { id: 7, index: 1 });
        show(&mut read, 1, sent(&answer)).is_ok()
    }

    #[test]
    fn a_read_needs_a_later_round_or_a_promise_that_is_neither_expired_nor_released() {
        assert!(passes(999_999, false, 0));
        assert!(!passes(1_000_000, false, 0));
        assert!(!passes(1, true, 0));
        assert!(passes(1_000_000, true, 1));
    }
}
