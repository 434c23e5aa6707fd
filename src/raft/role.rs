//! The roles, and the only function that changes the role of a replica.

use super::election::{Candidate, PreCandidate};
use super::follower::Follower;
use super::leader::Leader;
use super::shared::SharedState;
use super::{Body, Raft, RoleName};
use crate::types::{NodeId, Term};

/// The role of a replica in its term, with the state that is valid only as long as the role lasts.
#[derive(Debug)]
pub(super) enum Role {
    Follower(Follower),
    PreCandidate(PreCandidate),
    Candidate(Candidate),
    Leader(Leader),
}

/// The role transition that a handler requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum Transition {
    /// No transition.
    Stay,
    /// Becomes a follower in `term`, whose leader may be known.
    Follow { term: Term, leader: Option<NodeId> },
    /// Becomes a pre-candidate.
    PreCampaign,
    /// Begins a new term and becomes a candidate in it, after a successful pre-vote or on behalf of the
    /// leader (`transfer`).
    Campaign { transfer: bool },
    /// Becomes the leader of the term.
    Lead,
}

impl Role {
    /// Returns the name of the role.
    pub fn name(&self) -> RoleName {
        match self {
            Role::Follower(_) => RoleName::Follower,
            Role::PreCandidate(_) => RoleName::PreCandidate,
            Role::Candidate(_) => RoleName::Candidate,
            Role::Leader(_) => RoleName::Leader,
        }
    }

    /// Returns the reads of this replica that remain unanswered when the role ends.
    fn into_lost_reads(self, own: NodeId) -> Vec<u64> {
        match self {
            Role::Follower(follower) => follower.into_lost_reads(),
            Role::Leader(leader) => leader.into_lost_reads(own),
            Role::PreCandidate(_) | Role::Candidate(_) => Vec::new(),
        }
    }
}

impl Raft {
    /// Performs a role transition.
    pub(super) fn transition(&mut self, transition: Transition) {
        let from = self.role.name();
        match transition {
            Transition::Stay => {}
            Transition::Follow { term, leader } => {
                let stepped_down = from == RoleName::Leader && leader.is_none();
                let lost_election = matches!(from, RoleName::PreCandidate | RoleName::Candidate);
                assert!(term > self.shared.term || stepped_down || lost_election);
                self.shared.enter_term(term);
                let follower = Follower::new(leader, self.shared.commit);
                self.become_role(Role::Follower(follower));
            }
            Transition::PreCampaign => {
                assert_ne!(from, RoleName::Leader, "a leader does not campaign");
                let candidate = PreCandidate::new(&mut self.shared);
                let next = candidate.result(&self.shared);
                self.become_role(Role::PreCandidate(candidate));
                self.transition(next);
            }
            Transition::Campaign { .. }
                if self.shared.roll_call.needs_leap(self.shared.log.last()) =>
            {
                self.leap(self.shared.term);
                self.transition(Transition::PreCampaign);
            }
            Transition::Campaign { transfer } => {
                let won_pre_vote = from == RoleName::PreCandidate;
                assert!(
                    transfer || won_pre_vote,
                    "a campaign needs a successful pre-vote or a transfer"
                );
                self.shared.enter_term(self.shared.term + 1);
                self.shared.vote = Some(self.shared.id());
                self.become_role(Role::Candidate(Candidate::new(transfer)));
            }
            Transition::Lead => {
                assert_eq!(from, RoleName::Candidate, "only a candidate becomes leader");
                assert!(
                    self.shared.is_hard_state_durable(),
                    "a leader's own vote is durable"
                );
                if self.shared.recovering.is_some() {
                    // A leader's log is complete by definition.
                    self.shared.end_recovery();
                }
                let leader = Leader::new(&mut self.shared);
                self.become_role(Role::Leader(leader));
            }
        }
    }

    fn become_role(&mut self, role: Role) {
        let old = std::mem::replace(&mut self.role, role);
        let lost = old.into_lost_reads(self.shared.id());
        self.shared.out.reads_lost.extend(lost);
        self.shared.restart_timer();
    }

    /// Passes a message of the present term to the role.
    pub(super) fn dispatch(&mut self, from: NodeId, body: Body) -> Transition {
        let shared: &mut SharedState = &mut self.shared;
        match &mut self.role {
            Role::Follower(role) => {
                role.step(shared, from, body);
                Transition::Stay
            }
            Role::PreCandidate(role) => role.step(shared, from, &body),
            Role::Candidate(role) => role.step(shared, from, &body),
            Role::Leader(role) => role.step(shared, from, body),
        }
    }

    /// Campaigns without a pre-vote because the leader transfers leadership. Does nothing if this replica
    /// knows by now that it takes no part in elections.
    pub(super) fn campaign_for_transfer(&mut self) {
        if matches!(self.role, Role::Follower(_)) && self.shared.may_campaign() {
            self.transition(Transition::Campaign { transfer: true });
        }
    }
}
