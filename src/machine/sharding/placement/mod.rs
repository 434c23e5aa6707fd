//! The nodes that store each shard.
//!
//! The system group keeps a *place* for each shard: the nodes that are to vote in it, and the one that is to lead. Its leader
//! changes the places by a pure function (`plan`). The leader of each shard then brings its members there, by learner, snapshot and
//! replacement, and reports them. A node starts a replica when a place names it, and removes it when a report no longer does.
//!
//! # Invariants
//!
//! * New nodes of a place are marked by a directive. So the shard's log has every change of members that an earlier place has
//!   caused before that revision, and a report from there on is final about the nodes that the place lacks.
//! * New places take effect only on the state for which they were planned. So no place gains a member that is leaving.

mod codec;
mod commands;
mod health;
mod plan;
#[cfg(test)]
mod tests;
mod zones;

use std::collections::{BTreeMap, BTreeSet};

pub use self::health::{MemberHealth, MoveObstacle, NodeRoom};
use super::ShardSet;
use crate::{
    raft::{Membership, Raft},
    types::{Index, NodeId, Revision, ShardId, Term},
};

/// The numbers of replicas that a shard can have. The first is the default.
pub const REPLICA_COUNTS: [u8; 2] = [3, 5];

/// The numbers of voters to which the system group can be limited. The first is the default.
pub const SYSTEM_VOTER_COUNTS: [u8; 2] = [5, 3];

/// The time after which a new cluster rebuilds the replicas of a member that is down, in seconds. It outlasts the restart of a machine.
const REBUILD_AFTER_S: u64 = 600;

/// The longest name of a zone, in bytes.
pub const ZONE_BYTES_MAX: usize = 63;

/// The places of all shards, and the facts that they depend on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardPlacement {
    /// Counts the changes, apart from reports.
    version: u64,
    /// The number of replicas of a shard, if there are so many nodes.
    replicas: u8,
    /// The time after which the replicas of a member that is down are rebuilt elsewhere, in seconds; 0 for never.
    rebuild_after_s: u64,
    /// The number of voters of the system group, if there are so many nodes; `None` for all.
    system_voters: Option<u8>,
    /// The membership of the system group, in which its standbys count as voters.
    membership: Membership,
    standbys: BTreeSet<NodeId>,
    /// The members that leave the shards, before they leave the cluster.
    leaving: BTreeSet<NodeId>,
    /// The members that are to store nothing.
    drained: BTreeSet<NodeId>,
    /// The zone of each member that has announced one. An empty name stands for a zone of its own.
    zones: BTreeMap<NodeId, String>,
    /// The shards by id, from 1.
    shards: Vec<PlacedShard>,
}

/// The nodes that are to have a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardPlace {
    /// The voters.
    pub nodes: BTreeSet<NodeId>,
    /// The one of them that is to lead.
    pub leader: NodeId,
    /// True if an operator has chosen the nodes, so that only their departure changes them.
    pub is_pinned: bool,
}

/// A shard on its way to its place, or there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacedShard {
    /// Its place.
    pub place: ShardPlace,
    /// The revision at which the nodes of the place last changed.
    pub changed: Revision,
    /// Its last report.
    pub report: ShardReport,
    /// Its last recovery from one replica, if there was one.
    pub epoch: Option<ShardEpoch>,
}

/// The life of a shard after a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardEpoch {
    /// The number of recoveries so far.
    pub number: u32,
    /// The node whose replica has continued.
    pub survivor: NodeId,
    /// The revision with which it begins. No former replica gets there.
    pub revision: Revision,
}

/// The applied state of a shard, as its leader has reported it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardReport {
    /// The index in the shard's log, by which an older report is told from a newer one.
    pub index: Index,
    /// The revision.
    pub revision: Revision,
    /// The membership, which is not older than the revision.
    pub membership: Membership,
}

/// A command about the placement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlacementChange {
    /// Gives shards other places, if the placement still has this version.
    Place(u64, Vec<(ShardId, ShardPlace)>),
    /// Has these members, and no others, leave the data shards.
    Leave(BTreeSet<NodeId>),
    /// Announces the zone of a member.
    Zone(NodeId, String),
    /// Has a member store nothing, or with false take its share again.
    Drain(NodeId, bool),
    /// Sets the number of replicas.
    Replicas(u8),
    /// Sets the time after which replicas are rebuilt, in seconds; 0 for never.
    RebuildAfter(u64),
    /// Sets the number of voters of the system group; `None` for all members.
    SystemVoters(Option<u8>),
}

impl PlacedShard {
    /// Returns the number of its epoch; 0 before its first recovery.
    pub fn epoch_number(&self) -> u32 {
        self.epoch.map_or(0, |epoch| epoch.number)
    }

