//! The checks of the shards after the faults: a split completes, every shard gets its replicas, and in the end they are spread
//! evenly. The replicas themselves are asked, and not what the system group believes.

use std::collections::{BTreeMap, BTreeSet};

use sisyphus::{
    gateway::SHARD,
    machine::{RevisionRequest, ShardCommand, ShardPlacement},
    node::{Node, Status},
    types::{NodeId, ShardId},
};

use super::Judge;
use crate::{
    draw::{Stream, draw},
    oracle::OracleResult,
    plan::FaultKind,
    rare,
    stored_state::store_dir,
};

/// The runs that wait for the balancing.
const BALANCED: Stream = Stream::new("balanced");

/// Their share among those in which no operator has changed the placement.
const BALANCED_SHARE: f64 = 0.2;

/// The replicas on the nodes of a cluster without faults.
struct Distribution {
    /// The nodes with a replica of each data shard.
    holders: BTreeMap<ShardId, BTreeSet<NodeId>>,
    /// The nodes that are to store shards.
    storing: BTreeMap<NodeId, NodeShare>,
    placement: ShardPlacement,
    /// The leader of the system group, if there are so many nodes that it is to lead no data shard.
    spared: Option<NodeId>,
}

/// The part of the shards that a node has.
struct NodeShare {
    zone: String,
    replicas: usize,
    leaders: usize,
}

impl Judge {
    /// Waits until the operators are done, a split is complete, and every shard has its replicas and no others.
    pub(super) async fn await_placement(&self) -> OracleResult {
        let world = &self.world;
        self.await_shards("an operator's request is not accepted", || {
            !world.shards.is_operating()
        })
        .await?;
        self.await_shards("the split does not complete", || {
            world
                .servers()
                .all(|it| it.sharding().splitting_into().is_none())
        })
        .await?;
        if world.slot_map().is_none() {
            return Ok(());
        }
        let is_complete = || self.distribution().is_some_and(|it| it.is_complete());
        self.await_shards("the shards do not get their replicas", is_complete)
            .await?;
        let has_voters = || {
            let wanted = world.placement().and_then(|it| it.system_voters());
            let wanted = wanted
                .map_or(usize::MAX, usize::from)
                .min(world.agreed_roster().membership.voters.len());
            world.group(SHARD, |group| group.membership.voters.len()) == wanted
        };
        self.await_shards("shard 0 does not get its number of voters", has_voters)
            .await?;
        let is_placed =
            |what: &FaultKind| matches!(what, FaultKind::Move { .. } | FaultKind::Drain { .. });
        if world.plan.faults.iter().any(|fault| is_placed(&fault.what))
            || draw(world.plan.seed, BALANCED, 0).chance(BALANCED_SHARE)
        {
            let may_be_pinned = !world.shards.are_moves_undone();
            let is_even = |it: Distribution| it.is_complete() && it.is_even(may_be_pinned);
            let what = "the replicas and leaders are not spread evenly";
            let is_reached =
                || !world.is_changing_members() && self.distribution().is_some_and(is_even);
            // A leader doubles its pause after each handover that did not last, so it may wait as long as the run has taken.
            let deadline = world.deadline() + world.now_us();
            world.await_owed(deadline, what, is_reached).await?;
        }
        Ok(())
    }

    /// Checks that an idle cluster with shards has nothing left to do.
    pub(super) async fn await_idle_shards(&self) -> OracleResult {
        let world = &self.world;
        let Some(server) = world.servers().find(|it| it.data_shards().is_some()) else {
            return Ok(());
        };
        // As from a leader that was deposed while its request was on its way. No write follows it.
        let stray = ShardCommand::Allocate(vec![RevisionRequest {
            shard: ShardId(1),
            count: 1,
            applied: 0,
        }]);
        drop(server.write(SHARD, stray.encode(), u64::MAX).await);
        let is_resolved = |server: Node| {
            server.stale(SHARD).is_ok_and(|system| {
                system.resolved() == system.revision()
                    && system.with_order(|order| order.queued()) == Some(0)
            })
        };
        let what = "some revisions stay unresolved, or a directive waits";
        self.await_shards(what, || world.servers().all(is_resolved))
            .await?;
        let has_no_keys = |status: &Status| status.shards[0].lsm.table_entries == 0;
        let what = "the system group keeps the keys from before the split";
        self.await_shards(what, || world.statuses().iter().all(has_no_keys))
            .await?;
        let what = "the memtables of a node exceed its limit for one";
        self.await_shards(what, || {
            world.statuses().iter().all(|it| self.memtables_fit(it))
        })
        .await?;
        let what = "a node keeps files of a replica that it has removed";
        self.await_shards(what, || {
            !world.statuses().iter().any(|it| self.has_stale_files(it))
        })
        .await
    }

