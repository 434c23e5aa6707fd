//! SMS, state machine safety (Raft §5.4.3, figure 3): if a server has applied a log entry at a given index, no
//! other server will ever apply a different log entry for the same index.
//!
//! The state machine's rolling hash covers all applied entries, so equal hashes at an index prove equal
//! histories. Snapshots and restarts must match the same hash chain.

use std::collections::BTreeMap;

use sisyphus::{
    node::Event,
    types::{Index, LogPosition, NodeId, ShardId, Term},
};

use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::EventOracle;

/// The oracle with the hash chain of applied entries, and the position of each replica.
#[derive(Debug, Default)]
pub struct StateMachineSafety {
    chain: BTreeMap<(ShardId, Index), (Term, u64, NodeId)>,
    applied: BTreeMap<(ShardId, NodeId), Index>,
    /// True once a fault has falsified a hash. QUAR checks the hashes from then on.
    ignores_hashes: bool,
}

impl EventOracle for StateMachineSafety {
    fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult {
        let (at, hash, is_next) = match *event {
            Event::Applied { at, hash, .. } => (at, hash, true),
            Event::Installed { at, hash } => (at, hash, false),
            Event::Restored { applied, hash, .. } => (applied, hash, false),
            _ => return Ok(()),
        };
        let before = self.applied.insert((shard, node), at.index);
        if is_next && before.is_some_and(|before| before + 1 != at.index) {
            let before = before.unwrap_or(0);
            let what = format!("{node} applies {at} after index {before}");
            return Err(Violation::new("SMS", what));
        }
        self.compare(node, shard, at, hash)
    }
}

impl StateMachineSafety {
    /// Compares only the terms of entries from now on.
    pub fn ignore_hashes(&mut self) {
        self.ignores_hashes = true;
    }

    fn compare(
        &mut self,
        node: NodeId,
        shard: ShardId,
        at: LogPosition,
        hash: u64,
    ) -> OracleResult {
        let link = self.chain.entry((shard, at.index));
        let (term, first, other) = *link.or_insert((at.term, hash, node));
        if term == at.term && (first == hash || self.ignores_hashes) {
            return Ok(());
        }
        let what = format!(
            "after index {}, the state hash of {other} is {first:016x} (term {term}), but that of {node} is {hash:016x} (term {})",
            at.index, at.term
        );
        Err(Violation::new("SMS", what))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::testing::*;

    #[test]
    fn replicas_that_apply_different_entries_are_a_violation() {
        let mut sms = StateMachineSafety::default();
        assert_eq!(show(&mut sms, 1, applied(1, 1, 10)), Ok(()));
        assert_eq!(show(&mut sms, 2, applied(1, 1, 10)), Ok(()));
        assert!(show(&mut sms, 3, applied(1, 1, 11)).is_err());
        let mut sms = StateMachineSafety::default();
        assert_eq!(show(&mut sms, 1, applied(1, 1, 10)), Ok(()));
        assert!(show(&mut sms, 2, applied(1, 2, 10)).is_err());
    }

    #[test]
    fn an_entry_skipped_or_applied_twice_is_a_violation() {
        for next in [1, 3] {
            let mut sms = StateMachineSafety::default();
            assert_eq!(show(&mut sms, 1, applied(1, 1, 10)), Ok(()));
            assert!(show(&mut sms, 1, applied(next, 1, 10)).is_err());
        }
    }

    #[test]
    fn a_restart_or_a_snapshot_off_the_chain_is_a_violation() {
        let mut sms = StateMachineSafety::default();
        for (index, hash) in [(1, 10), (2, 20), (3, 30)] {
            assert_eq!(show(&mut sms, 1, applied(index, 1, hash)), Ok(()));
        }
        assert_eq!(show(&mut sms, 1, restored(0, 0, &[], (1, 1), 10)), Ok(()));
        assert_eq!(show(&mut sms, 1, applied(2, 1, 20)), Ok(()));
        let at = LogPosition { index: 3, term: 1 };
        assert_eq!(show(&mut sms, 2, Event::Installed { at, hash: 30 }), Ok(()));
        assert!(show(&mut sms, 3, Event::Installed { at, hash: 31 }).is_err());
        assert!(show(&mut sms, 1, restored(0, 0, &[], (2, 1), 21)).is_err());
    }
}