    /// Returns true if a replica in this term is one that a recovery has left behind.
    pub fn has_left_behind(&self, term: Term) -> bool {
        Raft::precedes_epoch(term, self.epoch_number())
    }

    /// Returns the epoch if the shard has not reported its first revision. Until then the former replicas keep their data.
    pub fn beginning_epoch(&self) -> Option<ShardEpoch> {
        self.epoch.filter(|it| self.report.revision < it.revision)
    }

    /// Returns true if the shard has the nodes of its place, and no others.
    pub fn is_settled(&self) -> bool {
        let members = &self.report.membership;
        self.report.revision >= self.changed
            && members.voters == self.place.nodes
            && members.learners.is_empty()
            && !members.is_joint()
    }

    /// Returns true if a node votes in the shard and stays, so that its own replica serves its requests.
    pub fn is_served_by(&self, node: NodeId) -> bool {
        self.place.nodes.contains(&node) && self.has_voter(node)
    }

    /// Returns true if the last report has a node as a voter.
    pub(super) fn has_voter(&self, node: NodeId) -> bool {
        self.report.membership.voters.contains(&node)
    }

    /// Returns true if a node is no member of the shard, and becomes none under this place.
    pub fn is_without(&self, node: NodeId) -> bool {
        self.report.revision >= self.changed && !self.nodes().contains(&node)
    }

    /// Returns the nodes that are to have a replica, or are known to have one.
    pub fn nodes(&self) -> BTreeSet<NodeId> {
        &self.report.membership.members() | &self.place.nodes
    }

    /// Returns the nodes of the place that do not vote yet.
    fn joining(&self) -> impl Iterator<Item = &NodeId> {
        self.place.nodes.difference(&self.report.membership.voters)
    }
}

impl ShardPlacement {
    /// Returns the placement at a split: all voters have all shards.
    pub(super) fn new(shards: u32, split: Revision, membership: Membership) -> ShardPlacement {
        let placed = |leader: &NodeId| PlacedShard {
            place: ShardPlace {
                nodes: membership.voters.clone(),
                leader: *leader,
                is_pinned: false,
            },
            changed: split,
            report: ShardReport {
                index: 0,
                revision: split,
                membership: Membership::of_voters(membership.voters.iter().copied()),
            },
            epoch: None,
        };
        let leaders = membership.voters.iter().cycle().skip(1);
        ShardPlacement {
            version: 0,
            replicas: REPLICA_COUNTS[0],
            rebuild_after_s: 0,
            system_voters: None,
            standbys: BTreeSet::new(),
            shards: leaders.take(shards as usize).map(placed).collect(),
            membership,
            leaving: BTreeSet::new(),
            drained: BTreeSet::new(),
            zones: BTreeMap::new(),
        }
    }

    /// Returns the placement of a cluster that begins with shards: each has its number of replicas at once. The zones are not known.
    pub fn founding(shards: u32, revision: Revision, membership: Membership) -> ShardPlacement {
        let voters = membership.voters.clone();
        let mut placement = ShardPlacement::new(shards, revision, membership);
        placement.zones = voters.iter().map(|id| (*id, String::new())).collect();
        let health = MemberHealth {
            active: voters,
            ..MemberHealth::default()
        };
        if let Some(change) = placement.plan(&health) {
            placement.change(&change, revision);
        }
        for shard in &mut placement.shards {
            shard.report.membership = Membership::of_voters(shard.place.nodes.clone());
        }
        placement.zones.clear();
        placement
    }

    /// Returns the placement with the settings of shards that begin at cluster version 5. Older ones keep their behaviour.
    pub fn with_defaults(self) -> ShardPlacement {
        ShardPlacement {
            rebuild_after_s: REBUILD_AFTER_S,
            system_voters: Some(SYSTEM_VOTER_COUNTS[0]),
            ..self
        }
    }

    /// Returns a shard, which must exist.
    pub fn shard(&self, shard: ShardId) -> &PlacedShard {
        &self.shards[shard.0 as usize - 1]
    }

    /// Returns all shards.
    pub fn shards(&self) -> impl Iterator<Item = (ShardId, &PlacedShard)> {
        (1..).map(ShardId).zip(&self.shards)
    }

    /// Returns true if every shard is at its place.
    pub fn is_settled(&self) -> bool {
        self.shards.iter().all(PlacedShard::is_settled)
    }

    /// Returns true if no shard has a node.
    pub fn is_without(&self, node: NodeId) -> bool {
        self.shards.iter().all(|shard| shard.is_without(node))
    }

    /// Returns the number of changes so far, apart from reports.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the number of replicas that a shard has if there are so many nodes.
    pub fn replicas(&self) -> u8 {
        self.replicas
    }

