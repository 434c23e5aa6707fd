//! PRE, the rules of elections.
//!
//! * A leader has the votes of a majority (Raft §5.2), whether or not there is a second leader in its term. A
//!   vote counts only after the candidate has received it. In a healthy network the others have usually voted
//!   too, so a candidate that counts wrongly would be right by chance.
//! * A candidate has the pre-votes of a majority (thesis §9.6: "a candidate only increments its term if it
//!   first learns from a majority of the cluster that they would be willing to grant the candidate their
//!   votes"). Otherwise the new term only deposes a leader that the others accept.
//! * A node that received `TimeoutNow` from its leader needs no pre-votes. A leader sends this only to a node
//!   that has acknowledged the leader's whole log (thesis §3.10). Otherwise the successor cannot win, and the
//!   group has lost its leader in vain.
//! * A node enters no term that only a forged message has named: terms would run out.

use std::collections::{BTreeMap, BTreeSet};

use sisyphus::{
    node::Event,
    raft::{Body, LEAP_MAX, Message},
    types::{Index, NodeId, ShardId, Term},
};

use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::{observed_state::ObservedState, state_oracle::StateOracle};

/// The nodes that supported each candidate in each term, as far as the candidate has received their replies.
type Ballot = BTreeMap<(ShardId, NodeId, Term), BTreeSet<NodeId>>;

/// The most terms that a node may pass through without a message, as a single voter does, beside one leap.
const SILENT_TERMS_MAX: Term = 1_000;

/// The oracle with the pre-votes, the votes, and the acknowledged log of each follower.
#[derive(Debug, Default)]
pub struct ElectionRules {
    pre_votes: Ballot,
    votes: Ballot,
    /// For each follower and leader: the term, and the last index that the follower acknowledged in it.
    matched: BTreeMap<(ShardId, NodeId, NodeId), (Term, Index)>,
    /// The highest term that a node has sent or found on its disk.
    known_term: Term,
}

impl StateOracle for ElectionRules {
    fn check(
        &mut self,
        state: &ObservedState,
        node: NodeId,
        shard: ShardId,
        event: &Event<'_>,
    ) -> OracleResult {
        let message = match *event {
            Event::Sent { message } => message,
            Event::Received { message } => {
                self.count(node, shard, message);
                return Ok(());
            }
            Event::Leader { term } => {
                let votes = self.votes.get(&(shard, node, term));
                return check_majority(state, node, shard, votes, || {
                    format!("{node} leads term {term}, but has received votes only from")
                });
            }
            Event::Restored {
                hard_state, base, ..
            } => {
                self.known_term = self.known_term.max(hard_state.term).max(base.term);
                return Ok(());
            }
            _ => return Ok(()),
        };
        if message.term > self.known_term + SILENT_TERMS_MAX + LEAP_MAX {
            let (term, known) = (message.term, self.known_term);
            let what = format!("{node} is in term {term}, but elections have only reached {known}");
            return Err(Violation::new("PRE", what));
        }
        self.known_term = self.known_term.max(message.term);
        match message.body {
            Body::Vote {
                transfer: false, ..
            } => {
                let term = message.term;
                let votes = self.pre_votes.get(&(shard, node, term));
                check_majority(state, node, shard, votes, || {
                    format!(
                        "{node} is a candidate in term {term}, but has received pre-votes only from"
                    )
                })
            }
            Body::AppendAccepted { matched, .. } => {
                let last = (self.matched).entry((shard, node, message.to)).or_default();
                *last = (*last).max((message.term, matched));
                Ok(())
            }
            Body::TimeoutNow => self.check_successor(state, node, shard, message),
            _ => Ok(()),
        }
    }
}

impl ElectionRules {
    /// Counts a reply that a candidate receives.
    fn count(&mut self, node: NodeId, shard: ShardId, message: &Message) {
        let ballot = match message.body {
            Body::PreVoteReply { granted: true } => &mut self.pre_votes,
            Body::VoteReply { granted: true } => &mut self.votes,
            _ => return,
        };
        let candidate = (shard, node, message.term);
        ballot.entry(candidate).or_default().insert(message.from);
    }

