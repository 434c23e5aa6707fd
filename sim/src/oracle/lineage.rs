//! LINE, lineage: a position in the log names one history. This is what remains of state machine safety when a majority has lost
//! entries: either history may win, but they share no term, so no replica can take one for the other.

use std::collections::BTreeMap;

use sisyphus::{
    node::Event,
    types::{LogPosition, NodeId, ShardId},
};
use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::EventOracle;

/// The oracle with the hash after each entry, and the node that has applied it first.
#[derive(Debug, Default)]
pub(super) struct Lineage {
    hashes: BTreeMap<(ShardId, LogPosition), (u64, NodeId)>,
    /// True once a fault has falsified a hash, which then names no history.
    pub is_falsified: bool,
}

impl EventOracle for Lineage {
    fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult {
        let Event::Applied { at, hash, .. } = *event else {
            return Ok(());
        };
        let (first, other) = *self.hashes.entry((shard, at)).or_insert((hash, node));
        if first == hash || self.is_falsified {
            return Ok(());
        }
        let what = format!("{node} and {other} have applied different histories that end at {at}");
        Err(Violation::new("LINE", what))
    }
}
