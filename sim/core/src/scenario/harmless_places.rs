//! The checks that automatic moves do no harm, and undo the harm of a fault: beside small disks, after the return of a zone, and
//! beside a slow node.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use sisyphus::{
    gateway::{
        Consistency, Gateway, RequestContext, SHARD,
        health::{FindingKind, HealthReport},
    },
    machine::{ShardPlacement, since},
    rng::Rng,
    types::{NodeId, ShardId},
};
use tokio::time::sleep;

use super::Judge;
use crate::{
    oracle::{OracleResult, Violation},
    plan::FaultKind,
    world::{POLL, replicas},
};

/// The time in which all nodes learn the room on a disk.
const NOTICE: Duration = Duration::from_secs(3);

/// The rooms of small disks, in halves of the largest shard.
const ROOM_HALVES: [u64; 6] = [1, 2, 3, 4, 6, 100];

/// The share of runs with small disks, and the share of those in which one disk has room for one shard and the others for none.
const SMALL_DISKS: f64 = 0.7;
const ONE_PLACE: f64 = 0.4;

/// The delay beyond any multiple of the usual one from which on a node must count as slow, in microseconds.
const SLOW_MARGIN_US: u64 = 100_000;

/// Disks of different sizes. Each new replica takes the size of its shard from them.
pub(super) struct SmallDisks {
    /// The free bytes of each node beyond its reserve.
    rooms: BTreeMap<NodeId, u64>,
    /// The least size that the largest replica of each shard has had, in bytes.
    sizes: BTreeMap<ShardId, u64>,
    /// The replicas that the rooms already account for.
    counted: BTreeSet<(ShardId, NodeId)>,
}

impl Judge {
    /// Returns true if the nodes report their loads.
    fn has_load_reports(&self) -> bool {
        let mut servers = self.world.servers();
        self.world.placement().is_some()
            && servers.all(|it| it.cluster_version(SHARD) >= since::LOAD_REPORTS)
    }

    /// Draws the sizes of the disks of these nodes, in a share of the runs.
    pub(super) async fn draw_small_disks(
        &self,
        nodes: &[NodeId],
        rng: &mut Rng,
    ) -> Option<SmallDisks> {
        if !self.has_load_reports() || !rng.chance(SMALL_DISKS) {
            return None;
        }
        let sizes = self.shard_sizes();
        let largest = sizes.values().copied().max()?;
        // Most rebuilds compete for the node with the fewest replicas.
        let emptiest = (nodes.iter()).min_by_key(|node| self.replicas_on(&[**node].into()).len());
        let has_one_place = rng.chance(ONE_PLACE);
        let room = |node: &NodeId| {
            let halves = match has_one_place {
                true if Some(node) == emptiest => 3,
                true => 1,
                false => *rng.pick(&ROOM_HALVES),
            };
            (*node, largest * halves / 2)
        };
        let mut disks = SmallDisks {
            rooms: nodes.iter().map(room).collect(),
            sizes,
            counted: BTreeSet::new(),
        };
        self.show_rooms(&disks);
        sleep(NOTICE).await;
        disks.counted = self.replicas_on(&nodes.iter().copied().collect());
        Some(disks)
    }

    /// Follows the rebuild of a dead node's replicas for some time. No disk may need its reserve for it, every shard takes writes,
    /// and the health report names each rebuild that waits for room. The disks are large again afterwards.
    pub(super) async fn check_small_disks(
        &self,
        mut disks: SmallDisks,
        dead: NodeId,
        time: Duration,
    ) -> OracleResult {
        let world = &self.world;
        let end_us = world.now_us() + (time + NOTICE).as_micros() as u64;
        while world.now_us() < end_us {
            self.charge_new_replicas(&mut disks)?;
            sleep(POLL).await;
        }
        let nodes = Vec::from_iter(disks.rooms.keys().copied());
        for shard in world.data_shards() {
            self.owe_write(nodes[0], &[shard], "the disks are small")
                .await?;
            let is_rebuilt = || !world.group(shard, |group| group.membership.contains(dead));
            let is_told = |report: &HealthReport| {
                let mut blocked = report.of_kind(FindingKind::MoveBlocked);
                is_rebuilt() || blocked.any(|it| it.shard == Some(shard.0))
            };
            let what = format!("{shard} is not rebuilt on small disks, and no finding says why");
            self.await_report(nodes[0], &what, is_told).await?;
            if !is_rebuilt() {
                world.saw("a rebuild waited for room");
            }
        }
        nodes.iter().for_each(|node| world.drive(*node).crowd(None));
        Ok(())
    }

    /// Takes the size of each new replica from the room of its node. Errors: it does not fit.
    fn charge_new_replicas(&self, disks: &mut SmallDisks) -> OracleResult {
        for (shard, bytes) in self.shard_sizes() {
            disks
                .sizes
                .entry(shard)
                .and_modify(|it| *it = bytes.min(*it));
        }
        for (shard, node) in self.replicas_on(&disks.rooms.keys().copied().collect()) {
            if !disks.counted.insert((shard, node)) {
                continue;
            }
            let room = disks.rooms[&node];
            let bytes = disks.sizes.get(&shard).copied().unwrap_or(0);
            let Some(left) = room.checked_sub(bytes) else {
                let what = format!(
                    "{node} gets a replica of {shard} with {bytes} bytes, and has only {room} beside its reserve"
                );
                return Err(Violation::new("SHRD", what));
            };
            disks.rooms.insert(node, left);
            self.show_rooms(disks);
        }
        Ok(())
    }