    /// Checks the log of the node that `node` chose as its successor.
    fn check_successor(
        &self,
        state: &ObservedState,
        node: NodeId,
        shard: ShardId,
        message: &Message,
    ) -> OracleResult {
        let matched = self.matched.get(&(shard, message.to, node));
        let matched = matched.filter(|(term, _)| *term == message.term);
        let has = matched.map_or(0, |(_, matched)| *matched);
        let last = state.replica(node, shard).map_or(0, |r| r.log.last());
        if has >= last {
            return Ok(());
        }
        let what = format!(
            "{node} transfers its leadership to {}, which has acknowledged only {has} of {last} entries",
            message.to
        );
        Err(Violation::new("PRE", what))
    }
}

/// Checks that the replica and its supporters form a majority; `what` describes the step that requires one.
fn check_majority(
    state: &ObservedState,
    node: NodeId,
    shard: ShardId,
    votes: Option<&BTreeSet<NodeId>>,
    what: impl Fn() -> String,
) -> OracleResult {
    let mut votes = votes.cloned().unwrap_or_default();
    votes.insert(node);
    let replica = state.replica(node, shard);
    if replica.is_none_or(|replica| replica.is_quorum(&votes)) {
        return Ok(());
    }
    let names: Vec<String> = votes.iter().map(NodeId::to_string).collect();
    let what = format!("{} {}", what(), names.join(", "));
    Err(Violation::new("PRE", what))
}

#[cfg(test)]
mod tests {
    use sisyphus::{raft::Membership, types::LogPosition};

    use super::*;
    use crate::oracle::{state_oracle::WithState, testing::*};

    /// Returns whether `event` of n1, one of three nodes, is correct after these replies to it: (node, term).
    fn passes(answer: &Body, answers: &[(u64, u64)], event: Event<'_>) -> bool {
        passes_if(true, answer, answers, event)
    }

    fn passes_if(is_heard: bool, answer: &Body, answers: &[(u64, u64)], event: Event<'_>) -> bool {
        let membership = &Membership::of_voters([1, 2, 3].map(NodeId));
        let mut pre = WithState::<ElectionRules>::default();
        show(&mut pre, 1, Event::Members { membership }).unwrap();
        for (from, term) in answers {
            let reply = message(*from, 1, *term, answer.clone());
            show(&mut pre, *from, sent(&reply)).unwrap();
            if is_heard {
                show(&mut pre, 1, Event::Received { message: &reply }).unwrap();
            }
        }
        show(&mut pre, 1, event).is_ok()
    }

    #[test]
    fn a_candidate_without_a_majority_of_pre_votes_is_a_violation() {
        let answer = Body::PreVoteReply { granted: true };
        let last = LogPosition::default();
        let vote = |transfer| message(1, 2, 5, Body::Vote { last, transfer });
        assert!(passes(&answer, &[(2, 5)], sent(&vote(false))));
        assert!(!passes(&answer, &[], sent(&vote(false))), "nobody said so");
        assert!(
            !passes(&answer, &[(2, 4)], sent(&vote(false))),
            "of another"
        );
        assert!(passes(&answer, &[], sent(&vote(true))), "its leader called");
    }

    #[test]
    fn a_term_far_beyond_all_elections_is_a_violation() {
        let answer = Body::VoteReply { granted: false };
        let reply = |term| message(1, 2, term, answer.clone());
        assert!(passes(&answer, &[], sent(&reply(5))));
        assert!(!passes(&answer, &[], sent(&reply(1 << 40))));
    }

    #[test]
    fn a_successor_with_an_incomplete_log_is_a_violation() {
        let calls = |matched, term| {
            let mut pre = WithState::<ElectionRules>::default();
            show(
                &mut pre,
                1,
                persisted(&[entry(1, 5, "a"), entry(2, 5, "b")]),
            )
            .unwrap();
            let accepted = message(2, 1, term, ack(matched));
            show(&mut pre, 2, sent(&accepted)).unwrap();
            let call = message(1, 2, 5, Body::TimeoutNow);
            show(&mut pre, 1, sent(&call)).is_ok()
        };
        assert!(calls(2, 5));
        assert!(!calls(1, 5), "it lacks one");
        assert!(!calls(2, 4), "it said so to another leader");
    }

    #[test]
    fn a_leader_without_a_majority_of_votes_is_a_violation() {
        let answer = Body::VoteReply { granted: true };
        let leads = || Event::Leader { term: 5 };
        assert!(passes(&answer, &[(3, 5)], leads()));
        assert!(!passes(&answer, &[], leads()));
        assert!(!passes(&answer, &[(3, 4)], leads()), "of another term");
        let unheard = !passes_if(false, &answer, &[(3, 5)], leads());
        assert!(unheard, "its answer is still on its way");
    }
}
