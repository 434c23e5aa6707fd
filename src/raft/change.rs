//! Membership changes as pure functions from one membership to the next.

use std::collections::BTreeSet;

use super::{Aim, Membership};
use crate::types::NodeId;

/// One step of a membership change. Steps that are proposed together take effect together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// Adds a learner, or changes the aim of one.
    AddLearner(NodeId, Aim),
    /// Adds a voter, or promotes a learner, whether it has caught up or not.
    AddVoter(NodeId),
    /// Turns a voter into a learner that stays one.
    Demote(NodeId),
    /// Removes a voter or a learner.
    Remove(NodeId),
}

impl Membership {
    /// Applies `changes`. The result takes effect at once if the voters differ by at most one, since any two
    /// majorities then share a member (thesis §4.1). Otherwise it is a joint membership (thesis §4.3).
    ///
    /// Errors: the reason why the changes cannot be made. Panics on a joint membership, which must be left
    /// first.
    pub(super) fn changed(&self, changes: &[MembershipChange]) -> Result<Membership, &'static str> {
        assert!(!self.is_joint(), "a change during a joint membership");
        let mut next = self.clone();
        for change in changes {
            next.change(*change)?;
        }
        next.correct_aims();
        if next == *self {
            return Err("it changes nothing");
        }
        if next.voters.is_empty() {
            return Err("no voter would remain");
        }
        if self.voters.symmetric_difference(&next.voters).count() > 1 {
            next.outgoing = self.voters.clone();
        }
        next.check()?;
        Ok(next)
    }

    /// Returns the membership that a joint one leads to: the same without the outgoing voters.
    pub(super) fn without_outgoing(&self) -> Membership {
        Membership {
            outgoing: BTreeSet::new(),
            ..self.clone()
        }
    }

    /// Returns the changes that promote a learner according to its aim; none if it stays a learner.
    pub(super) fn promotion(&self, learner: NodeId) -> Vec<MembershipChange> {
        match self.learners.get(&learner) {
            None | Some(Aim::Stay) => Vec::new(),
            Some(&(Aim::Vote | Aim::STANDBY)) => vec![MembershipChange::AddVoter(learner)],
            Some(Aim::Replace(old)) => vec![
                MembershipChange::AddVoter(learner),
                MembershipChange::Remove(*old),
            ],
        }
    }

    fn change(&mut self, change: MembershipChange) -> Result<(), &'static str> {
        let done = match change {
            MembershipChange::AddLearner(id, Aim::STANDBY) => {
                self.learners.insert(id, Aim::STANDBY);
                self.voters.remove(&id)
            }
            MembershipChange::AddLearner(id, _) if self.voters.contains(&id) => {
                return Err("a voter cannot be added as a learner");
            }
            MembershipChange::AddLearner(id, aim) => {
                self.learners.insert(id, aim);
                match aim {
                    Aim::Replace(old) => self.voters.contains(&old) || self.is_standby(old),
                    Aim::Stay | Aim::Vote => true,
                }
            }
            MembershipChange::AddVoter(id) => {
                self.learners.remove(&id);
                self.voters.insert(id)
            }
            MembershipChange::Demote(id) => {
                self.learners.insert(id, Aim::Stay);
                self.voters.remove(&id)
            }
            MembershipChange::Remove(id) => {
                self.voters.remove(&id) || self.learners.remove(&id).is_some()
            }
        };
        let refusal = match change {
            MembershipChange::AddLearner(..) => "only a voter can be replaced",
            MembershipChange::AddVoter(_) => "the node is a voter already",
            MembershipChange::Demote(_) => "the node is not a voter",
            MembershipChange::Remove(_) => "the node is not a member",
        };
        done.then_some(()).ok_or(refusal)
    }

    /// Turns the aim to replace a voter that is gone by now into the aim to vote.
    fn correct_aims(&mut self) {
        let voters = &self.voters | &self.standbys();
        for aim in self
            .learners
            .values_mut()
            .filter(|aim| **aim != Aim::STANDBY)
        {
            if matches!(aim, Aim::Replace(old) if !voters.contains(old)) {
                *aim = Aim::Vote;
            }
        }
    }
}
