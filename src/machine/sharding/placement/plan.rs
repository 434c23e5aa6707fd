//! The next change of the places, as a pure function.
//!
//! In the order of urgency: each shard gets its number of replicas on nodes that stay, its replicas get different zones, the nodes
//! get equal numbers of replicas, and equal numbers of leaders. Each move for balance lowers the number of replicas that share a
//! zone, or else the sum of the squared loads, so the moves end. A node that is merely down keeps its replicas, until it counts as lost. A
//! node without space keeps them too, and gets no others.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

use super::{PlacedShard, PlacementChange, REPLICA_COUNTS, ShardPlace, ShardPlacement};
use crate::{
    env::rare,
    raft::{Aim, Membership},
    types::{NodeId, ShardId},
};

/// The most shards that gain a node at a time, for any reason but balance. For balance it is one.
const REPAIRS_MAX: usize = 4;

/// The state of the members, as the leader of the system group sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberHealth {
    /// Those that are up.
    pub active: BTreeSet<NodeId>,
    /// Those with an alarm for lack of space.
    pub full: BTreeSet<NodeId>,
    /// Those that have been down for so long that their replicas are rebuilt.
    pub lost: BTreeSet<NodeId>,
    /// True while they copy keys for a split, which waits for all moves. None begins for balance then.
    pub are_copying: bool,
}

/// The places while they are being planned.
struct Planner<'a> {
    placement: &'a ShardPlacement,
    places: Vec<ShardPlace>,
    /// The members that may keep replicas.
    eligible: BTreeSet<NodeId>,
    /// Those of them that may get further ones.
    available: BTreeSet<NodeId>,
    health: &'a MemberHealth,
    /// The number of places that name each node.
    loads: BTreeMap<NodeId, usize>,
}

impl ShardPlacement {
    /// Returns the next change of places; `None` if none is due.
    pub fn plan(&self, health: &MemberHealth) -> Option<PlacementChange> {
        let mut planner = Planner::new(self, health);
        planner.repair();
        let may_balance = self.is_settled() && !health.are_copying;
        if may_balance && planner.changes().is_none() && planner.balance().is_none() {
            while planner.even_out_leaders().is_some() {}
        }
        planner.changes()
    }

    /// Returns the members that may keep replicas. Members that are to stay learners store nothing.
    pub fn eligible(&self) -> BTreeSet<NodeId> {
        let mut nodes = &self.membership.voters - &self.leaving;
        for (id, aim) in &self.membership.learners {
            if *aim != Aim::Stay && !self.leaving.contains(id) {
                nodes.insert(*id);
            }
            if let (Aim::Replace(old), false) = (aim, self.leaving.contains(id)) {
                nodes.remove(old);
            }
        }
        // No shard loses a replica to a drain.
        let others = &nodes - &self.drained;
        let voters = others.intersection(&self.membership.voters);
        match voters.count() >= self.replicas.into() {
            true => others,
            false => nodes,
        }
    }

    /// Returns true if a learner can become a voter without making the cluster look safer than it is: each shard has it, or all of
    /// its replicas, and none has the member that it replaces.
    pub fn is_ready_for(&self, learner: NodeId, aim: Aim) -> bool {
        self.awaiting(learner, aim).is_none() && !self.leaving.contains(&learner)
    }

    /// Returns a shard that waits for a learner in that sense.
    pub fn awaiting(&self, learner: NodeId, aim: Aim) -> Option<ShardId> {
        let waits = |shard: &PlacedShard| {
            let nodes = shard.place.nodes.iter();
            let serving = nodes.filter(|node| shard.is_served_by(**node));
            !shard.is_served_by(learner) && serving.count() < self.replicas.into()
                || matches!(aim, Aim::Replace(old) if !shard.is_without(old))
        };
        self.shards()
            .find_map(|(id, shard)| waits(shard).then_some(id))
    }

