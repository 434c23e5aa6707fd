//! Membership changes, as performed by the leader (thesis §4).
//!
//! There is one change at a time. The next is refused until the last one is committed and, if it was joint,
//! has ended. No change begins before the leader has committed an entry of its own term. It might otherwise
//! not know of a change that a predecessor made, and two changes of one voter each that do not know of each
//! other can have majorities without a common member.
//!
//! A joint membership is ended by the leader itself, whichever replica leads when it is committed. A learner
//! with an aim goes through catch-up rounds (thesis §4.2.1). A round ends when the learner has the entries
//! that the log held at its beginning. If a round takes less than an election timeout, the rest will take no
//! longer, and the group will hardly wait for its new voter. The number of rounds is not limited: a learner
//! that stays slow stays a learner, which costs no other replica anything.
//!
//! A learner that recovers from a loss of entries is not promoted either. It refuses every vote until a leader
//! has ended its recovery, so a group that needs its vote could never elect one. Its recovery request begins a
//! new round, and it acknowledges nothing before that request is answered.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::leader::Leader;
use super::notice::NoticeBody;
use super::progress::Progress;
use super::role::Transition;
use super::shared::SharedState;
use super::{Aim, Membership, MembershipChange, MembershipError, Payload};
use crate::types::{Index, LogPosition, NodeId};

/// A catch-up round of a learner.
#[derive(Clone, Copy, Debug)]
pub(super) struct CatchUpRound {
    /// The last index of the log when the round began.
    end: Index,
    ticks: u32,
}

impl Leader {
    /// Begins a membership change.
    pub fn reconfigure(
        &mut self,
        shared: &mut SharedState,
        changes: &[MembershipChange],
        context: Bytes,
    ) -> Result<LogPosition, MembershipError> {
        if !self.can_change_membership(shared) || self.is_transferring_leadership() {
            return Err(MembershipError::Busy);
        }
        let next = shared.membership().changed(changes);
        let next = next.map_err(MembershipError::Unsound)?;
        Ok(self.append_membership(shared, next, context))
    }

    /// Returns whether the last change is complete and this leader knows it.
    fn can_change_membership(&self, shared: &SharedState) -> bool {
        self.has_committed_in_term(shared)
            && shared.is_membership_committed()
            && !shared.membership().is_joint()
    }

    fn append_membership(
        &mut self,
        shared: &mut SharedState,
        next: Membership,
        context: Bytes,
    ) -> LogPosition {
        let before = shared.membership().members();
        let at = self.append(shared, Payload::of_membership(next, context));
        self.update_peers(shared, &before);
        at
    }

    /// Adds the progress of new members. Removed members keep theirs for a while, so that they learn of their
    /// removal.
    fn update_peers(&mut self, shared: &SharedState, before: &BTreeSet<NodeId>) {
        let members = shared.membership().members();
        self.peers
            .retain(|id, _| members.contains(id) || before.contains(id));
        let next = shared.log.last().index + 1;
        for id in members.into_iter().filter(|id| *id != shared.id()) {
            self.peers.entry(id).or_insert_with(|| Progress::new(next));
        }
        self.removal_notice_ticks = 0;
    }

    /// Continues a change once the current membership is committed: ends a joint one, and steps down if this
    /// replica is no voter any more, with a leadership transfer if a successor is available.
    pub fn finish_membership_change(&mut self, shared: &mut SharedState) -> Transition {
        if !self.has_committed_in_term(shared) || !shared.is_membership_committed() {
            return Transition::Stay;
        }
        if shared.membership().is_joint() {
            let next = shared.membership().without_outgoing();
            self.append_membership(shared, next, Bytes::new());
            return Transition::Stay;
        }
        if shared.is_voter()
            || self.is_transferring_leadership()
            || self.start_transfer(shared, None).is_ok()
        {
            return Transition::Stay;
        }
        shared.step_down()
    }

    /// Advances the timers of removed members and catching-up learners by one tick.
    pub fn tick_members(&mut self, shared: &mut SharedState) {
        if shared.is_membership_committed() {
            self.removal_notice_ticks = self.removal_notice_ticks.saturating_add(1);
        }
        if self.removal_notice_ticks == shared.config.election_ticks {
            let members = shared.membership();
            self.peers.retain(|id, _| members.contains(*id));
        }
        if let Some(id) = self.caught_up(shared) {
            let changes = shared.membership().promotion(id);
            // Refused while another change is in progress. A later round leads to the next attempt.
            let _ = self.reconfigure(shared, &changes, Bytes::new());
        } else if let Some(id) = shared.called_standby
            && (self.peers.get(&id)).is_some_and(|peer| peer.matched() < shared.log.last().index)
        {
            shared.notify(id, NoticeBody::Call);
        }
    }

    /// Returns a learner with an aim that has caught up, and may be promoted.
    fn caught_up(&mut self, shared: &SharedState) -> Option<NodeId> {
        let membership = shared.membership();
        let hopeful = |id: &NodeId| {
            let is_held =
                shared.held_learners.contains(id) || shared.unverified_learners.contains(id);
            let is_wanted = !membership.is_standby(*id) || shared.called_standby == Some(*id);
            let replaces = |old: NodeId| old != shared.id() && membership.is_voter(old);
            let is_barred = shared.keeps_voters
                && matches!(membership.learners.get(id), Some(Aim::Replace(old)) if replaces(*old));
            !membership.promotion(*id).is_empty() && is_wanted && !is_held && !is_barred
        };
        self.rounds.retain(|id, _| hopeful(id));
        let last = shared.log.last().index;
        let mut found = None;
        for id in membership.learners.keys().filter(|id| hopeful(id)) {
            let begin = CatchUpRound {
                end: last,
                ticks: 0,
            };
            let round = self.rounds.entry(*id).or_insert(begin);
            round.ticks += 1;
            let peer = self.peers.get(id);
            if peer.is_some_and(|peer| peer.is_active() && peer.matched() >= round.end) {
                // A standby takes its time to write, but not to receive.
                let is_sent = peer.is_some_and(|peer| peer.next() > last);
                if round.ticks <= shared.election_timeout.ticks()
                    || is_sent && membership.is_standby(*id)
                {
                    found = found.or(Some(*id));
                }
                *round = begin;
            }
        }
        found
    }
}