    /// Returns the time after which the replicas of a member that is down are rebuilt elsewhere, in seconds; 0 for never.
    pub fn rebuild_after_s(&self) -> u64 {
        self.rebuild_after_s
    }

    /// Returns the number of voters of the system group, if there are so many nodes; `None` for all.
    pub fn system_voters(&self) -> Option<u8> {
        self.system_voters
    }

    /// Returns the full members that do not vote in the system group.
    pub fn standbys(&self) -> &BTreeSet<NodeId> {
        &self.standbys
    }

    /// Returns the membership of the system group, in which its standbys count as voters.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns the members that are being removed.
    pub fn leaving(&self) -> &BTreeSet<NodeId> {
        &self.leaving
    }

    /// Returns the members that are to store nothing.
    pub fn drained(&self) -> &BTreeSet<NodeId> {
        &self.drained
    }

    /// Returns the zone of a member; `None` until it has announced one.
    pub fn zone(&self, node: NodeId) -> Option<&str> {
        self.zones.get(&node).map(String::as_str)
    }

    /// Adds a shard on the nodes of its parent, which must be settled. A pin stays with the parent.
    pub(super) fn add_child(&mut self, parent: ShardId) {
        let mut child = self.shard(parent).clone();
        child.report.index = 0;
        child.epoch = None;
        child.place.is_pinned = false;
        self.shards.push(child);
        self.count_change();
    }

    /// Records the report of a shard, unless there is a newer one.
    pub(super) fn report(&mut self, shard: ShardId, report: &ShardReport) {
        let placed = &mut self.shards[shard.0 as usize - 1];
        let is_of_epoch = placed.epoch.is_none_or(|it| report.revision >= it.revision);
        if report.index >= placed.report.index && is_of_epoch {
            placed.report = report.clone();
        }
    }

    /// Gives a shard one of its replicas as the only one, from a revision on.
    pub(super) fn begin_epoch(&mut self, shard: ShardId, survivor: NodeId, revision: Revision) {
        let placed = &mut self.shards[shard.0 as usize - 1];
        placed.place = ShardPlace {
            nodes: [survivor].into(),
            leader: survivor,
            is_pinned: false,
        };
        placed.changed = revision;
        placed.report.membership = Membership::of_voters([survivor]);
        placed.epoch = Some(ShardEpoch {
            number: placed.epoch_number() + 1,
            survivor,
            revision,
        });
        self.count_change();
    }

    /// Lets the next report of each shard count as newer, because its log may have become shorter.
    pub(super) fn forget_report_order(&mut self) {
        self.shards.iter_mut().for_each(|it| it.report.index = 0);
    }

    /// Follows the membership of the system group.
    pub(super) fn follow(&mut self, membership: &Membership) {
        self.membership = membership.of_full_members();
        self.standbys = membership.standbys();
        self.count_change();
    }

    /// Returns true if a change was planned for this state, or needs no particular one.
    pub(super) fn admits(&self, change: &PlacementChange) -> bool {
        let PlacementChange::Place(version, places) = change else {
            return true;
        };
        let exists = |(shard, _): &(ShardId, _)| shard.0 as usize <= self.shards.len();
        *version == self.version && places.iter().all(exists)
    }

    /// Applies a change that it admits. Returns the shards with other nodes, which need a directive at revision `next`.
    pub(super) fn change(&mut self, change: &PlacementChange, next: Revision) -> ShardSet {
        let mut moved = Vec::new();
        match change {
            PlacementChange::Place(_, places) => {
                for (shard, place) in places {
                    let placed = &mut self.shards[shard.0 as usize - 1];
                    if std::mem::replace(&mut placed.place, place.clone()).nodes != place.nodes {
                        placed.changed = next;
                        moved.push(*shard);
                    }
                }
            }
            PlacementChange::Leave(nodes) => self.leaving = nodes.clone(),
            PlacementChange::Zone(node, zone) => _ = self.zones.insert(*node, zone.clone()),
            PlacementChange::Drain(node, true) => _ = self.drained.insert(*node),
            PlacementChange::Drain(node, false) => _ = self.drained.remove(node),
            PlacementChange::Replicas(replicas) => self.replicas = *replicas,
            PlacementChange::RebuildAfter(seconds) => self.rebuild_after_s = *seconds,
            PlacementChange::SystemVoters(count) => self.system_voters = *count,
        }
        self.count_change();
        moved.into_iter().collect()
    }

    /// Begins the next version, without the facts about nodes that are no members.
    fn count_change(&mut self) {
        self.version += 1;
        self.leaving.retain(|id| self.membership.contains(*id));
        self.drained.retain(|id| self.membership.contains(*id));
        self.zones.retain(|id, _| self.membership.contains(*id));
    }
}
