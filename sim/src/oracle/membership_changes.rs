//! CONF, membership changes: a leader changes the membership only after it has committed an entry of its own term
//! (Ongaro on raft-dev, July 2015).
//!
//! Without this rule two leaders can find disjoint majorities. That takes two changes and three elections in a certain
//! order, so the oracle checks the rule instead of waiting for the harm.
//!
//! A majority of the new voters must also have acknowledged entries to that leader. Otherwise it may remove a running voter
//! in favour of dead ones, which ends the group.

use std::collections::{BTreeMap, BTreeSet};

use sisyphus::{
    node::Event,
    raft::Body,
    types::{Index, NodeId, ShardId, Term},
};
use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::EventOracle;

/// The oracle with the beginnings of all terms.
#[derive(Debug, Default)]
pub(super) struct MembershipChanges {
    /// The index of the first entry of each term.
    starts: BTreeMap<(ShardId, Term), Index>,
    /// The followers that have acknowledged entries in each term.
    followers: BTreeSet<(ShardId, Term, NodeId)>,
}

impl EventOracle for MembershipChanges {
    fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult {
        let Event::Sent { message } = event else {
            return Ok(());
        };
        let term = message.term;
        if matches!(message.body, Body::AppendAccepted { .. }) {
            self.followers.insert((shard, term, message.from));
        }
        let Body::Append {
            prev,
            entries,
            commit,
        } = &message.body
        else {
            return Ok(());
        };
        let mut own = entries.iter().filter(|entry| entry.at.term == term);
        if let Some(first) = own.clone().next().filter(|_| prev.term < term) {
            self.starts.insert((shard, term), first.at.index);
        }
        let change = own.find_map(|entry| Some((entry.at.index, entry.payload.membership()?)));
        let Some((index, membership)) = change else {
            return Ok(());
        };
        if let Some(start) = self
            .starts
            .get(&(shard, term))
            .filter(|start| commit < start)
        {
            let what = format!(
                "{node} changes the membership at {index}, but its term {term} begins at {start} and it has committed only {commit}"
            );
            return Err(Violation::new("CONF", what));
        }
        if !membership
            .has_quorum(|id| id == message.from || self.followers.contains(&(shard, term, id)))
        {
            let what = format!(
                "{node} changes the members of {shard} to {membership}, of which no majority has followed it in term {term}"
            );
            return Err(Violation::new("CONF", what));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use sisyphus::raft::{Membership, Message, Payload};

    use super::*;
    use crate::oracle::testing::*;

    fn send_change(commit: Index, voters: u64) -> OracleResult {
        let mut change = entry(6, 2, "c");
        change.payload = Payload::of_membership(
            Membership::of_voters((1..=voters).map(NodeId)),
            Bytes::new(),
        );
        let message = &Message {
            from: NodeId(1),
            to: NodeId(2),
            term: 2,
            body: Body::Append {
                prev: entry(4, 1, "a").at,
                entries: vec![entry(5, 2, "b"), change],
                commit,
            },
        };
        show(
            &mut MembershipChanges::default(),
            1,
            Event::Sent { message },
        )
    }

    #[test]
    fn a_change_needs_a_commit_in_its_term() {
        assert!(send_change(4, 1).is_err());
        assert!(send_change(5, 1).is_ok());
    }

    #[test]
    fn a_change_needs_a_majority_that_has_followed_its_leader() {
        assert!(send_change(5, 2).is_err());
    }
}
