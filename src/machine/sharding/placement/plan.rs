//! The next change of the places, as a pure function.
//!
//! In the order of urgency: each shard gets its number of replicas on nodes that stay, survives the loss of any zone, and has a leader
//! that is not slow. Those are *repairs*. Then the replicas of a shard get different zones, the nodes get equal numbers of replicas, and
//! equal numbers of leaders. Each move for balance lowers the number of replicas that share a zone, or else the sum of the squared
//! loads, so the moves end.
//!
//! A node that is merely down keeps its replicas, until it counts as lost. A node gets a replica only if it has room for that and for
//! all that are on their way to it. A node without space keeps those that it has.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

use super::{
    MemberHealth, MoveObstacle, PlacedShard, PlacementChange, REPLICA_COUNTS, ShardPlace,
    ShardPlacement,
};
use crate::{
    env::rare,
    raft::{Aim, Membership},
    types::{NodeId, ShardId},
};

/// The most shards that gain a node at a time, for any reason but balance. For balance it is one.
const REPAIRS_MAX: usize = 4;

/// The number of nodes from which on the leader of the system group leads no data shard. Every write passes through it.
const SPARING_NODES: usize = 6;

/// The nodes of a shard after a move, or the reason why there can be none.
type PlannedMove = Result<BTreeSet<NodeId>, MoveObstacle>;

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
    /// The members that are to lead nothing.
    spared: BTreeSet<NodeId>,
    /// The shards whose repairs cannot begin.
    obstacles: Vec<(ShardId, MoveObstacle)>,
}

impl ShardPlacement {
    /// Returns the next change of places; `None` if none is due.
    pub fn plan(&self, health: &MemberHealth) -> Option<PlacementChange> {
        let mut planner = Planner::new(self, health);
        planner.repair();
        planner.relieve_spared();
        let may_balance = self.is_settled() && !health.are_copying;
        if may_balance && planner.changes().is_none() && planner.balance().is_none() {
            while planner.even_out_leaders().is_some() {}
        }
        planner.changes()
    }

    /// Returns the shards that need a move which cannot begin, with the reasons.
    pub fn obstacles(&self, health: &MemberHealth) -> Vec<(ShardId, MoveObstacle)> {
        let mut planner = Planner::new(self, health);
        planner.repair();
        planner.obstacles
    }