    /// Returns the change by which an operator moves a replica, and pins its shard; `None` if that is done. Errors: the reason why
    /// it cannot be.
    pub fn plan_move(
        &self,
        shard: ShardId,
        from: NodeId,
        to: NodeId,
    ) -> Result<Option<PlacementChange>, String> {
        let mut place = self.find(shard)?.place.clone();
        let id = shard.0;
        match (place.nodes.remove(&from), place.nodes.insert(to)) {
            (false, false) if place.is_pinned => return Ok(None),
            (false, _) => return Err(format!("member {} has no replica of shard {id}", from.0)),
            (_, false) => return Err(format!("member {} has a replica of shard {id}", to.0)),
            _ if from == to => return Err("the two members are the same".to_owned()),
            _ if !self.eligible().contains(&to) || !self.zones.contains_key(&to) => {
                return Err(format!(
                    "{} is no member that stores shards: choose a running voter that is not drained",
                    to.0
                ));
            }
            _ if !self.shard(shard).is_settled() => {
                return Err(format!("shard {id} is moving: wait for that"));
            }
            _ => {}
        }
        place.is_pinned = true;
        if place.leader == from {
            place.leader = to;
        }
        Ok(Some(self.with_place(shard, place)))
    }

    /// Returns the change that leaves a shard to the balancing again; `None` if it is. Errors: there is no such shard.
    pub fn plan_unpin(&self, shard: ShardId) -> Result<Option<PlacementChange>, String> {
        let mut place = self.find(shard)?.place.clone();
        Ok(std::mem::take(&mut place.is_pinned).then(|| self.with_place(shard, place)))
    }

    /// Returns the change that drains a member or ends that; `None` if that is done. Errors: the reason why it cannot be.
    pub fn plan_drain(
        &self,
        node: NodeId,
        is_drained: bool,
    ) -> Result<Option<PlacementChange>, String> {
        let others = self.storing_voters().filter(|id| *id != node).count();
        if !self.membership.contains(node) {
            return Err(format!("there is no member {}", node.0));
        }
        if is_drained && others < self.replicas.into() {
            return Err(format!(
                "a shard has {} replicas, and {others} other voters are left for them: add a node first",
                self.replicas
            ));
        }
        let is_due = self.drained.contains(&node) != is_drained;
        Ok(is_due.then_some(PlacementChange::Drain(node, is_drained)))
    }

    fn storing_voters(&self) -> impl Iterator<Item = NodeId> {
        let voters = self.membership.voters.difference(&self.drained).copied();
        voters.filter(|id| !self.leaving.contains(id))
    }

    /// Returns a shard that an operator names. Errors: there is none.
    pub fn find(&self, shard: ShardId) -> Result<&PlacedShard, String> {
        let found = self.shards().find(|(id, _)| *id == shard);
        found.map(|(_, placed)| placed).ok_or_else(|| {
            let count = self.shards.len();
            format!("the shards with keys are 1 to {count}, not {}", shard.0)
        })
    }

    fn with_place(&self, shard: ShardId, place: ShardPlace) -> PlacementChange {
        PlacementChange::Place(self.version, vec![(shard, place)])
    }
}

impl<'a> Planner<'a> {
    fn new(placement: &'a ShardPlacement, health: &'a MemberHealth) -> Self {
        let places: Vec<_> = placement.shards.iter().map(|it| it.place.clone()).collect();
        let (eligible, mut loads) = (placement.eligible(), BTreeMap::new());
        for node in places.iter().flat_map(|place| &place.nodes) {
            *loads.entry(*node).or_default() += 1;
        }
        let mut available = &eligible & &health.active;
        available.retain(|node| placement.zones.contains_key(node) && !health.full.contains(node));
        Planner {
            placement,
            places,
            eligible,
            available,
            health,
            loads,
        }
    }

    fn changes(&self) -> Option<PlacementChange> {
        let all = self.placement.shards().zip(&self.places);
        let changed = all.filter(|((_, placed), place)| placed.place != **place);
        let places: Vec<_> = changed.map(|((id, _), it)| (id, it.clone())).collect();
        (!places.is_empty()).then_some(PlacementChange::Place(self.placement.version, places))
    }

