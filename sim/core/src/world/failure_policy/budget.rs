//! The fault budget: which data a fault may destroy, and which nodes the cluster can do without.

use std::collections::BTreeSet;

use sisyphus::{
    cluster::Roster,
    gateway::SHARD,
    types::{NodeId, ShardId},
};

use crate::{
    plan::SPARES,
    world::{World, groups::GroupRecord},
};

/// A smaller cluster has no majority without one of its nodes.
const NODES_MIN: usize = 3;

/// Node ids that must be left when a disk is emptied: the return may take several attempts.
const IDS_LEFT_MIN: u64 = 4;

/// A membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::world) enum MemberChange {
    /// A node is added.
    Add,
    /// A node takes the place of this one.
    Replace(NodeId),
    /// A node is removed.
    Remove,
    /// A node gets another URL.
    Update,
}

/// Returns whether a cluster of so many nodes has a majority of intact ones.
fn has_intact_majority(nodes: usize, impaired: usize) -> bool {
    2 * impaired < nodes
}

impl World {
    /// Returns the nodes whose drives are damaged, and those that are being replaced or removed.
    pub(crate) fn impaired(&self) -> BTreeSet<NodeId> {
        let mut nodes: BTreeSet<NodeId> = self.node_ids().into_iter().collect();
        let leaving = self.fleet.lock().leaving.clone();
        nodes.retain(|node| leaving.contains(node) || !self.is_intact(*node));
        nodes
    }

    /// Returns whether no fault has changed the synced data of `node`.
    fn is_intact(&self, node: NodeId) -> bool {
        self.drive(node).damaged().is_empty() && self.with_node(node, |it| it.falsified.is_none())
    }

    /// Returns whether a fault may take data from `node` that a majority needs. Another voter of each group then has all of it.
    pub(in crate::world) fn may_lose_needed(&self, node: NodeId) -> bool {
        let is_held = |shard| self.is_committed_beside(shard, &BTreeSet::from([node]), |_| 1);
        self.plan.beyond
            || !self.is_changing_members()
                && self.impaired().is_empty()
                && self.has_spares(1)
                && is_held(SHARD)
                && self.data_shards().into_iter().all(is_held)
    }

    /// Returns whether each set of voters of a group has at least three, and enough beside `nodes` that hold everything committed.
    /// `needed` gives their number for the size of a set.
    fn is_committed_beside(
        &self,
        shard: ShardId,
        nodes: &BTreeSet<NodeId>,
        needed: fn(usize) -> usize,
    ) -> bool {
        self.group(shard, GroupRecord::voter_sets)
            .iter()
            .all(|voters| {
                voters.len() >= NODES_MIN
                    && self.is_committed_on(shard, &(voters - nodes), needed(voters.len()))
            })
    }

    /// Returns whether a fault may damage synced data of `node`.
    pub(in crate::world) fn may_damage(&self, node: NodeId) -> bool {
        if self.plan.beyond {
            return true;
        }
        let Some(voters) = self.settled_voters() else {
            return false;
        };
        let mut impaired = self.impaired();
        impaired.insert(node);
        let majority = voters.len() / 2 + 1;
        // A removed node may still be a voter to the others, until they have applied the change.
        let present: BTreeSet<NodeId> = self.node_ids().into_iter().collect();
        let intact = voters.difference(&impaired).copied();
        let intact: BTreeSet<NodeId> = intact.filter(|node| present.contains(node)).collect();
        self.has_spares(impaired.len() as u64)
            && intact.len() >= majority
            && self.is_committed_on(SHARD, &intact, majority)
            && self.shards_can_do_without(&impaired)
    }

    /// Returns whether at least `count` of `nodes` hold everything that a group has committed, durably and identically.
    fn is_committed_on(&self, shard: ShardId, nodes: &BTreeSet<NodeId>, count: usize) -> bool {
        let committed = self.group(shard, |group| group.committed);
        self.ask_oracles(|oracles| oracles.is_durable_on(shard, committed, nodes, count))
    }

    /// Returns whether every data shard has a majority with all its entries beside these nodes, wherever its replicas move.
    pub(crate) fn shards_can_do_without(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let is_tolerated = |shard| self.is_committed_beside(shard, nodes, |voters| voters / 2 + 1);
        // Any two nodes may come to be two of the three of a shard.
        self.plan.shards == 1
            || nodes.len() <= 1 && self.data_shards().into_iter().all(is_tolerated)
    }

    /// Takes `node` out of the cluster for good, or its data. Returns false, and does nothing, if the cluster
    /// does not tolerate that. After true, the node has to be replaced.
    pub(in crate::world) fn try_lose(&self, node: NodeId) -> bool {
        let mut impaired = self.impaired();
        impaired.insert(node);
        let nodes = self.node_ids().len();
        // An unusable node already waits for its replacement.
        let is_unusable = self.with_node(node, |state| state.unusable);
        if nodes < NODES_MIN
            || is_unusable
            || !has_intact_majority(nodes, impaired.len())
            || !self.shards_can_do_without(&impaired)
            || !self.begin_change(MemberChange::Replace(node))
        {
            return false;
        }
        self.fleet.lock().leaving.insert(node);
        true
    }

