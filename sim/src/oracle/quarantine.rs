//! QUAR, quarantine: after the state of one replica was falsified, all replicas come to have the same state again. One that has
//! reported its quarantine never starts with that state.

use std::collections::{BTreeMap, BTreeSet};

use sisyphus::{
    node::Event,
    types::{Index, NodeId, ShardId},
};
use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::EventOracle;

/// The oracle with the present state of each replica.
#[derive(Debug, Default)]
pub(super) struct QuarantineRules {
    /// The last applied entry, and the hash after it.
    states: BTreeMap<NodeId, (Index, u64)>,
    /// The nodes that have not started since they reported their quarantine.
    pub quarantined: BTreeSet<NodeId>,
}

impl EventOracle for QuarantineRules {
    fn event(&mut self, node: NodeId, _: ShardId, event: &Event<'_>) -> OracleResult {
        let (Event::Applied { at, hash, .. }
        | Event::Installed { at, hash }
        | Event::Restored {
            applied: at, hash, ..
        }) = *event
        else {
            return Ok(());
        };
        self.states.insert(node, (at.index, hash));
        let starts = matches!(event, Event::Restored { .. });
        if starts && self.quarantined.remove(&node) && at.index > 0 {
            let what = format!("{node} starts with its quarantined state, at {at}");
            return Err(Violation::new("QUAR", what));
        }
        Ok(())
    }
}

impl QuarantineRules {
    /// Checks that these replicas have the same state.
    pub fn check_converged(&self, nodes: &[NodeId]) -> OracleResult {
        let states: BTreeSet<_> = nodes.iter().map(|node| self.states.get(node)).collect();
        if states.len() == 1 {
            return Ok(());
        }
        let what = format!(
            "after all faults ended, the replicas keep different states (index, hash): {:x?}",
            self.states
        );
        Err(Violation::new("QUAR", what))
    }
}
