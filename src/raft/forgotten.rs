//! Forgotten voters: a replica on a copy of its directory from before its group grew.
//!
//! Such a replica counts by a membership that is too small. Alone, it even is a quorum, so it elects itself and commits a second
//! history. Terms cannot decide between the two, because it has leapt (`leap.rs`). The later committed membership decides.
//!
//! A leader or a sole voter asks for a report when a replica outside its log leads or campaigns. A follower that contradicts its
//! leader sends one unasked. The reported membership is the later one if it has all of this replica's voters, and one more that
//! votes nowhere in this log. If this log also lacks the committed entry of the report:
//!
//! | this replica | consequence |
//! |---|---|
//! | has committed a history that would win by its terms | it is outvoted, and its node replaces its log |
//! | is the only voter, and has a history that would lose | it has lost entries: it stops leading, and the others restore its log |
//! | has other voters, and has committed nothing later | it may merely lag, and the usual rules apply |
//!
//! The others may also have forgotten a *removal*, and follow the removed member. A node that remembers the removal rejects that
//! leader, so no entry reaches it. It asks its voters for reports instead. Ids are not used again, so a later committed
//! membership with that member belongs to another history, which has outvoted this one.

use super::role::Role;
use super::shared::SharedState;
use super::{Base, Body, LogConflict, Membership, Message, Notice, NoticeBody, Raft};
use crate::types::{LogPosition, NodeId};

impl SharedState {
    /// Returns whether this replica is the only voter, as far as it knows.
    pub fn is_only_voter(&self) -> bool {
        self.membership().electors().eq([self.id()])
    }

    /// Returns whether a membership has all present voters, and one that this log does not know as a voter.
    fn is_superseded_by(&self, other: &Membership) -> bool {
        let has_voted = |id| self.log.memberships_since(0).any(|it| it.is_voter(id));
        self.membership().electors().all(|id| other.is_voter(id))
            && other.electors().any(|id| !has_voted(id))
    }
}

impl Raft {
    /// Asks the sender of a message for its report, if it may know voters that this replica has forgotten.
    pub(super) fn inquire_of_stranger(&mut self, message: &Message) {
        let shared = &mut self.shared;
        let decides = shared.is_only_voter() || matches!(self.role, Role::Leader(_));
        let is_voter = match message.body {
            Body::Append { .. } | Body::Heartbeat { .. } => true,
            Body::PreVote { last } => message.term > last.term,
            _ => false,
        };
        let is_known = |it: &Membership| it.is_voter(message.from);
        if is_voter && decides && !shared.log.memberships_since(0).any(is_known) {
            shared.inquire(message.from);
        }
    }

    /// Gives way if a peer has committed a later membership in a history that this replica lacks.
    pub(super) fn compare_memberships(&mut self, peer: NodeId, committed: &Base) {
        let shared = &mut self.shared;
        let at = committed.at;
        let differs = |own: Base| own.membership != committed.membership;
        let lacks = shared.log.lacks(at) || shared.log.base_at(at.index).is_some_and(differs);
        if !lacks || !shared.is_voter() || !shared.is_superseded_by(&committed.membership) {
            return;
        }
        // A sole voter commits whatever it has.
        let own = match shared.is_only_voter() {
            true => shared.log.last(),
            false => shared.committed(),
        };
        if own >= at {
            self.give_way(peer, own);
        } else if shared.is_only_voter() {
            shared.begin_recovery();
            self.resume_following();
        }
    }

    /// Records that the history of a peer has outvoted the entry `own`.
    fn give_way(&mut self, peer: NodeId, own: LogPosition) {
        self.shared.report_conflict(LogConflict {
            at: own,
            peer: Some(peer),
            is_outvoted: true,
        });
        self.resume_following();
    }

    fn resume_following(&mut self) {
        if !matches!(self.role, Role::Follower(_)) {
            self.transition(self.shared.step_down());
        }
    }
}

#[doc(hidden)]
impl Raft {
    /// Asks the other voters for their reports now and then, if no leader has emerged. To be called once in every tick.
    pub fn inquire_of_voters(&mut self) {
        let shared = &mut self.shared;
        if shared.is_due_to_ask() {
            shared.inquire_of_others(shared.membership().electors().collect());
        }
    }

    /// Gives way if a notice reports a later committed membership with a member that `was_removed` for good.
    pub fn compare_removals(&mut self, notice: &Notice, was_removed: impl Fn(NodeId) -> bool) {
        let NoticeBody::Report { report, .. } = &notice.body else {
            return;
        };
        let own = self.shared.committed();
        let Base { at, membership } = &report.committed;
        if self.has_leader() || *at <= own || !self.is_plausible(at.term) {
            return;
        }
        let is_member = |id| {
            self.base_at(own.index)
                .is_some_and(|it| it.membership.contains(id))
        };
        let has_returned = |id| was_removed(id) && !is_member(id);
        if membership.members().into_iter().any(has_returned) {
            self.give_way(notice.from, own);
        }
    }
}
