//! The zones of the members. A zone is *fatal* for a group if the group has no majority without it.

use std::collections::BTreeSet;

use super::ShardPlacement;
use crate::types::{NodeId, Revision, ShardId};

/// Returns the number of voters that a group of this size can lose.
fn tolerated(voters: usize) -> usize {
    voters.saturating_sub(1) / 2
}

impl ShardPlacement {
    /// Returns the number of other nodes in a set that have the zone of a node.
    pub fn neighbours(&self, nodes: &BTreeSet<NodeId>, node: NodeId) -> usize {
        let zone = |id| self.zone(id).filter(|zone| !zone.is_empty());
        let is_near = |other: &&NodeId| **other != node && zone(**other) == zone(node);
        zone(node).map_or(0, |_| nodes.iter().filter(is_near).count())
    }

    /// Returns the voters of a group that share a fatal zone; none if other members could not avoid that either.
    pub fn crowded(
        &self,
        voters: &BTreeSet<NodeId>,
        members: &BTreeSet<NodeId>,
    ) -> BTreeSet<NodeId> {
        let mut spread = BTreeSet::new();
        for node in members.iter().filter(|id| self.zone(**id).is_some()) {
            if self.neighbours(&spread, *node) < tolerated(voters.len()) {
                spread.insert(*node);
            }
        }
        let is_avoidable = spread.len() >= voters.len();
        let is_crowded =
            |id: &NodeId| is_avoidable && self.neighbours(voters, *id) >= tolerated(voters.len());
        voters.iter().copied().filter(is_crowded).collect()
    }

    /// Returns true if a group can lose the zone of a node that joins it.
    pub(super) fn is_safe_beside(&self, voters: &BTreeSet<NodeId>, node: NodeId) -> bool {
        !voters.contains(&node) && self.neighbours(voters, node) < tolerated(voters.len())
    }

    /// Returns the shards that have moved after a revision, and now need a replica in the zone of a node to survive the loss of
    /// another zone.
    pub fn needing_zone_of(&self, node: NodeId, after: Revision) -> Vec<ShardId> {
        let eligible = self.eligible();
        let needing = self.shards().filter(|(_, shard)| {
            let voters = &shard.report.membership.voters;
            shard.changed > after
                && !shard.place.is_pinned
                && eligible.contains(&node)
                && self.is_safe_beside(voters, node)
                && !self.crowded(voters, &eligible).is_empty()
        });
        needing.map(|(id, _)| id).collect()
    }
}
