//! DUR, durability: acknowledged writes persist (Raft §5.4, leader completeness). Two sources are checked at
//! the end. Every replica must have applied the log position of each acknowledged command. And the final reads
//! of the clients must not be older than any acknowledged write.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sisyphus::{
    node::Event,
    types::{Index, LogPosition, NodeId, Revision, ShardId, Term},
};
use sisyphus_checker::history::{Call, Completion, History, Operation, Outcome};

use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::EventOracle;

/// The oracle with all acknowledged positions, and the applied term of each index.
#[derive(Debug, Default)]
pub(super) struct Durability {
    acknowledged: BTreeSet<(ShardId, LogPosition)>,
    applied: BTreeMap<(ShardId, Index), Term>,
    reached: BTreeMap<(ShardId, NodeId), Index>,
}

impl EventOracle for Durability {
    fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult {
        match *event {
            Event::Acknowledged { at } => {
                self.acknowledged.insert((shard, at));
            }
            Event::Applied { at, .. } => {
                self.applied.insert((shard, at.index), at.term);
                self.reached.insert((shard, node), at.index);
            }
            Event::Installed { at, .. } | Event::Restored { applied: at, .. } => {
                self.reached.insert((shard, node), at.index);
            }
            _ => {}
        }
        Ok(())
    }
}

impl Durability {
    /// Checks that `replicas` have applied every acknowledged position of their groups.
    pub fn check_acknowledged(&self, replicas: &[(ShardId, NodeId)]) -> OracleResult {
        for (shard, at) in &self.acknowledged {
            if self.applied.get(&(*shard, at.index)) != Some(&at.term) {
                let what =
                    format!("{at} was acknowledged, but another entry was applied at its index");
                return Err(Violation::new("DUR", what));
            }
            for (_, node) in replicas.iter().filter(|(of, _)| of == shard) {
                let reached = self.reached.get(&(*shard, *node)).copied().unwrap_or(0);
                if reached < at.index {
                    let what =
                        format!("{at} of {shard} was acknowledged, but {node} ends at {reached}");
                    return Err(Violation::new("DUR", what));
                }
            }
        }
        Ok(())
    }
}

/// Checks the final reads against the history; `last` holds the revision that they found for each key, `None`
/// for an absent one.
pub(super) fn check_final_reads(
    history: &History,
    last: &BTreeMap<Bytes, Option<Revision>>,
) -> OracleResult {
    for operation in history.operations() {
        let Some(revision) = acknowledged(&operation) else {
            continue;
        };
        let key = operation.call.key();
        let lost = match last.get(key) {
            None => false,
            Some(Some(found)) => *found < revision,
            Some(None) => !may_be_deleted(history, key, revision),
        };
        if lost {
            let operation = super::linearizability::with_client_names(&operation.to_string());
            let what = format!("lost at the end: {operation} (revision {revision})");
            return Err(Violation::new("DUR", what));
        }
    }
    Ok(())
}

/// Returns the revision of an acknowledged write that stored a value.
fn acknowledged(operation: &Operation) -> Option<Revision> {
    let Completion::Ok { outcome, .. } = &operation.end else {
        return None;
    };
    match outcome {
        Outcome::Put { revision } => *revision,
        Outcome::CompareAndSet {
            succeeded: true,
            revision,
        } => *revision,
        _ => None,
    }
}

/// Returns whether a deletion of `key` took effect after `revision`, or may have.
fn may_be_deleted(history: &History, key: &Bytes, revision: Revision) -> bool {
    history.operations().any(|operation| {
        let Call::Delete { key: deleted } = &operation.call else {
            return false;
        };
        let later = match &operation.end {
            Completion::Unknown => true,
            Completion::Ok { outcome, .. } => outcome.revision().is_none_or(|at| at > revision),
        };
        deleted == key && later
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::testing::*;
    use sisyphus_checker::history::Recorder;

    fn position(index: Index, term: Term) -> Event<'static> {
        let at = LogPosition { term, index };
        Event::Acknowledged { at }
    }

    #[test]
    fn an_acknowledged_entry_that_was_replaced_is_a_violation() {
        let mut dur = Durability::default();
        show(&mut dur, 1, position(1, 1)).unwrap();
        show(&mut dur, 2, applied(1, 2, 0)).unwrap();
        assert!(dur.check_acknowledged(&[(ShardId(0), NodeId(2))]).is_err());
    }

    #[test]
    fn a_replica_without_an_acknowledged_entry_is_a_violation() {
        let mut dur = Durability::default();
        show(&mut dur, 1, applied(1, 1, 0)).unwrap();
        show(&mut dur, 1, position(1, 1)).unwrap();
        assert_eq!(dur.check_acknowledged(&[(ShardId(0), NodeId(1))]), Ok(()));
        assert!(
            dur.check_acknowledged(&[(ShardId(0), NodeId(1)), (ShardId(0), NodeId(2))])
                .is_err()
        );
    }

    fn history(delete: bool) -> History {
        let recorder = Recorder::in_memory();
        let (key, value) = (Bytes::from("k"), Bytes::from("v"));
        let put = Call::Put { key, value };
        let op = recorder.invoke(1, 0, put);
        let revision = Some(5);
        recorder.ok(1, op, 0, Outcome::Put { revision });
        if delete {
            let key = Bytes::from("k");
            recorder.invoke(1, 0, Call::Delete { key });
        }
        recorder.history().unwrap()
    }

    #[test]
    fn an_acknowledged_write_that_the_final_reads_miss_is_a_violation() {
        let found = |revision| BTreeMap::from([(Bytes::from("k"), revision)]);
        assert_eq!(check_final_reads(&history(false), &found(Some(5))), Ok(()));
        assert!(check_final_reads(&history(false), &found(Some(4))).is_err());
        assert!(check_final_reads(&history(false), &found(None)).is_err());
        assert_eq!(check_final_reads(&history(true), &found(None)), Ok(()));
    }
}
