//! The changes of the places that operators ask for.

use super::{MemberHealth, PlacedShard, PlacementChange, ShardPlace, ShardPlacement};
use crate::types::{NodeId, ShardId};

impl ShardPlacement {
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

    /// Returns true if a node has room for a shard, beside those that are placed on it.
    pub fn fits(&self, shard: ShardId, node: NodeId, health: &MemberHealth) -> bool {
        let placed = self.shards();
        let placed = placed.filter(|(_, it)| it.place.nodes.contains(&node));
        health.has_room(node, shard, placed.map(|(id, _)| id))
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