    fn load(&self, node: NodeId) -> usize {
        self.loads.get(&node).copied().unwrap_or(0)
    }

    fn led(&self, node: NodeId) -> usize {
        self.places.iter().filter(|it| it.leader == node).count()
    }

    /// Gives a shard other nodes, of which there is at least one.
    fn set_nodes(&mut self, at: usize, nodes: BTreeSet<NodeId>) {
        let mut leader = self.places[at].leader;
        if !nodes.contains(&leader) {
            let least = nodes.iter().min_by_key(|node| self.led(**node));
            leader = *least.expect("a place has nodes");
        }
        for node in &self.places[at].nodes {
            self.loads.entry(*node).and_modify(|load| *load -= 1);
        }
        for node in &nodes {
            *self.loads.entry(*node).or_default() += 1;
        }
        self.places[at] = ShardPlace {
            nodes,
            leader,
            is_pinned: false,
        };
    }

    /// Brings each shard closer to its number of replicas on eligible nodes.
    fn repair(&mut self) {
        let ShardPlacement {
            shards, membership, ..
        } = self.placement;
        let mut moving = shards.iter().filter(|it| it.joining().count() > 0).count();
        // The shards wait for a member that is down, unless it has only been added.
        let mut expected = self.eligible.clone();
        expected.retain(|id| membership.learners.get(id) != Some(&Aim::Vote));
        expected.extend(&self.available);
        for (at, shard) in shards.iter().enumerate() {
            if shard.joining().any(|node| !self.available.contains(node)) {
                self.set_nodes(at, shard.report.membership.voters.clone());
            }
            if shard.joining().count() > 0 || shard.beginning_epoch().is_some() {
                continue;
            }
            let kept = &shard.place.nodes & &self.eligible;
            let wanted = (&expected | &kept)
                .len()
                .min(self.placement.replicas.into());
            let is_enough = kept.len() >= wanted || self.can_only_shrink(at, &kept);
            let alive = &kept - &self.health.lost;
            // A shard without a majority cannot move, and would keep others from it.
            let may_move = moving < rare::bound("the shards that gain a node", REPAIRS_MAX, 1)
                && self.has_majority(&shard.report.membership.voters);
            if alive.len() < wanted && may_move && self.add(at, &alive).is_some() {
                moving += 1;
            } else if is_enough {
                self.trim(at, kept, wanted);
            }
        }
    }

    /// Returns true if no node can join a shard, and beside members that are down and leaving it has the usual number of replicas, or
    /// one on each member that is up. It must not wait for a successor then: of two such members, each would be the successor of
    /// the other.
    fn can_only_shrink(&self, at: usize, kept: &BTreeSet<NodeId>) -> bool {
        let is_gone = |id| self.placement.leaving.contains(id) && !self.health.active.contains(id);
        self.available.is_subset(kept)
            && (kept.len() >= REPLICA_COUNTS[0].into() || *kept == self.health.active)
            && self.places[at].nodes.difference(kept).all(is_gone)
    }

    /// Returns true if most of these nodes are up.
    fn has_majority(&self, nodes: &BTreeSet<NodeId>) -> bool {
        Membership::of_voters(nodes.clone()).has_quorum(|id| self.health.active.contains(&id))
    }

    /// Returns the member that replaces a node, if it is up and may store shards.
    fn successor(&self, old: NodeId) -> Option<NodeId> {
        let mut learners = self.placement.membership.learners.iter();
        let (new, _) = learners.find(|(_, aim)| **aim == Aim::Replace(old))?;
        let has_room = self.eligible.contains(new) && !self.health.full.contains(new);
        (has_room && self.health.active.contains(new)).then_some(*new)
    }

