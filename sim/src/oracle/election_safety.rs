//! ELS, election safety (Raft §5.2, figure 3): at most one leader can be elected in a given term.

use std::collections::{BTreeMap, BTreeSet};

use sisyphus::{
    node::Event,
    raft::Body,
    types::{NodeId, ShardId, Term},
};

use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::EventOracle;

/// The oracle with the leader of each term. A node is a leader if it reports so or sends a message that only
/// leaders send.
#[derive(Debug, Default)]
pub struct ElectionSafety {
    leaders: BTreeMap<(ShardId, Term), NodeId>,
    /// The terms whose leaders have started again in an earlier one.
    forgotten: BTreeSet<(ShardId, Term)>,
}

impl EventOracle for ElectionSafety {
    fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult {
        let term = match event {
            Event::Restored { hard_state, .. } => {
                let later = (shard, hard_state.term + 1)..=(shard, Term::MAX);
                let own = self.leaders.range(later).filter(|(_, it)| **it == node);
                self.forgotten.extend(own.map(|(term, _)| *term));
                return Ok(());
            }
            Event::Leader { term } if self.forgotten.contains(&(shard, *term)) => {
                let what =
                    format!("{node} leads term {term} of {shard}, whose leader has forgotten it");
                return Err(Violation::new("ELS", what));
            }
            Event::Leader { term } => *term,
            Event::Sent { message } => match message.body {
                Body::Append { .. } | Body::Heartbeat { .. } | Body::TimeoutNow => message.term,
                _ => return Ok(()),
            },
            _ => return Ok(()),
        };
        let leader = *self.leaders.entry((shard, term)).or_insert(node);
        if leader == node {
            return Ok(());
        }
        let what = format!("{leader} and {node} both lead term {term} of {shard}");
        Err(Violation::new("ELS", what))
    }
}

#[cfg(test)]
mod tests {
    use sisyphus::types::LogPosition;

    use super::*;
    use crate::oracle::testing::*;

    #[test]
    fn two_leaders_of_one_term_are_a_violation() {
        let mut els = ElectionSafety::default();
        assert_eq!(show(&mut els, 1, Event::Leader { term: 1 }), Ok(()));
        assert_eq!(show(&mut els, 1, Event::Leader { term: 1 }), Ok(()));
        assert_eq!(show(&mut els, 2, Event::Leader { term: 2 }), Ok(()));
        let seen = show(&mut els, 2, Event::Leader { term: 1 }).unwrap_err();
        assert_eq!(seen.what, "n1 and n2 both lead term 1 of s0");
    }

    #[test]
    fn a_node_may_not_lead_a_forgotten_term_again() {
        let mut els = ElectionSafety::default();
        assert_eq!(show(&mut els, 1, Event::Leader { term: 1 }), Ok(()));
        assert_eq!(show(&mut els, 1, restored(0, 0, &[], (0, 0), 0)), Ok(()));
        assert!(show(&mut els, 1, Event::Leader { term: 1 }).is_err());
    }

    #[test]
    fn a_heartbeat_counts_as_leadership() {
        let mut els = ElectionSafety::default();
        assert_eq!(show(&mut els, 1, Event::Leader { term: 1 }), Ok(()));
        let body = Body::Heartbeat {
            matched: LogPosition::default(),
            commit: 0,
            round: 0,
        };
        let message = message(2, 1, 1, body);
        assert!(show(&mut els, 2, Event::Sent { message: &message }).is_err());
    }
}
