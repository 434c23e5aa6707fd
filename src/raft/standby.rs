//! Standbys: full members that do not vote for now, so that a large cluster has a small quorum.
//!
//! A standby is a learner that its leader can *call* to vote. No commit waits for it, so it writes its log in large batches, and
//! applies committed entries before they are on its disk. After a crash its state machine may be ahead of its log, as after a
//! snapshot. It still acknowledges only what is durable, so it can become a voter at any time.
//!
//! [`Aim`] is released and cannot grow. So a standby has the aim to replace node 0, which no membership contains. Member lists show
//! [`Membership::of_full_members`] instead.

use std::collections::BTreeSet;

use super::role::Role;
use super::shared::SharedState;
use super::{Aim, Membership, Raft};
use crate::types::NodeId;

/// The number of election timeouts after which a standby writes its entries, however few.
const DEFERRAL_TIMEOUTS: u32 = 8;

/// The size at which it writes them, in bytes. The leader's window has room for more.
const DEFERRED_BYTES_MAX: u64 = 64 << 10;

#[doc(hidden)]
impl Aim {
    /// The aim of a standby.
    pub const STANDBY: Aim = Aim::Replace(NodeId(0));

    /// Returns the member whose place a learner with this aim takes; `None` also for a standby.
    pub fn replaces(self) -> Option<NodeId> {
        match self {
            Aim::STANDBY | Aim::Stay | Aim::Vote => None,
            Aim::Replace(old) => Some(old),
        }
    }
}

#[doc(hidden)]
impl Membership {
    /// Returns whether a member is a standby.
    pub fn is_standby(&self, id: NodeId) -> bool {
        self.learners.get(&id) == Some(&Aim::STANDBY)
    }

    /// Returns the standbys.
    pub fn standbys(&self) -> BTreeSet<NodeId> {
        let learners = self.learners.keys().copied();
        learners.filter(|id| self.is_standby(*id)).collect()
    }

    /// Returns the learners that are no standbys, with their aims.
    pub fn true_learners(&self) -> impl Iterator<Item = (NodeId, Aim)> {
        let learners = self.learners.iter().map(|(id, aim)| (*id, *aim));
        learners.filter(|(_, aim)| *aim != Aim::STANDBY)
    }

    /// Returns the membership in which the standbys count as voters.
    pub fn of_full_members(&self) -> Membership {
        let mut full = self.clone();
        let standbys = self.standbys();
        full.learners.retain(|id, _| !standbys.contains(id));
        full.voters.extend(&standbys);
        if self.is_joint() {
            full.outgoing.extend(standbys);
        }
        full
    }
}

impl SharedState {
    /// Returns whether this replica is a standby, as far as it knows.
    pub(super) fn is_standby(&self) -> bool {
        self.membership().is_standby(self.id())
    }
}

#[doc(hidden)]
impl Raft {
    /// Has this standby, and no other, promoted as soon as it has caught up.
    pub fn call_standby(&mut self, standby: Option<NodeId>) {
        self.shared.called_standby = standby;
    }

    /// Ends the deferral of the entries that this standby has received.
    pub(super) fn answer_call(&mut self) {
        if let Role::Follower(follower) = &mut self.role {
            follower.leave_stream();
        }
    }

    /// Sends these standbys no entries and no commit index with the next output, unless they are called or have lost the stream.
    pub fn hold_standbys(&mut self, standbys: Vec<NodeId>) {
        self.shared.held_standbys = standbys;
    }

    /// Returns whether this replica has entries to write that can wait. They cannot once its leader may wait for an answer.
    pub fn defers_writing(&self) -> bool {
        let (Role::Follower(follower), shared) = (&self.role, &self.shared) else {
            return false;
        };
        if !shared.is_standby() || !follower.is_streamed_to() || shared.recovering.is_some() {
            return false;
        }
        let config = &shared.config;
        let last = shared.log.last().index;
        let Some(ticks) = shared.disk.waiting_ticks(shared.hard_state(), last) else {
            return false;
        };
        let durable = shared.disk.durable();
        let bytes_max = DEFERRED_BYTES_MAX.min(config.inflight_bytes_max as u64 / 2);
        ticks < DEFERRAL_TIMEOUTS * config.election_ticks
            && last - durable < config.inflight_max as u64 / 2
            && shared.log.bytes_between(durable, last) < bytes_max
    }
}