    /// Returns whether the disk of `node` may be emptied while its machine stays. Besides the limits of
    /// [`World::try_lose`], every other voter must know the id of its data directory. Before that, at the birth
    /// of a cluster, nothing distinguishes a founder's second disk from its first, in any system whose nodes
    /// found it by themselves.
    pub(in crate::world) fn may_empty(&self, node: NodeId) -> bool {
        let votes = self.settled_voters().is_some_and(|it| it.contains(&node));
        !self.plan.beyond && votes && self.is_known_everywhere(node) && self.can_return(node)
    }

    /// Returns whether every other node runs and knows the id of the data directory of `node`.
    pub(in crate::world) fn is_known_everywhere(&self, node: NodeId) -> bool {
        let mut others = self.node_ids().into_iter().filter(|other| *other != node);
        self.is_present(node) && others.all(|other| self.knows_directory(other, node))
    }

    /// Returns whether `observer` runs and knows the id of the data directory of `node`.
    pub(in crate::world) fn knows_directory(&self, observer: NodeId, node: NodeId) -> bool {
        let knows = |roster: Roster| {
            roster
                .members
                .get(node)
                .is_some_and(|it| it.data_dir_id != 0)
        };
        self.roster_at(observer).is_some_and(knows)
    }

    /// Returns whether `node` reaches a member that refuses its old id, or is called by one, and an unused id is left for it.
    fn can_return(&self, node: NodeId) -> bool {
        let (machine, is_unusable, join) = self.with_node(node, |state| {
            (state.machine, state.unusable, state.launch.join.clone())
        });
        let nodes = self.node_ids();
        let is_asked = |other: &NodeId| {
            let at = self.with_node(*other, |state| state.machine);
            let is_configured = match join.is_empty() {
                true => at.0 <= self.plan.nodes,
                false => join.contains(&self.address(*other).to_string()),
            };
            *other != node && is_configured && at != machine
        };
        let rosters = self.rosters();
        let members = rosters.iter().flat_map(|roster| roster.members.iter());
        let last_used = members.map(|member| member.id.0).max().unwrap_or(0);
        let last = self.plan.nodes + SPARES;
        let is_found =
            nodes.iter().any(is_asked) || self.is_sole_founder(node) && !self.has_moved(node);
        !is_unusable && is_found && last_used + IDS_LEFT_MIN <= last
    }

    /// Returns whether the cluster can do without `node`.
    pub(in crate::world) fn may_remove(&self, node: NodeId) -> bool {
        let nodes = self.node_ids().len();
        let mut impaired = self.impaired();
        impaired.remove(&node);
        let is_tolerated = nodes > 2 && has_intact_majority(nodes - 1, impaired.len());
        self.is_present(node) && is_tolerated
    }

    /// Returns whether a minority of `nodes` may stay away while the cluster is judged: they and no others
    /// vote, and none will have to be replaced.
    pub(crate) fn may_leave_out_minority(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let is_intact = |node: &NodeId| self.is_intact(*node);
        // A late founder votes only after a majority of the others has let it join.
        let has_joined =
            |node: &NodeId| !self.plan.is_late_founder(*node) || self.server(*node).is_some();
        !self.is_changing_members()
            && nodes.iter().all(has_joined)
            && self.settled_voters().as_ref() == Some(nodes)
            && nodes.iter().all(is_intact)
            && (self.rosters().iter()).all(|roster| roster.membership.voters == *nodes)
    }

    /// Reserves the right to change the membership, and a spare machine if one is needed. Returns false if
    /// another change is in progress, or if the spares are needed for nodes that are impaired.
    pub(in crate::world) fn begin_change(&self, change: MemberChange) -> bool {
        let mut impaired = self.impaired();
        let spares = u64::from(matches!(
            change,
            MemberChange::Add | MemberChange::Replace(_)
        ));
        if let MemberChange::Replace(node) = change {
            impaired.remove(&node);
        }
        if spares > 0 && !self.has_spares(spares + impaired.len() as u64) {
            return false;
        }
        let mut fleet = self.fleet.lock();
        if fleet.is_changing {
            return false;
        }
        fleet.is_changing = true;
        fleet.spares_taken += spares;
        true
    }

    /// Returns whether so many spare machines are left.
    fn has_spares(&self, count: u64) -> bool {
        self.fleet.lock().spares_taken + count <= SPARES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn less_than_half_of_the_nodes_may_be_impaired() {
        let most = |nodes| (0..=nodes).rfind(|impaired| has_intact_majority(nodes, *impaired));
        assert_eq!([1, 2, 3, 4, 5].map(most), [0, 0, 1, 1, 2].map(Some));
    }
}
