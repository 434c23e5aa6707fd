//! QRM, quorum durability: when an entry is committed, it is in the durable logs of a quorum (Raft §5.3: "once
//! the leader that created the entry has replicated it on a majority of the servers"). Only entries of the
//! leader's own term count (§5.4.2), and a joint membership needs a majority of both halves (thesis §4.3).
//!
//! The first node to commit an index is checked; the others only repeat it. It is a leader, unless it was
//! deposed in that very step.

use std::collections::{BTreeMap, BTreeSet};

use sisyphus::{
    gateway::SHARD,
    node::Event,
    types::{Index, LogPosition, NodeId, ShardId, Term},
};

use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::{observed_state::ObservedState, state_oracle::StateOracle};

/// The oracle with the last checked index of each shard.
#[derive(Debug, Default)]
pub struct QuorumDurability {
    checked: BTreeMap<ShardId, Index>,
}

impl QuorumDurability {
    /// The oracle of a cluster whose founders each begin with the entries up to `base`.
    pub fn after(shard: ShardId, base: Index) -> Self {
        let checked = BTreeMap::from([(shard, base)]);
        QuorumDurability { checked }
    }
}

impl StateOracle for QuorumDurability {
    fn check(
        &mut self,
        state: &ObservedState,
        node: NodeId,
        shard: ShardId,
        event: &Event<'_>,
    ) -> OracleResult {
        let Event::Committed { index } = *event else {
            return Ok(());
        };
        // The first entry of a data shard is no entry of a log: each founder makes it from its own copy of the keys.
        let checked = (self.checked.entry(shard)).or_insert(Index::from(shard != SHARD));
        if index <= *checked {
            return Ok(());
        }
        *checked = index;
        examine(state, node, shard, index).map_err(|what| Violation::new("QRM", what))
    }
}

fn examine(
    state: &ObservedState,
    node: NodeId,
    shard: ShardId,
    index: Index,
) -> Result<(), String> {
    let Some(replica) = state.replica(node, shard) else {
        return Err(format!("{node} commits {index} before its start"));
    };
    let mut terms: BTreeSet<Term> = replica.leads.into_iter().collect();
    if terms.is_empty() {
        let logs = state.replicas(shard).map(|(_, replica)| &replica.log);
        terms.extend(logs.filter_map(|log| log.term(index)));
    }
    let holders = |term| state.holders(shard, LogPosition { term, index });
    if terms.iter().any(|term| replica.is_quorum(&holders(*term))) {
        return Ok(());
    }
    let have: Vec<String> = (state.replicas(shard))
        .filter_map(|(other, replica)| {
            Some(format!("{other} has {index}@{}", replica.log.term(index)?))
        })
        .collect();
    let role = match replica.leads {
        Some(term) => format!(", which leads term {term},"),
        None => String::new(),
    };
    Err(format!(
        "{node}{role} commits {index}, but no quorum of {} has persisted it in one term ({})",
        replica.membership,
        have.join(", "),
    ))
}

#[cfg(test)]
mod tests {
    use sisyphus::raft::Membership;

    use super::*;
    use crate::oracle::{state_oracle::WithState, testing::*};

    fn voters(ids: &[u64]) -> Membership {
        Membership::of_voters(ids.iter().copied().map(NodeId))
    }

    fn led(membership: &Membership, term: Term) -> WithState<QuorumDurability> {
        let mut qrm = WithState::default();
        show(&mut qrm, 1, Event::Members { membership }).unwrap();
        show(&mut qrm, 1, Event::Leader { term }).unwrap();
        qrm
    }

    #[test]
    fn a_commit_that_is_durable_on_a_minority_is_a_violation() {
        let mut qrm = led(&voters(&[1, 2, 3]), 1);
        show(
            &mut qrm,
            1,
            persisted(&[entry(1, 1, "a"), entry(2, 1, "b")]),
        )
        .unwrap();
        show(&mut qrm, 2, persisted(&[entry(1, 1, "a")])).unwrap();
        assert_eq!(show(&mut qrm, 1, Event::Committed { index: 1 }), Ok(()));
        let seen = show(&mut qrm, 1, Event::Committed { index: 2 }).unwrap_err();
        assert!(seen.what.contains("no quorum of n1 n2 n3"), "{}", seen.what);
    }

    #[test]
    fn committing_an_entry_of_an_older_term_by_counting_replicas_is_a_violation() {
        let mut qrm = led(&voters(&[1, 2, 3]), 3);
        for node in 1..=3 {
            show(&mut qrm, node, persisted(&[entry(1, 2, "a")])).unwrap();
        }
        assert!(show(&mut qrm, 1, Event::Committed { index: 1 }).is_err());
    }

    #[test]
    fn one_half_of_a_joint_membership_does_not_commit() {
        let mut joint = voters(&[1, 2, 4]);
        joint.outgoing = voters(&[1, 2, 3]).voters;
        for (second, is_enough) in [(4, false), (2, true)] {
            let mut qrm = led(&joint, 1);
            for node in [1, second] {
                show(&mut qrm, node, persisted(&[entry(1, 1, "a")])).unwrap();
            }
            let seen = show(&mut qrm, 1, Event::Committed { index: 1 });
            assert_eq!(seen.is_ok(), is_enough);
        }
    }

    #[test]
    fn a_step_that_changes_the_members_may_commit_before_it_does() {
        let mut qrm = led(&voters(&[1, 2, 3]), 1);
        for node in [1, 2] {
            show(&mut qrm, node, persisted(&[entry(1, 1, "a")])).unwrap();
        }
        let membership = &voters(&[1, 3, 4]);
        show(&mut qrm, 1, Event::Members { membership }).unwrap();
        assert_eq!(show(&mut qrm, 1, Event::Committed { index: 1 }), Ok(()));
    }
}
