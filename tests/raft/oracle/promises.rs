//! Persistence before replies: a promise that is sent is durable on the sender's disk.

use std::collections::BTreeMap;

use sisyphus_base::types::{Index, NodeId, Term};
use sisyphus_raft::{Body, Message};

use super::ledger::Ledger;
use crate::cluster::Replica;

/// The votes that were sent.
#[derive(Default)]
pub struct Promises {
    /// The candidate by term and voter.
    votes: BTreeMap<(Term, NodeId), NodeId>,
}

impl Promises {
    /// Checks a message that is sent: votes and acknowledgements are promises, other messages are not.
    pub fn sent(
        &mut self,
        message: &Message,
        replicas: &BTreeMap<NodeId, Replica>,
        ledger: &Ledger,
    ) {
        let sender = &replicas[&message.from];
        match &message.body {
            Body::Vote { .. } => self.check_vote(message, sender, message.from),
            Body::VoteReply { granted: true } => self.check_vote(message, sender, message.to),
            Body::AppendAccepted { matched, .. } => {
                check_acknowledgement(message, sender, *matched, ledger)
            }
            _ => {}
        }
    }

    /// Checks that a replica votes once in a term, across all crashes (§5.2).
    fn check_vote(&mut self, message: &Message, sender: &Replica, candidate: NodeId) {
        let on_disk = sender.image.hard_state;
        let backed = on_disk.term == message.term && on_disk.vote == Some(candidate);
        assert!(
            backed,
            "{message:?} before the vote is durable: {on_disk:?}"
        );
        let vote = self.votes.entry((message.term, message.from));
        let first = *vote.or_insert(candidate);
        assert_eq!(first, candidate, "{message:?} is a second vote");
    }

    /// Returns whether `voter` sent its vote of `term` to `candidate`.
    pub fn has_voted(&self, term: Term, voter: NodeId, candidate: NodeId) -> bool {
        self.votes.get(&(term, voter)) == Some(&candidate)
    }
}

/// Checks that an acknowledged entry of the leader's log is durable.
fn check_acknowledgement(message: &Message, sender: &Replica, matched: Index, ledger: &Ledger) {
    let on_disk = sender.image.hard_state;
    assert!(
        on_disk.term >= message.term,
        "{message:?} before the term is durable"
    );
    let position = ledger.of_leader(message.term, matched);
    let position = position.expect("acknowledgements go to a leader");
    assert!(
        sender.has_durably(position),
        "{message:?} before {position} is durable"
    );
}
