//! The predicate: whether the cluster can do without some nodes, by the voters that are left and by what their logs hold.

use std::{collections::BTreeSet, iter::once};

use sisyphus::{
    gateway::SHARD,
    types::{Index, NodeId, ShardId},
};

use crate::{oracle::Oracles, world::World};

/// The number of the remaining voters that must have everything that is committed.
#[derive(Clone, Copy, Debug)]
pub(in crate::world) enum Copies {
    /// The loss is that of a whole node, which never votes again. Every majority then has a copy.
    None,
    /// The node restarts at once, and must ask the others.
    One,
    /// It may notice its loss much later, or never.
    Majority,
}

/// Committed entries of a group that too few intact voters have.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::world) struct Shortfall {
    shard: ShardId,
    committed: Index,
    /// The intact voters, and the number of them that should have the entries.
    voters: BTreeSet<NodeId>,
    copies: usize,
}

impl Shortfall {
    /// Returns the demand on those of `voters` that are `left`. Without a majority of them it is never met.
    fn demand(
        shard: ShardId,
        committed: Index,
        voters: &BTreeSet<NodeId>,
        left: &BTreeSet<NodeId>,
        copies: Copies,
    ) -> Self {
        let majority = voters.len() / 2 + 1;
        let voters = voters & left;
        let copies = match copies {
            Copies::None if voters.len() >= majority => 0,
            Copies::One if voters.len() >= majority => 1,
            _ => majority,
        };
        Shortfall {
            shard,
            committed,
            voters,
            copies,
        }
    }

    /// Returns true while too few voters have the entries.
    pub fn lasts(&self, oracles: &dyn Oracles) -> bool {
        self.voters.len() < self.copies
            || self.committed > 0
                && !oracles.is_durable_on(self.shard, self.committed, &self.voters, self.copies)
    }
}

impl World {
    /// Returns the nodes whose data is damaged or lost, and those that are being replaced or removed.
    pub(crate) fn impaired(&self) -> BTreeSet<NodeId> {
        let mut nodes: BTreeSet<NodeId> = self.node_ids().into_iter().collect();
        let leaving = self.fleet.lock().leaving.clone();
        nodes.retain(|node| leaving.contains(node) || !self.is_intact(*node));
        nodes
    }

    /// Returns whether no fault has changed the synced data of `node`.
    fn is_intact(&self, node: NodeId) -> bool {
        self.drive(node).damaged().is_empty()
            && self.with_node(node, |it| it.falsified.is_none() && !it.unusable)
    }

    /// Returns what the groups lack without `nodes` and the impaired ones, in any of their sets of voters.
    fn shortfalls(&self, nodes: &BTreeSet<NodeId>, copies: Copies) -> Vec<Shortfall> {
        // A removed node may still be a voter to the others, until they have applied the change.
        let mut left = &BTreeSet::from_iter(self.node_ids()) - &(nodes | &self.impaired());
        left.retain(|node| !self.is_lost(*node));
        let mut demands = Vec::new();
        for shard in once(SHARD).chain(self.data_shards()) {
            let (sets, committed) = self.group(shard, |it| (it.voter_sets(), it.committed));
            demands.extend(
                sets.iter()
                    .map(|voters| Shortfall::demand(shard, committed, voters, &left, copies)),
            );
        }
        demands.retain(|demand| self.ask_oracles(|oracles| demand.lasts(oracles)));
        demands
    }

    /// Returns whether the cluster owes all services while `nodes` are away, and the impaired ones.
    pub(crate) fn has_core_beside(&self, nodes: &BTreeSet<NodeId>) -> bool {
        self.shortfalls(nodes, Copies::None).is_empty()
    }

    /// Returns whether the settled cluster would owe everything after the loss of the data of `node`.
    pub(in crate::world) fn tolerates_loss_of(&self, node: NodeId) -> bool {
        !self.is_changing_members() && self.has_core_beside(&[node].into())
    }

    /// Records what the cluster does not owe any more, after a fault has impaired a node.
    pub(in crate::world) fn weigh_loss(&self, copies: Copies) {
        self.weigh_core();
        // A leader may be removing a voter because it has just heard from the impaired node.
        (self.nemesis).weigh_core_at(self.now_us() + self.plan.election_ms() * 1_000);
        let mut shortfalls = self.shortfalls(&BTreeSet::new(), copies);
        shortfalls.retain(|it| it.committed > 0);
        self.monitor.lock().shortfalls.extend(shortfalls);
    }

    /// Records whether some group has no majority beside the impaired nodes.
    pub(in crate::world) fn weigh_core(&self) {
        let lacks_core = !self.has_core_beside(&self.never_started());
        self.monitor.lock().has_lost_core |= lacks_core;
    }

    /// Returns true if faults have taken the majority of some group, and it has none again.
    pub(crate) fn lacks_core(&self) -> bool {
        let has_lost_core = self.monitor.lock().has_lost_core;
        has_lost_core && !self.has_core_beside(&self.never_started())
    }

    /// Returns the nodes that have never had a replica. A late founder may need a majority of the others to let it join.
    pub(crate) fn never_started(&self) -> BTreeSet<NodeId> {
        let has_started = |node: &NodeId| self.group(SHARD, |it| it.holders.contains_key(node));
        self.node_ids()
            .into_iter()
            .filter(|it| !has_started(it))
            .collect()
    }

    /// Returns whether a minority of `nodes` may stay away while the cluster is judged: they and no others
    /// are members, and none will have to be replaced.
    pub(crate) fn may_leave_out_minority(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let is_intact = |node: &NodeId| self.is_intact(*node);
        // A late founder votes only after a majority of the others has let it join.
        let has_joined =
            |node: &NodeId| !self.plan.is_late_founder(*node) || self.server(*node).is_some();
        !self.is_changing_members()
            && nodes.iter().all(has_joined)
            && self.settled_voters().is_some()
            && nodes.iter().all(is_intact)
            && (self.rosters().iter()).all(|roster| roster.membership.members() == *nodes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copies(voters: u64, left: u64, copies: Copies) -> usize {
        let first = |count| BTreeSet::from_iter((1..=count).map(NodeId));
        Shortfall::demand(SHARD, 7, &first(voters), &first(left), copies).copies
    }

    #[test]
    fn without_a_majority_more_copies_are_demanded_than_voters_are_left() {
        let all = [Copies::None, Copies::One, Copies::Majority];
        assert_eq!(all.map(|it| copies(5, 3, it)), [0, 1, 3]);
        assert_eq!(all.map(|it| copies(4, 2, it)), [3; 3]);
        assert_eq!(all.map(|it| copies(1, 0, it)), [1; 3]);
    }
}
