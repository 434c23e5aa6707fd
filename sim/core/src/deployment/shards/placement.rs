//! The rules for the nodes of each shard. They are judged by the replicas themselves, and not by what the system group believes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use sisyphus::{
    cluster::Roster,
    gateway::SHARD,
    machine::ShardPlacement,
    node::Status,
    types::{NodeId, Revision, ShardId},
};

use super::history::violation;
use crate::{
    deployment::site::{ServingNode, Site},
    oracle::OracleResult,
};

/// What the replicas have shown so far.
#[derive(Default)]
pub(super) struct ReplicaLedger {
    /// The latest membership that any replica of each data shard has applied.
    rosters: BTreeMap<ShardId, Roster>,
    /// The process of each machine, with the shards that it had.
    held: BTreeMap<usize, (Weak<ServingNode>, BTreeSet<ShardId>)>,
    /// True once a process has ended. It may have applied more than was seen.
    has_lost_process: bool,
    /// The highest revision that any replica of each shard has applied.
    applied: BTreeMap<ShardId, Revision>,
}

impl ReplicaLedger {
    /// Checks that no shard shrinks below `least` voters, and that no voter removes its replica.
    pub fn check(&mut self, site: &Site, least: usize) -> OracleResult {
        let nodes = Vec::from_iter(site.nodes().map(|node| (node.host.status(), node)));
        for replica in nodes.iter().flat_map(|(status, _)| &status.shards[1..]) {
            let (known, roster) = (
                self.rosters.entry(replica.shard).or_default(),
                &replica.roster,
            );
            let voters = &roster.membership.voters;
            if roster.since <= known.since {
                continue;
            }
            if voters.len() < known.membership.voters.len().min(least) {
                return Err(violation(format!(
                    "{} has shrunk to {voters:?}",
                    replica.shard
                )));
            }
            *known = roster.clone();
        }
        self.check_reports(site, &nodes)?;
        for (status, node) in nodes {
            let shards = BTreeSet::from_iter(status.shards.iter().map(|it| it.shard));
            let now = (Arc::downgrade(&node), shards.clone());
            let before = self.held.insert(node.machine, now);
            let before = before.filter(|(process, _)| process.ptr_eq(&Arc::downgrade(&node)));
            for shard in before.iter().flat_map(|(_, had)| had.difference(&shards)) {
                if self.rosters[shard].membership.is_voter(status.node) {
                    let what = format!("{} has removed its replica of {shard}", status.node);
                    return Err(violation(format!("{what}, in which it votes")));
                }
            }
        }
        Ok(())
    }

    /// Returns true if every shard has at least so many voters, also in the old half of a joint membership.
    pub fn has_voters(&self, least: usize) -> bool {
        let mut memberships = self.rosters.values().map(|it| &it.membership);
        memberships.all(|it| it.voters.len() >= least && !it.is_joint())
    }

    /// Checks that the system group takes no revision for applied that no replica has applied. It drops directives by that.
    fn check_reports(&mut self, site: &Site, nodes: &[(Status, Arc<ServingNode>)]) -> OracleResult {
        let runs = |(machine, (process, _)): (&usize, &(Weak<ServingNode>, _))| {
            (site.serving(*machine)).is_some_and(|node| process.ptr_eq(&Arc::downgrade(&node)))
        };
        self.has_lost_process |= !self.held.iter().all(runs);
        for replica in nodes.iter().flat_map(|(status, _)| &status.shards[1..]) {
            let applied = self.applied.entry(replica.shard).or_default();
            *applied = replica.revision.max(*applied);
        }
        for (_, node) in nodes.iter().filter(|_| !self.has_lost_process) {
            let system = node.host.stale(SHARD).expect("every node has it");
            let ahead = system.with_order(|order| {
                let mut shards = self.applied.iter().filter(|_| order.has_handed_over());
                shards.find(|(shard, applied)| order.applied(**shard) > **applied)
            });
            if let Some((shard, applied)) = ahead.flatten() {
                return Err(violation(format!(
                    "{shard} has reported more than {applied}, which it has applied"
                )));
            }
        }
        Ok(())
    }
}