    fn show_rooms(&self, disks: &SmallDisks) {
        let world = &self.world;
        for (node, room) in &disks.rooms {
            (world.drive(*node)).crowd(Some(world.plan.limits.disk_reserve_bytes + room));
        }
    }

    /// Returns the size of the largest replica of each data shard that a voter has, in bytes.
    fn shard_sizes(&self) -> BTreeMap<ShardId, u64> {
        let mut sizes = BTreeMap::new();
        let statuses = self.world.statuses();
        for (node, replica) in replicas(&statuses) {
            if replica.shard != SHARD && replica.roster.membership.is_voter(node) {
                let size: &mut u64 = sizes.entry(replica.shard).or_default();
                *size = replica.lsm.bytes().max(*size);
            }
        }
        sizes
    }

    /// Checks the zones after the replicas of a dead node were rebuilt. If the node's zone is missing from a shard, so that the loss of
    /// another one would stop it, the health report says so. When the node returns, it is ready only once that has ended.
    pub(super) async fn check_return_of_zone(
        &self,
        fault: usize,
        dead: NodeId,
        asked: NodeId,
    ) -> OracleResult {
        let world = &self.world;
        let is_plain = |it: ShardPlacement| {
            it.zone(dead).is_some()
                && it.replicas() == 3
                && it.drained().is_empty()
                && it.shards().all(|(_, it)| !it.place.is_pinned)
        };
        let lacks_zone = |shard: &ShardId| {
            let voters = world.group(*shard, |group| group.membership.voters.clone());
            let zones = BTreeSet::from_iter(voters.iter().map(|id| world.zone(*id)));
            voters.len() == 3 && zones.len() == 2 && !zones.contains(&world.zone(dead))
        };
        let at_risk = || world.data_shards().into_iter().find(lacks_zone);
        let is_owed = world.placement().is_some_and(is_plain);
        let Some(shard) = at_risk().filter(|_| is_owed) else {
            return Ok(());
        };
        let what = format!("the loss of one zone would stop {shard}, and no finding says so");
        let is_told = |report: &HealthReport| {
            report
                .of_kind(FindingKind::ZoneAtRisk)
                .any(|it| it.shard == Some(shard.0))
        };
        self.await_report(asked, &what, is_told).await?;
        world.nemesis.end_fault(fault);
        let ready = |gateway: Gateway, context: RequestContext| async move {
            (gateway.check_ready(Consistency::Linearizable, &context)).await
        };
        self.owe(
            dead,
            &format!("{dead} has returned, and is not ready"),
            ready,
        )
        .await?;
        if let Some(shard) = at_risk() {
            let what = format!("{dead} is ready, but the loss of another zone would stop {shard}");
            return Err(Violation::new("SHRD", what));
        }
        world.saw("a zone returned to a shard before its node was ready");
        Ok(())
    }

    /// Checks that a node whose links or CPU stay slow leads no shard, and that the health report of `asked` names it.
    pub(super) async fn check_slow_node(
        &self,
        fault: usize,
        slow: NodeId,
        asked: NodeId,
    ) -> OracleResult {
        let world = &self.world;
        let delay_us = match &world.plan.faults[fault].what {
            FaultKind::Links { link, .. } => link.delay_us_min,
            FaultKind::Pause { slice_ms, .. } => {
                1_000 * slice_ms.saturating_sub(world.limits(slow).tick_ms)
            }
            _ => return Ok(()),
        };
        let usual_us = 2 * world.plan.link.delay_us_max + 4 * world.plan.disk.sync_us_max;
        let priority = |node: NodeId| world.limits(node).priority;
        let has_equals = world
            .node_ids()
            .into_iter()
            .all(|it| priority(it) == priority(slow));
        if delay_us < 4 * usual_us + SLOW_MARGIN_US || !has_equals || !self.has_load_reports() {
            return Ok(());
        }
        let is_told = |report: &HealthReport| {
            report
                .of_kind(FindingKind::MemberSlow)
                .any(|it| it.member == Some(slow.0))
        };
        let what = format!("{slow} is slow, and no finding says so");
        self.await_report(asked, &what, is_told).await?;
        let leads = |shard: ShardId| {
            world.group(shard, |group| {
                group.leader() == Some(slow) && group.membership.voters.len() > 1
            })
        };
        let what = format!("{slow} is slow, and it keeps leading a shard");
        let leads_nothing = || !leads(SHARD) && !world.data_shards().into_iter().any(leads);
        world
            .await_owed(world.deadline(), what, leads_nothing)
            .await
    }

    /// Waits until the health report of a node is right. Errors: `what` is still so at the deadline.
    async fn await_report(
        &self,
        node: NodeId,
        what: &str,
        is_right: impl Fn(&HealthReport) -> bool,
    ) -> OracleResult {
        let attempt = || async {
            let report = self.health_of(node).await;
            report
                .filter(&is_right)
                .map(drop)
                .ok_or_else(|| what.to_owned())
        };
        self.world.retry(self.world.deadline(), attempt).await
    }
}
