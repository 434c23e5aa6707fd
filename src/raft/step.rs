//! The entry point of messages: validation, and the rules for terms.
//!
//! Messages may be old, repeated, misdirected or invalid. Messages that no correct replica can have sent are
//! dropped here, so that the roles receive only what the protocol allows.

use std::cmp::Ordering;

use super::role::{Role, Transition};
use super::{Body, Entry, Membership, Message, Raft};
use crate::types::{LogPosition, NodeId, Term};

/// The largest valid term. No cluster reaches it. Accepting a larger one would leave no room for further
/// elections.
const TERM_MAX: Term = 1 << 62;

/// The largest plausible distance between the term of a message and this replica's. Terms follow the clock
/// up to half of it, and rise by one random leap per start beyond that (`leap.rs`). So it takes a million starts to get that far.
/// One message of a
/// defective peer could otherwise use up all terms, durably and on all replicas.
pub(super) const TERM_STEP_MAX: Term = 1 << 39;

impl Raft {
    /// Handles a message. `now_us` is this replica's clock in microseconds, read after the message arrived.
    pub fn step(&mut self, message: Message, now_us: u64) {
        self.shared.update_clock(now_us);
        if !self.is_plausible(message.term) {
            self.shared.implausible_terms += 1;
            return;
        }
        if !self.is_valid(&message) {
            return;
        }
        self.inquire_of_stranger(&message);
        if !self.shared.roll_call.receive(&message) {
            return;
        }
        let Message {
            from, term, body, ..
        } = message;
        let retries = self.is_refused_by_leap(term, &body);
        if !self.reconcile_term(from, term, &body) {
            return;
        }
        if self.leader().is_some() {
            self.shared.roll_call.settle();
        }
        match body {
            Body::PreVote { last } => self.handle_pre_vote(from, term, last),
            Body::Vote { last, .. } => self.handle_vote(from, last),
            Body::TimeoutNow => self.campaign_for_transfer(),
            Body::PreVoteReply { .. } if retries => self.campaign(now_us),
            body => {
                let transition = self.dispatch(from, body);
                self.transition(transition);
            }
        }
    }

    /// Returns whether the cluster can have reached this term, as far as this replica can tell from its own.
    pub fn is_plausible(&self, term: Term) -> bool {
        term <= TERM_MAX && term.saturating_sub(self.shared.term) <= TERM_STEP_MAX
    }

    /// Returns whether a correct replica can have sent this message to this one.
    fn is_valid(&self, message: &Message) -> bool {
        let Message {
            from,
            to,
            term,
            body,
        } = message;
        let id = self.shared.id();
        // The sender need not be a member: a replica may be the last to learn of a membership, and may need
        // messages from members that it does not know yet (thesis §4.1). Votes and acknowledgements of
        // non-members are not counted.
        let addressed = *to == id && *from != id;
        let sound = match body {
            Body::Append { prev, entries, .. } => are_sound(*prev, entries, *term),
            _ => true,
        };
        addressed && sound
    }

    /// Compares the message's term with this replica's, and enters a later one. Returns whether the message
    /// is to be handled: it then is of the present term, or asks about a term without entering it.
    fn reconcile_term(&mut self, from: NodeId, term: Term, body: &Body) -> bool {
        match body {
            Body::PreVote { .. } => return true,
            Body::PreVoteReply { granted: true } => return term == self.shared.term + 1,
            Body::Vote {
                transfer: false, ..
            } if self.supports_leader() => return false,
            _ => {}
        }
        let leads = matches!(
            body,
            Body::Append { .. } | Body::Heartbeat { .. } | Body::TimeoutNow
        );
        match term.cmp(&self.shared.term) {
            Ordering::Less => {
                self.reject_old_term(from, body);
                false
            }
            Ordering::Equal if !leads || self.accept_leader(from) => true,
            Ordering::Equal => {
                self.end_split_term(from);
                false
            }
            Ordering::Greater => {
                let leader = leads.then_some(from);
                self.transition(Transition::Follow { term, leader });
                true
            }
        }
    }

    /// Records a message from the leader of the present term. Returns `false` if the term has another
    /// one.
    fn accept_leader(&mut self, leader: NodeId) -> bool {
        match &mut self.role {
            Role::Leader(_) => return false,
            Role::Follower(follower) => {
                if !follower.accept_leader(leader) {
                    return false;
                }
                self.shared.elapsed = 0;
            }
            Role::PreCandidate(_) | Role::Candidate(_) => {
                let (term, leader) = (self.shared.term, Some(leader));
                self.transition(Transition::Follow { term, leader });
            }
        }
        true
    }

    /// Answers a message of an older term with the present one. Otherwise a replica that has seen a later
    /// term would ignore a leader that never learns of that term.
    fn reject_old_term(&mut self, from: NodeId, body: &Body) {
        let last = self.shared.disk.durable();
        let reply = match body {
            Body::Vote { .. } => Body::VoteReply { granted: false },
            Body::Heartbeat { round, .. } => Body::HeartbeatReply {
                round: *round,
                last,
                priority: self.shared.config.priority,
                promise_us: 0,
            },
            Body::Append { prev, .. } => Body::AppendRejected {
                prev: prev.index,
                hint: self.shared.log.last(),
            },
            _ => return,
        };
        self.shared.send(from, reply);
    }
}

/// Returns whether `entries` follow `prev` without a gap, their terms never decrease nor exceed `term`, and
/// their memberships are valid.
pub(super) fn are_sound(prev: LogPosition, entries: &[Entry], term: Term) -> bool {
    let mut before = prev;
    for Entry { at, payload } in entries {
        let unsound = |new: &Membership| new.is_empty() || new.check().is_err();
        if payload.membership().is_some_and(unsound) {
            return false;
        }
        if before.index.checked_add(1) != Some(at.index) || at.term < before.term {
            return false;
        }
        before = *at;
    }
    before.term <= term
}