    /// Returns true if the memtables of a node's replicas together are no larger than its limit.
    fn memtables_fit(&self, status: &Status) -> bool {
        let bytes: u64 = status.shards.iter().map(|it| it.lsm.memtable_bytes).sum();
        bytes <= self.world.limits(status.node).memtable_bytes as u64
    }

    /// Returns true if a node has files of a data shard without running its replica.
    fn has_stale_files(&self, status: &Status) -> bool {
        let world = &self.world;
        let runs = |shard| status.shards.iter().any(|replica| replica.shard == shard);
        let has_files = |shard| world.drive(status.node).usage(&store_dir(shard)).files > 0;
        (world.data_shards().into_iter()).any(|shard| !runs(shard) && has_files(shard))
    }

    /// Waits for a state, during which the members may be replaced. Errors: `what` is still so at the deadline.
    async fn await_shards(&self, what: &str, is_reached: impl Fn() -> bool) -> OracleResult {
        let world = &self.world;
        world
            .await_owed(world.deadline(), what, || {
                !world.is_changing_members() && is_reached()
            })
            .await
    }

    /// Looks at all members. `None` unless each replica has a leader, and the nodes with replicas of its shard as voters.
    fn distribution(&self) -> Option<Distribution> {
        let world = &self.world;
        let placement = world.placement().filter(ShardPlacement::is_settled)?;
        let mut statuses = world.statuses();
        if statuses.len() < world.node_ids().len() {
            return None;
        }
        // A learner is to store no shard.
        let learners = world.agreed_roster().membership.learners;
        statuses.retain(|it| !learners.contains_key(&it.node) || it.shards.len() > 1);
        let is_drained = |status: &Status| placement.drained().contains(&status.node);
        let undrained = statuses.iter().filter(|it| !is_drained(it)).count();
        let can_drain = undrained >= placement.replicas().into();
        let mut holders = BTreeMap::<ShardId, BTreeSet<NodeId>>::new();
        let mut storing = BTreeMap::new();
        for status in &statuses {
            let node = status.node;
            let replicas = &status.shards[1..];
            for replica in replicas {
                replica.raft.leader?;
                holders.entry(replica.shard).or_default().insert(node);
            }
            if !(can_drain && is_drained(status)) {
                let led = replicas.iter().filter(|it| it.raft.leader == Some(node));
                let share = NodeShare {
                    zone: world.zone(node),
                    replicas: replicas.len(),
                    leaders: led.count(),
                };
                storing.insert(node, share);
            }
        }
        let mut replicas = statuses.iter().flat_map(|status| &status.shards[1..]);
        let agree = replicas.all(|replica| {
            let membership = &replica.roster.membership;
            membership.voters == holders[&replica.shard] && membership.learners.is_empty()
        });
        let spares = storing.len() >= rare::bound("the nodes that spare a leader", 6, 4);
        agree.then_some(Distribution {
            spared: world
                .group(SHARD, |group| group.leader())
                .filter(|_| spares),
            holders,
            storing,
            placement,
        })
    }
}

impl Distribution {
    /// Returns true if each shard has its number of replicas on nodes that are to store some.
    fn is_complete(&self) -> bool {
        let wanted = self.storing.len().min(self.placement.replicas().into());
        let is_right = |nodes: &BTreeSet<NodeId>| {
            nodes.len() == wanted && nodes.iter().all(|id| self.storing.contains_key(id))
        };
        self.holders.len() == self.placement.shards().count() && self.holders.values().all(is_right)
    }

    /// Returns true if no shard lacks a zone that it could have, and nodes without zones have equal shares. A pin excuses both.
    fn is_even(&self, may_be_pinned: bool) -> bool {
        if self.placement.shards().any(|(_, it)| it.place.is_pinned) {
            return may_be_pinned;
        }
        let shares = || self.storing.values();
        let zones = BTreeSet::from_iter(shares().map(|share| &share.zone));
        let is_spread = |nodes: &BTreeSet<NodeId>| {
            let used = BTreeSet::from_iter(nodes.iter().map(|id| &self.storing[id].zone));
            used.len() == zones.len().min(nodes.len())
        };
        let is_level = |count: fn(&NodeShare) -> usize| {
            shares().map(count).max() <= shares().map(|it| count(it) + 1).min()
        };
        let are_leaders_right = match self.spared {
            Some(node) => self.storing.get(&node).is_none_or(|it| it.leaders == 0),
            None => zones.len() > 1 || is_level(|it| it.leaders),
        };
        self.holders.values().all(is_spread)
            && (zones.len() > 1 || is_level(|it| it.replicas))
            && are_leaders_right
    }
}
