//! The followers that a leader may count on when a voter is to stop voting.
//!
//! Such a change takes effect before it is committed, and cannot be undone without a majority of the remaining voters. Raft's view
//! of activity does not suffice for that: it lags by up to two election timeouts, and a new leader takes all followers for active.
//! So the first attempt only begins a *poll*, and later ones count the followers that have answered a heartbeat sent since. Other messages prove
//! nothing: they may have been on their way while their sender died.

use std::collections::{BTreeMap, BTreeSet};

use super::group::RaftGroup;
use crate::{
    raft::{Membership, ReplicaStatus},
    types::NodeId,
};

/// The number of election timeouts for which the answers in a poll count.
const POLL_TIMEOUTS: u32 = 4;

/// The polls in progress, by the voter that is to stop voting.
#[derive(Default)]
pub(crate) struct RemovalPolls(BTreeMap<NodeId, RemovalPoll>);

struct RemovalPoll {
    /// The time at which it began, in microseconds.
    began_us: u64,
    /// The number of ticks since it began.
    ticks: u32,
    /// The peers that have answered a heartbeat of that time.
    answered: BTreeSet<NodeId>,
}

impl RemovalPolls {
    /// Records the answer of a peer to a heartbeat that was sent at this time.
    pub(super) fn record(&mut self, from: NodeId, sent_us: u64) {
        for poll in self.0.values_mut().filter(|it| it.began_us <= sent_us) {
            poll.answered.insert(from);
        }
    }

    /// Counts a tick, and ends the polls that are too old.
    pub(super) fn tick(&mut self, election_ticks: u32) {
        self.0.retain(|_, poll| {
            poll.ticks += 1;
            poll.ticks < POLL_TIMEOUTS * election_ticks
        });
    }
}

impl RaftGroup {
    /// Returns true if a member has no vote, or if a majority of the other voters has answered since an earlier call for it.
    pub(super) fn can_do_without(&mut self, member: NodeId) -> bool {
        let mut voters = self.raft.membership().voters.clone();
        if !voters.remove(&member) {
            return true;
        }
        let began_us = self.now_us();
        let poll = self.removal_polls.0.entry(member).or_insert(RemovalPoll {
            began_us,
            ticks: 0,
            answered: BTreeSet::new(),
        });
        let mut present = confirmed_followers(&self.raft.status());
        present.retain(|id| poll.answered.contains(id));
        present.insert(self.outbox.node);
        Membership::of_voters(voters).has_quorum(|id| present.contains(&id))
    }
}

/// Returns the followers that are active, and have acknowledged an entry of this leader.
pub(super) fn confirmed_followers(status: &ReplicaStatus) -> BTreeSet<NodeId> {
    let peers = status.progress.iter();
    let confirmed = peers.filter(|(_, peer)| peer.active && peer.matched > 0);
    confirmed.map(|(id, _)| *id).collect()
}
