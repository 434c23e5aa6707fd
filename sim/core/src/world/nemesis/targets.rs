//! The group and the nodes that a fault means, at the time when it strikes.

use std::collections::BTreeSet;

use sisyphus::{
    gateway::SHARD,
    types::{NodeId, ShardId},
};

use super::Nemesis;
use crate::plan::FaultTarget;

impl Nemesis {
    /// Returns the group that the fault with this index refers to. The system group stands for a shard that does not exist yet.
    pub(crate) fn shard_of(&self, index: usize) -> ShardId {
        let world = &self.world.get();
        let shard = world.plan.group(world.plan.faults[index].shard);
        let exists = world.monitor.lock().groups.contains_key(&shard);
        if exists { shard } else { SHARD }
    }

    /// Returns the present nodes that a target stands for.
    pub(super) fn resolve(
        &self,
        target: &FaultTarget,
        shard: ShardId,
        subject: Option<NodeId>,
    ) -> Vec<NodeId> {
        let world = &self.world.get();
        let leader = world.group(shard, |group| group.leader());
        let mut nodes = match target {
            FaultTarget::Nodes(slots) => {
                let nodes = slots.iter().map(|slot| world.node_in_slot(*slot));
                nodes.collect::<BTreeSet<_>>()
            }
            FaultTarget::Leader => leader.into_iter().collect(),
            FaultTarget::FormerLeader => {
                BTreeSet::from_iter(world.group(shard, |group| group.former_leader))
            }
            FaultTarget::LeaderAnd(others) => {
                leader.map_or_else(BTreeSet::new, |leader| self.next_to(leader, *others))
            }
            FaultTarget::Struck => subject.into_iter().collect(),
            FaultTarget::Zone(machine) => {
                let nodes = world.node_ids().into_iter();
                let zone = machine.checked_rem(world.plan.zones);
                nodes
                    .filter(|node| zone.is_some() && world.zone_number(*node) == zone)
                    .collect()
            }
            FaultTarget::Majority => world.group(shard, |group| {
                let voters = &group.membership.voters;
                voters.iter().copied().take(voters.len() / 2 + 1).collect()
            }),
            FaultTarget::All => world.node_ids().into_iter().collect(),
        };
        nodes.retain(|node| world.is_present(*node));
        nodes.into_iter().collect()
    }

    /// Returns `node` and this many others, those with the next ids.
    fn next_to(&self, node: NodeId, others: u64) -> BTreeSet<NodeId> {
        let world = &self.world.get();
        let nodes: Vec<NodeId> = world.node_ids().into_iter().collect();
        let first = nodes.iter().position(|other| *other == node);
        let around = nodes.iter().cycle().skip(first.unwrap_or(0));
        let count = nodes.len().min(1 + others as usize);
        around.take(count).copied().collect()
    }
}
