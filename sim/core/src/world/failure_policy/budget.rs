//! The fault budget: which data a fault may destroy, and which nodes the cluster can do without.

use std::{collections::BTreeSet, iter::once};

use sisyphus::{cluster::Roster, gateway::SHARD, types::NodeId};

use crate::{plan::SPARES, world::World};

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

    /// Returns whether every set of voters of every group has a majority beside `nodes`, with enough copies of everything that is
    /// committed. `copies` gives their number for the size of a majority.
    fn is_left_beside(&self, nodes: &BTreeSet<NodeId>, copies: fn(usize) -> usize) -> bool {
        // A removed node may still be a voter to the others, until they have applied the change.
        let others = &BTreeSet::from_iter(self.node_ids()) - nodes;
        once(SHARD).chain(self.data_shards()).all(|shard| {
            let (sets, committed) = self.group(shard, |it| (it.voter_sets(), it.committed));
            sets.iter().all(|voters| {
                let (left, majority) = (voters & &others, voters.len() / 2 + 1);
                let count = copies(majority);
                left.len() >= majority
                    && (count == 0
                        || self.ask_oracles(|it| it.is_durable_on(shard, committed, &left, count)))
            })
        })
    }

    /// Returns whether the cluster owes all services while `nodes` are away, and the impaired ones.
    pub(crate) fn has_core_beside(&self, nodes: &BTreeSet<NodeId>) -> bool {
        self.is_left_beside(&(nodes | &self.impaired()), |_| 0)
    }

    /// Returns whether a fault may take data from `node` that a majority needs. Another voter of each group then has all of it.
    pub(in crate::world) fn may_lose_needed(&self, node: NodeId) -> bool {
        self.plan.beyond
            || !self.is_changing_members()
                && self.impaired().is_empty()
                && self.has_spares(1)
                && self.is_left_beside(&[node].into(), |_| 1)
    }

    /// Returns whether a fault may damage synced data of `node`.
    pub(in crate::world) fn may_damage(&self, node: NodeId) -> bool {
        let impaired = &self.impaired() | &[node].into();
        self.plan.beyond
            || !self.is_set_changing()
                && self.has_spares(impaired.len() as u64)
                && self.is_left_beside(&impaired, |majority| majority)
    }

    /// Takes `node` out of the cluster for good, or its data. Returns false, and does nothing, if the cluster
    /// does not tolerate that. After true, the node has to be replaced.
    pub(in crate::world) fn try_lose(&self, node: NodeId) -> bool {
        let mut impaired = self.impaired();
        impaired.insert(node);
        // An unusable node already waits for its replacement.
        let is_unusable = self.with_node(node, |state| state.unusable);
        if is_unusable
            || !self.is_left_beside(&impaired, |majority| majority)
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
    pub(crate) fn is_known_everywhere(&self, node: NodeId) -> bool {
        let mut others = self.node_ids().into_iter().filter(|other| *other != node);
        self.is_present(node) && others.all(|other| self.knows_directory(other, node))
    }

    /// Returns whether `observer` runs and knows the id of the data directory of `node`.
    pub(crate) fn knows_directory(&self, observer: NodeId, node: NodeId) -> bool {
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
        let voters = &self.agreed_roster().membership.voters - &[node].into();
        let impaired = &voters & &self.impaired();
        self.is_present(node) && voters.len() > 1 && 2 * impaired.len() < voters.len()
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
