//! LINE, lineage: a position in the log names one history. This is what remains of state machine safety when a majority has lost
//! entries: either history may win, but they share no term, so no replica can take one for the other.
//!
//! A replica that disputes a snapshot has told the two apart. It keeps values of both until its next snapshot.

use std::collections::{BTreeMap, BTreeSet};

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
    /// The replicas that dispute the snapshot that they are installing, and those that have installed such a one last.
    disputing: BTreeSet<(ShardId, NodeId)>,
    disputed: BTreeSet<(ShardId, NodeId)>,
}

impl Lineage {
    /// Records that a replica disputes its next snapshot.
    pub fn snapshot_disputed(&mut self, node: NodeId, shard: ShardId) {
        self.disputing.insert((shard, node));
    }
}

impl EventOracle for Lineage {
    fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult {
        let replica = (shard, node);
        if let Event::Installed { .. } = event {
            self.disputed.remove(&replica);
            self.disputed.extend(self.disputing.take(&replica));
        }
        let (&Event::Applied { at, hash, .. }, false) = (event, self.disputed.contains(&replica))
        else {
            return Ok(());
        };
        let (first, other) = *self.hashes.entry((shard, at)).or_insert((hash, node));
        if first == hash {
            return Ok(());
        }
        let what = format!("{node} and {other} have applied different histories that end at {at}");
        Err(Violation::new("LINE", what))
    }
}
