//! Elections (§5.2): the two roles of a replica that wants to lead, and the rules by which votes are granted.

use std::collections::BTreeSet;

use super::role::{Role, Transition};
use super::shared::SharedState;
use super::{Body, Raft};
use crate::types::{LogPosition, NodeId, Term};

/// A replica that asks for pre-votes: whether it would win an election in the next term, which it does not
/// enter yet (thesis §9.6).
#[derive(Debug)]
pub(super) struct PreCandidate {
    /// The replicas that granted a pre-vote, this one included.
    granted: BTreeSet<NodeId>,
    /// A voter knows of a committed entry that this replica lacks.
    is_behind: bool,
    /// This replica leaves the election to a rival, until its next timeout.
    has_withdrawn: bool,
}

impl PreCandidate {
    /// Requests a pre-vote from all other voters.
    pub fn new(shared: &mut SharedState) -> Self {
        let last = shared.log.last();
        shared.broadcast_in(shared.term + 1, &Body::PreVote { last });
        PreCandidate {
            granted: BTreeSet::from([shared.id()]),
            has_withdrawn: false,
            is_behind: false,
        }
    }

    /// Counts a pre-vote. A refusal changes nothing: the timeout leads to the next attempt.
    pub fn step(&mut self, shared: &SharedState, from: NodeId, body: &Body) -> Transition {
        if let Body::PreVoteReply { granted: true } = body {
            self.granted.insert(from);
        }
        self.is_behind |= is_behind(shared, body);
        self.result(shared)
    }

    /// Requests a campaign once a quorum has granted its pre-vote.
    pub fn result(&self, shared: &SharedState) -> Transition {
        let granted = |id| self.granted.contains(&id);
        if !self.is_behind && !self.has_withdrawn && shared.membership().has_quorum(granted) {
            Transition::Campaign { transfer: false }
        } else {
            Transition::Stay
        }
    }
}

/// A candidate in its own term (§5.2).
#[derive(Debug)]
pub(super) struct Candidate {
    /// The replicas that granted their vote. This replica is added when its own vote is durable, and only
    /// then are the others asked: a request implies that vote, and after a crash no other candidate may
    /// receive it.
    voters: BTreeSet<NodeId>,
    /// Its leader started this campaign by a leadership transfer.
    transfer: bool,
    /// A voter knows of a committed entry that this replica lacks.
    is_behind: bool,
}

impl Candidate {
    /// Creates a candidate without votes.
    pub fn new(transfer: bool) -> Self {
        Candidate {
            voters: BTreeSet::new(),
            transfer,
            is_behind: false,
        }
    }

    /// Returns whether votes have been requested, which happens when its own vote becomes durable.
    pub fn has_requested_votes(&self) -> bool {
        !self.voters.is_empty()
    }

    /// Requests the votes of the others if this replica's own vote has become durable.
    pub fn persisted(&mut self, shared: &mut SharedState) -> Transition {
        if self.has_requested_votes() || !shared.is_hard_state_durable() {
            return Transition::Stay;
        }
        let last = shared.log.last();
        let transfer = self.transfer;
        shared.broadcast_in(shared.term, &Body::Vote { last, transfer });
        // The time that the disk took does not shorten the time that voters have to answer.
        shared.restart_timer();
        self.voters.insert(shared.id());
        self.result(shared)
    }

    /// Counts a vote.
    pub fn step(&mut self, shared: &SharedState, from: NodeId, body: &Body) -> Transition {
        if let (true, Body::VoteReply { granted: true }) = (self.has_requested_votes(), body) {
            self.voters.insert(from);
        }
        self.is_behind |= is_behind(shared, body);
        self.result(shared)
    }

    fn result(&self, shared: &SharedState) -> Transition {
        let voted = |id| self.voters.contains(&id);
        if !self.is_behind && shared.membership().has_quorum(voted) {
            Transition::Lead
        } else {
            Transition::Stay
        }
    }
}

/// Returns whether a voter's reply proves that this replica lacks a committed entry.
fn is_behind(shared: &SharedState, body: &Body) -> bool {
    matches!(body, Body::LogBehind { commit } if shared.log.lacks(*commit))
}

