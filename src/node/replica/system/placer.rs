//! The leader of the system group changes the places of the data shards and its own voters, as their plans say for the members that it hears from.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::voters::{VoterChange, VoterChoice};
use crate::{
    env::{rare, task::watch},
    machine::{MemberHealth, MoveObstacle, PlacementChange, Reader, ShardCommand, since},
    node::replica::{
        group::RaftGroup,
        proposer::{Proposer, RequestStep},
        removal_polls::confirmed_followers,
    },
    raft::{Aim, MembershipChange, ReplicaStatus},
    types::{Index, NodeId, ShardId},
};

/// The number of election timeouts without a message after which a member counts as down. A move to it is then given up.
const DOWN_TIMEOUTS: usize = 20;

/// The state of a leader that places shards.
pub(super) struct Placer {
    reader: Reader,
    /// The members whose disks are nearly full.
    low_on_space: watch::Receiver<BTreeSet<NodeId>>,
    /// The number of ticks for which each follower has been silent.
    silent_ticks: BTreeMap<NodeId, usize>,
    /// The last entry with places that was proposed here.
    proposed: Index,
    /// The version of a settled placement and the health of the members, if these need no change.
    at_rest: Option<(u64, MemberHealth)>,
    /// The first shard that a leaving member cannot leave, with the reason.
    pub obstacle: Option<(ShardId, MoveObstacle)>,
    /// The standby that is called to vote, and the number of ticks since.
    called: Option<(NodeId, usize)>,
    /// The standbys that did not catch up when they were called, until none is called.
    passed_over: BTreeSet<NodeId>,
}

impl Placer {
    /// Creates the state of a replica that starts.
    pub fn new(reader: Reader, low_on_space: watch::Receiver<BTreeSet<NodeId>>) -> Self {
        Placer {
            reader,
            low_on_space,
            silent_ticks: BTreeMap::new(),
            proposed: 0,
            at_rest: None,
            obstacle: None,
            called: None,
            passed_over: BTreeSet::new(),
        }
    }

    /// Proposes the next change of places, if one is due. A `successor` is to lead the system group.
    pub fn tick(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        successor: Option<NodeId>,
    ) {
        if !group.is_leader() || !group.has_applied_own_term() {
            self.proposed = 0;
            group.raft.call_standby(None);
            return self.silent_ticks.clear();
        }
        let status = group.raft.status();
        let health = self.health(group, &status);
        self.choose_voters(group, &status, &health, successor);
        if self.proposed > group.applied() {
            return;
        }
        let placement = self.reader.with_order(|order| {
            let placement = order.placement();
            let is_same =
                |(version, known): &(u64, _)| *version == placement.version() && *known == health;
            let is_due = !self.at_rest.as_ref().is_some_and(is_same) && !order.is_handing_over();
            is_due.then(|| placement.clone())
        });
        let Some(placement) = placement.flatten() else {
            return;
        };
        self.obstacle = placement.obstacle_of_departure(&health);
        let Some(change) = placement.plan(&health) else {
            self.at_rest = (placement.is_settled()).then_some((placement.version(), health));
            return;
        };
        if let PlacementChange::Place(_, places) = &change {
            for (shard, place) in places {
                let before = &placement.shard(*shard).place.nodes;
                if *before != place.nodes {
                    let [from, to] = [before, &place.nodes]
                        .map(|nodes| Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(" "));
                    tracing::info!("{shard}: moving from {from} to {to}");
                }
            }
        }
        let command = ShardCommand::Placement(change).encode();
        if let RequestStep::Proposed(at) = proposer.propose(group, command) {
            self.proposed = at.index;
        }
    }

    /// Takes the next step to the wanted voters of the system group.
    fn choose_voters(
        &mut self,
        group: &mut RaftGroup,
        status: &ReplicaStatus,
        health: &MemberHealth,
        successor: Option<NodeId>,
    ) {
        let own = group.outbox.node;
        self.passed_over
            .retain(|id| group.raft.membership().is_standby(*id));
        let mut answering = &confirmed_followers(status) - &self.passed_over;
        answering.insert(own);
        let change = self.reader.with_order(|order| {
            let choice = VoterChoice {
                membership: group.raft.membership(),
                placement: order.placement(),
                health,
                answering,
                needed: successor.into_iter().chain([own]).collect(),
            };
            choice.next_change()
        });
        let mut called = None;
        match change.flatten() {
            Some(VoterChange::Call(id)) => called = Some(id),
            Some(VoterChange::Dismiss(id)) if group.can_do_without(id) => {
                let change = MembershipChange::AddLearner(id, Aim::STANDBY);
                // Refused while another change is in progress.
                if group
                    .raft
                    .propose_membership(&[change], Bytes::new())
                    .is_ok()
                {
                    rare::probe("a voter of shard 0 became a standby");
                    tracing::info!("{id} stops voting in shard 0");
                }
            }
            Some(VoterChange::Dismiss(_)) | None => {}
        }
        group.raft.call_standby(called);
        let before = self.called.filter(|(id, _)| Some(*id) == called);
        self.called = called.map(|id| (id, before.map_or(0, |(_, ticks)| ticks + 1)));
        match self.called {
            Some((id, ticks)) if ticks > DOWN_TIMEOUTS * group.limits.election_ticks as usize => {
                self.passed_over.insert(id);
            }
            Some(_) => {}
            None => self.passed_over.clear(),
        }
    }

    /// Counts a tick of silence, and returns the state of the members. A new leader counts from 0.
    fn health(&mut self, group: &RaftGroup, status: &ReplicaStatus) -> MemberHealth {
        let timeouts = rare::bound("the silence of a member that is down", DOWN_TIMEOUTS, 2);
        let ticks_max = timeouts * group.limits.election_ticks as usize;
        let followers = &status.progress;
        self.silent_ticks.retain(|id, _| followers.contains_key(id));
        for (id, follower) in followers {
            let ticks = self.silent_ticks.entry(*id).or_default();
            *ticks = if follower.active { 0 } else { *ticks + 1 };
        }
        let own = group.outbox.node;
        let down_s = |ticks: usize| {
            (ticks >= ticks_max).then(|| ticks as u64 * group.limits.tick_ms / 1_000)
        };
        let others = (self.silent_ticks.iter()).map(|(id, ticks)| (*id, down_s(*ticks)));
        let mut health = MemberHealth {
            system_leader: Some(own),
            are_copying: self.reader.with_order(|order| order.next_map().is_some()) == Some(true),
            ..MemberHealth::seen_by(own, &self.reader, &self.low_on_space.borrow(), others)
        };
        if self.reader.cluster_version() >= since::LOAD_REPORTS {
            group.findings.loads.lock().complete(&mut health);
        }
        health
    }
}