    /// Gives a shard a further node, in the place of one that is not `kept`. It waits for the successor of that one, so that each
    /// replica is copied once.
    fn add(&mut self, at: usize, kept: &BTreeSet<NodeId>) -> Option<()> {
        let mut nodes = self.places[at].nodes.clone();
        let departing = nodes.difference(kept).copied();
        let old = departing.min_by_key(|id| self.health.active.contains(id));
        let successor = old.and_then(|old| self.successor(old));
        let successor = successor.filter(|id| !nodes.contains(id));
        let candidates = self.available.difference(&nodes).copied();
        let candidates = candidates.filter(|id| successor.is_none_or(|it| it == *id));
        let new =
            candidates.min_by_key(|id| (self.placement.neighbours(kept, *id), self.load(*id)))?;
        nodes.retain(|id| Some(*id) != old);
        nodes.insert(new);
        self.set_nodes(at, nodes);
        Some(())
    }

    /// Reduces a shard to so many of the `kept` nodes, if a majority of those is up.
    fn trim(&mut self, at: usize, mut kept: BTreeSet<NodeId>, wanted: usize) {
        let awaits_zone =
            |id| self.health.active.contains(id) && self.placement.zone(*id).is_none();
        if kept.len() > wanted && kept.iter().any(awaits_zone) {
            return;
        }
        while kept.len() > wanted {
            let excess = |id: &&NodeId| {
                let load = self.load(**id);
                let is_down = !self.health.active.contains(id);
                (is_down, self.placement.neighbours(&kept, **id), load)
            };
            let worst = *kept.iter().max_by_key(excess).expect("it has too many");
            kept.remove(&worst);
        }
        if kept != self.places[at].nodes && self.has_majority(&kept) {
            self.set_nodes(at, kept);
        }
    }

    /// Makes the move that helps most, among the shards whose nodes are all up.
    fn balance(&mut self) -> Option<()> {
        let mut moves = Vec::new();
        let is_free =
            |(_, it): &(_, &ShardPlace)| !it.is_pinned && it.nodes.is_subset(&self.health.active);
        for (at, place) in self.places.iter().enumerate().filter(is_free) {
            for from in place.nodes.iter().copied() {
                let others = &place.nodes - &BTreeSet::from([from]);
                let cost = |id| {
                    (
                        self.placement.neighbours(&others, id) as i64,
                        self.load(id) as i64,
                    )
                };
                for to in self.available.difference(&place.nodes).copied() {
                    let gain = (cost(from).0 - cost(to).0, cost(from).1 - cost(to).1);
                    if gain > (0, 1) {
                        moves.push((Reverse(gain), from == place.leader, at, from, to));
                    }
                }
            }
        }
        let (.., at, from, to) = moves.into_iter().min()?;
        let nodes = &self.places[at].nodes ^ &BTreeSet::from([from, to]);
        self.set_nodes(at, nodes);
        Some(())
    }

    /// Takes a leadership from one node and gives one to a node with at least two fewer, along a chain of shards.
    fn even_out_leaders(&mut self) -> Option<()> {
        let mut origins = Vec::from_iter(self.eligible.iter().copied());
        origins.sort_by_key(|node| Reverse(self.led(*node)));
        let chain = origins.into_iter().find_map(|node| self.chain_from(node))?;
        for (at, leader) in chain {
            self.places[at].leader = leader;
        }
        Some(())
    }

    /// Returns the shortest such chain from a node, as shards with their new leaders.
    fn chain_from(&self, origin: NodeId) -> Option<Vec<(usize, NodeId)>> {
        let mut seen = BTreeSet::from([origin]);
        let mut queue = VecDeque::from([(origin, Vec::new())]);
        while let Some((node, chain)) = queue.pop_front() {
            if self.led(node) + 2 <= self.led(origin) {
                return Some(chain);
            }
            let places = self.places.iter().enumerate();
            for (at, place) in places.filter(|(_, place)| place.leader == node) {
                for next in place.nodes.iter().filter(|next| seen.insert(**next)) {
                    queue.push_back((*next, [&chain[..], &[(at, *next)]].concat()));
                }
            }
        }
        None
    }
}