impl Raft {
    /// Returns whether this replica protects the current leader: it leads itself, or received a message from
    /// the leader within the shortest election timeout, or is bound by a lease promise. It then grants no
    /// vote to replace that leader (thesis §4.2.3), so that a replica which cannot reach the leader does not
    /// depose it for all others.
    pub(super) fn supports_leader(&self) -> bool {
        self.shared.is_bound_by_lease() || self.has_leader()
    }

    /// Returns whether this replica leads, or received a message from the leader within the configured
    /// election timeout.
    pub(super) fn has_leader(&self) -> bool {
        match &self.role {
            Role::Leader(_) => true,
            Role::Follower(role) => {
                role.leader().is_some() && self.shared.elapsed < self.shared.config.election_ticks
            }
            Role::PreCandidate(_) | Role::Candidate(_) => false,
        }
    }

    /// Answers a pre-vote request. It changes neither the term nor the election timer, but it may show that this
    /// replica has to campaign itself.
    pub(super) fn handle_pre_vote(&mut self, from: NodeId, term: Term, last: LogPosition) {
        let shared = &self.shared;
        let granted = term > shared.term && last >= shared.log.last() && !self.supports_leader();
        let granted = granted && shared.covers_loss(last);
        // No message can carry term 0, so a replica in that term answers a roll call by granting.
        let granted = granted && (shared.term == 0 || shared.roll_call.permits(term, last));
        let leaps = granted && shared.roll_call.needs_leap(last);
        if leaps {
            self.leap(term);
        }
        let granted = granted && !leaps;
        if !granted {
            self.shared.report_log(from);
        }
        // A refusal carries the term, in case the requesting replica is behind.
        let term = if granted { term } else { self.shared.term };
        self.shared
            .send_in(term, from, Body::PreVoteReply { granted });
        if !granted {
            let is_campaigning = matches!(self.role, Role::Candidate(_));
            self.shared.is_needed |= last < self.shared.log.last()
                && !self.has_leader()
                && !is_campaigning
                && self.shared.covers_loss(self.shared.log.last());
            self.report_committed(from, last);
            if self.shared.takes_census() {
                // The candidate may be a voter that this replica has forgotten.
                self.shared.inquire(from);
            }
        } else if let Role::PreCandidate(own) = &mut self.role {
            // Both would campaign and split the votes. That is costly with an extended timeout, and in a group that has
            // only its first state, for whose leader clients already wait. The lower id goes first.
            let is_costly = self.shared.log.has_only_first_state()
                || self.shared.election_timeout.is_extended();
            own.has_withdrawn |= is_costly && from < self.shared.id();
        }
    }

    /// Returns true if this replica has only the state with which its group was founded, and knows of no election.
    #[doc(hidden)]
    pub fn awaits_first_election(&self) -> bool {
        let log = &self.shared.log;
        log.has_only_first_state() && log.last().term == self.shared.term
    }

    /// Tells a candidate whose log ends at `last` that it lacks a committed entry, if it does. A replica that has
    /// lost entries or is outvoted says nothing: it could not lead in place of the candidate.
    fn report_committed(&mut self, candidate: NodeId, last: LogPosition) {
        let commit = self.shared.committed();
        if last < commit && self.shared.recovering.is_none() && !self.shared.is_outvoted() {
            self.shared.send(candidate, Body::LogBehind { commit });
        }
    }

    /// Answers a vote request of the present term. The first candidate whose log is at least as up to date
    /// receives the vote (§5.4.1); the reply leaves when the vote is durable. A replica that has lost entries
    /// also compares with the end that its log had, or with the result of a census.
    pub(super) fn handle_vote(&mut self, from: NodeId, last: LogPosition) {
        let shared = &self.shared;
        let free = shared.vote.is_none() || shared.vote == Some(from);
        let free = free && shared.roll_call.permits(shared.term, last);
        let free = free && shared.covers_loss(last) && !shared.roll_call.needs_leap(last);
        if !free || last < shared.log.last() || self.leader().is_some() {
            self.shared.send(from, Body::VoteReply { granted: false });
            return self.report_committed(from, last);
        }
        if let Role::PreCandidate(_) = self.role {
            let term = self.shared.term;
            self.transition(Transition::Follow { term, leader: None });
        }
        let Role::Follower(follower) = &mut self.role else {
            unreachable!("candidates and leaders have voted for themselves");
        };
        follower.grant_vote(&mut self.shared, from);
    }
}
