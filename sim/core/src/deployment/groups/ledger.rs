//! Raft's properties in each data shard: one leader per term, one state per index, and terms and votes that stay.

use std::collections::BTreeMap;

use sisyphus::{
    node::Event,
    raft::HardState,
    types::{Index, NodeId, ShardId, Term},
};

use super::ORACLE;
use crate::oracle::{OracleResult, Violation};

/// The past of the data shards.
#[derive(Debug, Default)]
pub(in crate::deployment) struct GroupLedger {
    leaders: BTreeMap<(ShardId, Term), NodeId>,
    /// The hash of the state after each entry.
    states: BTreeMap<(ShardId, Index), u64>,
    /// The last durable term and vote of each replica, also of one that was removed.
    votes: BTreeMap<(ShardId, NodeId), HardState>,
}

impl GroupLedger {
    /// Checks an event of a replica.
    pub fn observe(&mut self, node: NodeId, shard: ShardId, event: Event<'_>) -> OracleResult {
        let violation = |oracle, what| Err(Violation::new(oracle, format!("{shard}: {what}")));
        match event {
            Event::Leader { term } => match *self.leaders.entry((shard, term)).or_insert(node) {
                first if first == node => Ok(()),
                first => violation("ELS", format!("{first} and {node} lead term {term}")),
            },
            Event::Applied { at, hash, .. } | Event::Installed { at, hash } => {
                match *self.states.entry((shard, at.index)).or_insert(hash) == hash {
                    true => Ok(()),
                    false => violation(
                        "SMS",
                        format!("after entry {at}, {node} has another state than the others"),
                    ),
                }
            }
            Event::Persisted {
                hard_state: Some(now),
                ..
            }
            | Event::Restored {
                hard_state: now, ..
            } => match self.votes.insert((shard, node), now) {
                Some(before) if !follows(now, before) => {
                    violation(ORACLE, format!("{node} has {now:?} after {before:?}"))
                }
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

/// Returns true if a replica may have this term and vote after those.
fn follows(now: HardState, before: HardState) -> bool {
    let keeps_vote = before.vote.is_none() || now.vote == before.vote;
    now.term > before.term || now.term == before.term && keeps_vote
}
