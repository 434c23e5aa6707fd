//! LINE, lineage: a command is applied only after the entries that its leader had before it. This is what remains of state machine
//! safety when a majority has lost entries and uses their term again: either history may win, but no mixture of both.

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus::{
    machine::tag_of_command,
    node::Event,
    types::{LogPosition, NodeId, ShardId},
};
use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::EventOracle;

/// The oracle with the hash after each command, and the node that has applied it first.
#[derive(Debug, Default)]
pub(super) struct Lineage {
    hashes: BTreeMap<(ShardId, LogPosition, Bytes), (u64, NodeId)>,
}

impl EventOracle for Lineage {
    fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult {
        let Event::Applied { at, hash, data } = *event else {
            return Ok(());
        };
        // Both histories may have an equal command at one position, unless a tag makes it unique.
        if tag_of_command(data).is_none() {
            return Ok(());
        }
        let known = self.hashes.entry((shard, at, data.clone()));
        let (first, other) = *known.or_insert((hash, node));
        if first == hash {
            return Ok(());
        }
        let what = format!("{node} applies {at} after other entries than {other} did");
        Err(Violation::new("LINE", what))
    }
}