    /// Returns the first shard that a leaving member cannot leave, with the reason.
    pub fn obstacle_of_departure(&self, health: &MemberHealth) -> Option<(ShardId, MoveObstacle)> {
        if self.leaving.is_empty() {
            return None;
        }
        let is_left = |shard| !self.shard(shard).place.nodes.is_disjoint(&self.leaving);
        let mut obstacles = self.obstacles(health).into_iter();
        obstacles.find(|(shard, _)| is_left(*shard))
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
        let mut spared = health.slow.clone();
        if eligible.len() >= rare::bound("the nodes that spare a leader", SPARING_NODES, 4) {
            spared.extend(health.system_leader);
        }
        Planner {
            placement,
            places,
            eligible,
            available,
            health,
            loads,
            spared,
            obstacles: Vec::new(),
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

    /// Returns true if a node has room for a shard, beside those that are placed on it.
    fn fits(&self, at: usize, node: NodeId) -> bool {
        let places = self.places.iter().enumerate();
        let placed = places.filter(|(_, it)| it.nodes.contains(&node));
        self.health
            .has_room(node, shard_at(at), placed.map(|(at, _)| shard_at(at)))
    }

    /// Gives a shard other nodes, of which there is at least one.
    fn set_nodes(&mut self, at: usize, nodes: BTreeSet<NodeId>) {
        let mut leader = self.places[at].leader;
        if !nodes.contains(&leader) {
            let least = nodes
                .iter()
                .min_by_key(|node| (self.spared.contains(node), self.led(**node)));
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

    /// Brings each shard closer to its number of replicas on eligible nodes, in zones of which it can lose any.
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
            let repair = if alive.len() < wanted {
                Some(self.with_further_node(at, &alive))
            } else {
                self.with_further_zone(at, wanted)
            };
            let has_majority = self.has_majority(&shard.report.membership.voters);
            let obstacle = match repair {
                // It cannot move, and would keep others from it.
                Some(_) if !has_majority => Some(MoveObstacle::MajorityDown),
                Some(Ok(nodes))
                    if moving < rare::bound("the shards that gain a node", REPAIRS_MAX, 1) =>
                {
                    self.set_nodes(at, nodes);
                    moving += 1;
                    continue;
                }
                repair => repair.and_then(Result::err),
            };
            if is_enough {
                self.trim(at, kept, wanted);
            }
            if self.places[at] == shard.place {
                self.obstacles.extend(obstacle.map(|it| (shard_at(at), it)));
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

    /// Plans a further node for a shard, in the place of one that is not `kept`. It waits for the successor of that one, so that each
    /// replica is copied once.
    fn with_further_node(&self, at: usize, kept: &BTreeSet<NodeId>) -> PlannedMove {
        let nodes = &self.places[at].nodes;
        let departing = nodes.difference(kept).copied();
        let old = departing.min_by_key(|id| self.health.active.contains(id));
        let successor = old.and_then(|old| self.successor(old));
        let successor = successor.filter(|id| !nodes.contains(id));
        self.replace(at, old, kept, |id| successor.is_none_or(|it| it == id))
    }

    /// Plans a move out of a zone that is fatal for a shard; `None` if it has none, or other changes come first.
    fn with_further_zone(&self, at: usize, wanted: usize) -> Option<PlannedMove> {
        let place = &self.places[at];
        let is_ready = self.placement.shards[at].is_settled()
            && !place.is_pinned
            && place.nodes.len() == wanted
            && place.nodes.is_subset(&self.eligible)
            && place.nodes.is_subset(&self.health.active);
        let crowded = self.placement.crowded(&place.nodes, &self.eligible);
        let crowded = crowded.into_iter().filter(|_| is_ready);
        let old = crowded.max_by_key(|id| (self.load(*id), *id != place.leader))?;
        let kept = &place.nodes - &BTreeSet::from([old]);
        let is_safe = |id| self.placement.is_safe_beside(&place.nodes, id);
        Some(self.replace(at, Some(old), &kept, is_safe))
    }

    /// Plans to give a shard the best of the `suitable` nodes beside those that are `kept`, in the place of an `old` one.
    fn replace(
        &self,
        at: usize,
        old: Option<NodeId>,
        kept: &BTreeSet<NodeId>,
        suitable: impl Fn(NodeId) -> bool,
    ) -> PlannedMove {
        let mut nodes = self.places[at].nodes.clone();
        let mut candidates = &(&self.eligible & &self.health.active) - &nodes;
        candidates.retain(|id| suitable(*id) && self.placement.zone(*id).is_some());
        if candidates.is_empty() {
            return Err(MoveObstacle::NoMember);
        }
        candidates.retain(|id| self.available.contains(id) && self.fits(at, *id));
        let cost = |id: &NodeId| {
            let is_slow = self.health.slow.contains(id);
            (
                self.placement.neighbours(kept, *id),
                is_slow,
                self.load(*id),
            )
        };
        let lack = MoveObstacle::NoRoom(self.health.needed_bytes(shard_at(at)));
        let new = candidates.into_iter().min_by_key(cost).ok_or(lack)?;
        nodes.retain(|id| Some(*id) != old);
        nodes.insert(new);
        Ok(nodes)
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
                    if gain > (0, 1) && !self.health.slow.contains(&to) && self.fits(at, to) {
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

    /// Gives each shard that a spared node is to lead another leader, if it has one that is up. Only a slow node gives way to the
    /// leader of the system group.
    fn relieve_spared(&mut self) {
        let rank = |id: &NodeId| (self.health.slow.contains(id), self.spared.contains(id));
        for at in 0..self.places.len() {
            let ShardPlace { nodes, leader, .. } = &self.places[at];
            let better = nodes.intersection(&self.health.active);
            let better = better.filter(|id| rank(id) < rank(leader));
            if let Some(next) = better.min_by_key(|id| (rank(id), self.led(**id))) {
                self.places[at].leader = *next;
            }
        }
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
                for next in place
                    .nodes
                    .difference(&self.spared)
                    .filter(|next| seen.insert(**next))
                {
                    queue.push_back((*next, [&chain[..], &[(at, *next)]].concat()));
                }
            }
        }
        None
    }
}

/// Returns the shard with a place in the list of all.
fn shard_at(at: usize) -> ShardId {
    ShardId(at as u32 + 1)
}
