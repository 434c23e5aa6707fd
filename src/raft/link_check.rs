//! The check that large packets pass between a leader and a quorum, in both directions.
//!
//! A leader whose links pass only small ones may never [stall](super::stall): it gets no large request to commit, or commits short
//! entries while a follower that lags gets none. So it exchanges a padded notice with the voters now and then. If no quorum answers, it
//! steps down as after a stall. The bad link of one follower deposes no leader.

use std::collections::BTreeSet;

use super::role::Role;
use super::shared::SharedState;
use super::{NoticeBody, Raft};
use crate::types::NodeId;

/// The number of election timeouts between two checks.
const INTERVAL_TIMEOUTS: u64 = 40;

/// A leader's check of its links.
#[derive(Debug, Default)]
pub(super) struct LinkCheck {
    /// The ticks since the last check ended.
    ticks: u64,
    /// The voters that have answered in the present one.
    answered: BTreeSet<NodeId>,
}

impl LinkCheck {
    /// Counts a tick, and sends the probes that are due. Returns whether the leader has to step down.
    pub fn has_failed(&mut self, shared: &mut SharedState) -> bool {
        self.ticks = if shared.checks_links {
            self.ticks + 1
        } else {
            0
        };
        let timeout = u64::from(shared.config.election_ticks);
        let Some(waited) = self.ticks.checked_sub(INTERVAL_TIMEOUTS * timeout) else {
            // A late answer says nothing about the next check.
            self.answered.clear();
            return false;
        };
        let has_answered = |id| id == shared.id() || self.answered.contains(&id);
        if shared.membership().has_quorum(has_answered) {
            *self = LinkCheck::default();
        } else if waited >= shared.stall_patience(0) {
            shared.record_stall();
            return true;
        } else if waited.is_multiple_of(timeout) {
            let voters = shared.membership().electors();
            for voter in Vec::from_iter(voters.filter(|id| !has_answered(*id))) {
                shared.notify(voter, NoticeBody::Probe);
            }
        }
        false
    }
}

#[doc(hidden)]
impl Raft {
    /// Sets whether this replica checks its links when it leads. All members must know the notices then.
    pub fn check_links(&mut self, checks: bool) {
        self.shared.checks_links = checks;
    }

    /// Records the answer to a probe.
    pub(super) fn probe_answered(&mut self, from: NodeId) {
        if let Role::Leader(leader) = &mut self.role
            && leader.peers.contains_key(&from)
        {
            leader.links.answered.insert(from);
        }
    }
}