/// Checks that the system group has given up its keys only if each shard has an entry of its own. All nodes must be up.
pub(super) fn check_hand_over(site: &Site) -> OracleResult {
    let replicas = |shard: u32| {
        site.nodes()
            .filter_map(move |it| it.host.standing(ShardId(shard)))
    };
    let has_entry = |shard: &u32| replicas(*shard).any(|raft| raft.last.index > 1);
    let shards = site.nodes().find_map(|node| {
        let system = node.host.stale(SHARD).ok()?;
        system.with_order(|order| order.has_handed_over().then(|| order.shards()))?
    });
    match (1..=shards.unwrap_or(0)).find(|shard| !has_entry(shard)) {
        Some(shard) => Err(violation(format!(
            "the keys of shard {shard} were given up before its first entry"
        ))),
        None => Ok(()),
    }
}

/// The replicas on the nodes of a cluster without faults.
pub(super) struct Distribution {
    /// The nodes with a replica of each data shard.
    holders: BTreeMap<ShardId, BTreeSet<NodeId>>,
    /// The nodes that are to store shards, each with its zone, and the numbers of its replicas and of its leaders.
    storing: BTreeMap<NodeId, (String, usize, usize)>,
    placement: ShardPlacement,
}

impl Distribution {
    /// Looks at all members. `None` unless each replica has a leader, and the nodes with replicas of its shard as voters.
    pub fn of(site: &Site, nodes: &[Arc<ServingNode>]) -> Option<Distribution> {
        let placement = nodes[0].gateway.placement()?;
        let drained = nodes
            .iter()
            .filter(|it| placement.drained().contains(&it.member.node));
        let can_drain = nodes.len() - drained.count() >= placement.replicas().into();
        let (mut holders, mut storing) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeMap::new());
        let mut memberships = Vec::new();
        for node in nodes {
            let (id, replicas) = (node.member.node, node.host.status().shards.split_off(1));
            let led = replicas.iter().filter(|it| it.raft.leader == Some(id));
            if !(can_drain && placement.drained().contains(&id)) {
                storing.insert(
                    id,
                    (site.zone_of(node.machine), replicas.len(), led.count()),
                );
            }
            for replica in replicas {
                replica.raft.leader?;
                holders.entry(replica.shard).or_default().insert(id);
                memberships.push((replica.shard, replica.roster.membership));
            }
        }
        let mut memberships = memberships.iter();
        let agree =
            memberships.all(|(shard, it)| it.voters == holders[shard] && it.learners.is_empty());
        (agree && placement.is_settled()).then_some(Distribution {
            holders,
            storing,
            placement,
        })
    }

    /// Returns true if each shard has its number of replicas on nodes that are to store some.
    pub fn is_complete(&self) -> bool {
        let wanted = self.storing.len().min(self.placement.replicas().into());
        let is_right = |nodes: &BTreeSet<_>| {
            nodes.len() == wanted && nodes.iter().all(|id| self.storing.contains_key(id))
        };
        self.holders.len() == self.placement.shards().count() && self.holders.values().all(is_right)
    }

    /// Returns true if no shard lacks a zone that it could have, and nodes without zones have equal shares. Pins excuse both,
    /// and only the `moved` shards may have one.
    pub fn is_even(&self, moved: &BTreeSet<ShardId>) -> bool {
        let all = || self.storing.values();
        let zones = BTreeSet::from_iter(all().map(|(zone, ..)| zone));
        let is_spread = |nodes: &BTreeSet<NodeId>| {
            let used = BTreeSet::from_iter(nodes.iter().map(|id| &self.storing[id].0));
            used.len() == zones.len().min(nodes.len())
        };
        let is_level = |count: fn(&(String, usize, usize)) -> usize| {
            all().map(count).max() <= all().map(|it| count(it) + 1).min()
        };
        let pinned = self.placement.shards().filter(|(_, it)| it.place.is_pinned);
        let pinned = BTreeSet::from_iter(pinned.map(|(shard, _)| shard));
        if !pinned.is_empty() {
            return pinned.is_subset(moved);
        }
        self.holders.values().all(is_spread)
            && (zones.len() > 1 || is_level(|it| it.1) && is_level(|it| it.2))
    }
}
