//! Changes of members that have to wait for the data shards, on the leader of the system group.
//!
//! A node stops when it is removed from the system group. If it still voted in a shard, that shard could lose its quorum for good.
//! So a removal first has the member leave all shards, and a learner is promoted only when no shard waits for it.

use std::collections::BTreeSet;

use super::voters::awaits_standby;
use crate::{
    cluster::Reason,
    machine::{MoveObstacle, PlacementChange, Reader, ShardCommand, ShardOrder},
    node::replica::{
        group::RaftGroup,
        proposer::{Proposer, RequestStep},
    },
    raft::Aim,
    types::{Index, NodeId, ShardId},
};

/// The number of election timeouts without a move and without a request for its removal after which a member returns to the shards.
const LAPSE_TIMEOUTS: u32 = 100;

/// The same for either of the two, after which the departure of another member takes its place. Two that took turns would pass
/// their replicas back and forth.
const TURN_TIMEOUTS: u32 = 10;

/// The members that are leaving the data shards.
pub(super) struct Departures {
    reader: Reader,
    /// The last entry with such members that was proposed here.
    proposed: Index,
    /// The number of ticks since the present departure was asked for, and since a shard has moved for it.
    unasked_ticks: u32,
    still_ticks: u32,
}

impl Departures {
    /// Creates the state of a replica that starts.
    pub fn new(reader: Reader) -> Self {
        Departures {
            reader,
            proposed: 0,
            unasked_ticks: 0,
            still_ticks: 0,
        }
    }

    /// Returns the index of the last departure that was proposed here.
    pub fn proposed(&self) -> Index {
        self.proposed
    }

    /// Returns the reason why these members cannot be removed yet, and has them leave the shards. `None` if they can.
    /// The `active` members have lately answered this leader. The `obstacle` names a shard that the leaving ones cannot leave.
    pub fn delays(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        removed: BTreeSet<NodeId>,
        active: &BTreeSet<NodeId>,
        obstacle: Option<(ShardId, MoveObstacle)>,
    ) -> Option<Reason> {
        let is_answered = removed.iter().all(|id| group.can_do_without(*id));
        let poll = (!is_answered).then_some(Reason::UnansweredPoll);
        let has_begun = |order: &ShardOrder| removed.is_subset(order.placement().leaving());
        if !is_answered && self.reader.with_order(has_begun) != Some(true) {
            return poll;
        }
        // A departure outlasts many polls, and says more than one that has just begun.
        self.leave_shards(group, proposer, removed, active, obstacle)
            .or(poll)
    }

    /// Has these members leave the shards, and returns the reason why they have not yet.
    fn leave_shards(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        mut removed: BTreeSet<NodeId>,
        active: &BTreeSet<NodeId>,
        obstacle: Option<(ShardId, MoveObstacle)>,
    ) -> Option<Reason> {
        if removed.is_empty() {
            return None;
        }
        let waits = |cause: &str| Some(Reason::RemovalWaits(cause.to_owned()));
        if self.reader.phase().is_splitting() {
            return waits("the cluster is being split: wait for that, or cancel it");
        }
        // First: the order is at least as new as what Raft knows to be applied.
        let is_applied = self.is_applied(group);
        let placement = self.reader.with_order(|order| order.placement().clone())?;
        // The replicas of a lost successor cannot return to the lost member that it was to replace. So that one leaves too.
        for (id, aim) in group.raft.membership().true_learners() {
            if let Aim::Replace(old) = aim
                && removed.contains(&id)
                && !active.contains(&old)
                && (!placement.is_without(id) || placement.leaving().contains(&old))
            {
                removed.insert(old);
            }
        }
        let are_leaving = *placement.leaving() == removed;
        let have_left = removed.iter().all(|id| placement.is_without(*id));
        let is_free = placement.leaving().is_empty();
        // The moves off a member that is down restore the spare replicas of their shards.
        let is_rescue = !placement.leaving().is_subset(active) && removed.is_subset(active);
        let unasked_ticks = if is_rescue { 0 } else { self.unasked_ticks };
        let idle_ticks = unasked_ticks.max(self.still_ticks);
        if !are_leaving && !is_free && idle_ticks < TURN_TIMEOUTS * group.limits.election_ticks {
            return waits("another member leaves the shards first: see `sicli shard list`");
        }
        self.unasked_ticks = 0;
        if is_applied && !are_leaving {
            self.propose(group, proposer, removed);
        }
        if let Some((ShardId(shard), obstacle)) = obstacle.filter(|_| are_leaving && !have_left) {
            let remedy = obstacle.remedy();
            return waits(&format!(
                "its replica of shard {shard} cannot move, because {obstacle}: {remedy}"
            ));
        }
        if !(is_applied && are_leaving && have_left) {
            return waits(
                "its replicas are still moving, which needs a majority of each shard: see `sicli shard list`",
            );
        }
        if awaits_standby(group.raft.membership(), &placement, active) {
            return waits(
                "a standby has to take over its vote in shard 0: see `sicli shard list`, start or remove the standbys that are \
                 down or lag",
            );
        }
        None
    }

    /// Holds back the learners that shards wait for, and ends a departure that nobody asks for any more.
    pub fn tick(&mut self, group: &mut RaftGroup, proposer: &mut Proposer) {
        // After a restart, the log may have a split that the state does not show yet.
        let is_behind = !group.has_applied_own_term();
        let is_applied = self.is_applied(group);
        let is_splitting = self.reader.phase().is_splitting();
        let is_held = |(id, aim): &(NodeId, Aim)| {
            let is_ready = |order: &ShardOrder| order.placement().is_ready_for(*id, *aim);
            let is_ready = self
                .reader
                .with_order(|order| is_applied && is_ready(order));
            is_behind || is_splitting || is_ready == Some(false)
        };
        let learners = group.raft.membership().true_learners();
        let held = Vec::from_iter(learners.filter(is_held).map(|(id, _)| id));
        group.raft.hold_learners(held);
        let is_settled = self.reader.with_order(|order| {
            let placement = order.placement();
            (!placement.leaving().is_empty()).then(|| placement.is_settled())
        });
        let (unasked, still) = (
            self.unasked_ticks.saturating_add(1),
            self.still_ticks.saturating_add(1),
        );
        (self.unasked_ticks, self.still_ticks) =
            match is_settled.flatten().filter(|_| group.is_leader()) {
                Some(true) => (unasked, still),
                Some(false) => (unasked, 0),
                None => (0, 0),
            };
        if self.unasked_ticks.min(self.still_ticks) > LAPSE_TIMEOUTS * group.limits.election_ticks {
            self.propose(group, proposer, BTreeSet::new());
        }
    }

    /// Returns true if the applied state has all departures in the log.
    fn is_applied(&self, group: &RaftGroup) -> bool {
        group.has_applied_own_term()
            && self.proposed.min(group.raft.brief().last.index) <= group.applied()
    }

    fn propose(&mut self, group: &mut RaftGroup, proposer: &mut Proposer, nodes: BTreeSet<NodeId>) {
        let command = ShardCommand::Placement(PlacementChange::Leave(nodes)).encode();
        if let RequestStep::Proposed(at) = proposer.propose(group, command) {
            (self.proposed, self.still_ticks) = (at.index, 0);
        }
    }
}
