//! Faults that strike the settled cluster, one at a time. Whatever does not need the struck part must work.
//!
//! | fault | demand |
//! |---|---|
//! | a data shard is cut everywhere | the keys of the other shards, their watches, transactions on them, and leases |
//! | the system group is cut everywhere | the data shards come to keep their leaders (`quorum_outages`) |
//! | the disks of a shard's majority are crowded | it takes no puts, and those nodes get no replica (`scarce_space`) |
//! | all disks take about an election timeout for a sync | the cluster serves, also after a restart of its leader |
//! | a clone starts | it exits |
//! | any other | that of the [core](super::core). The replicas of a dead node are rebuilt (`harmless_places`), and no other voter is removed |
//!
//! Each node's health report must name the dead node or the lost shard (`health`).

use std::{collections::BTreeSet, time::Duration};

use sisyphus::{
    gateway::{Consistency, Gateway, GatewayError, PlacementCommand, RequestContext, SHARD},
    machine::{Caller, KeyRange, Op, ShardPlacement, Txn, WatchSet},
    rng::Rng,
    rpc::proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest},
    types::{NodeId, ShardId},
};
use tokio::time::sleep;

use super::{Judge, health::Ailments};
use crate::{
    api::ApiRequest,
    draw::{Stream, draw},
    oracle::OracleResult,
    plan::{FaultKind, Trigger},
    workbench::as_process,
    world::POLL,
};

/// The choices of the checks.
const OUTAGE: Stream = Stream::new("outage");

/// The time for which an outage lasts before the first request, in election timeouts.
const SETTLING_TIMEOUTS: u64 = 4;

/// The number of transactions beside a lost shard. It exceeds every small bound on what waits for that shard.
const TRANSACTIONS: usize = 20;

/// The number of leases that begin and end beside it, and the id of the first.
const LEASES: usize = 10;
const FIRST_LEASE: i64 = 7_000_000;

/// The number of election timeouts after which the cluster takes a silent node for down.
const DOWN_TIMEOUTS: u64 = 20;

impl Judge {
    /// Injects the faults that wait for the settled cluster, if all members are intact, and checks the services during each.
    pub(super) async fn check_outages(&self) -> OracleResult {
        let world = &self.world;
        for index in world.plan.faults_at(&Trigger::Settled) {
            if !world.may_leave_out_minority(&BTreeSet::from_iter(world.node_ids())) {
                break;
            }
            // The version rises only once all members have heard each other.
            world.operator.await_version().await?;

            let nodes = world.nemesis.inject_late(index);
            let verdict = Box::pin(self.check_outage(index, &nodes)).await;
            world.nemesis.end_fault(index);
            verdict?;
            self.check_service(|_| true).await?;
            self.await_placement().await?;
        }
        Ok(())
    }

    /// Checks the services during the fault with this index, which has struck `nodes`.
    async fn check_outage(&self, index: usize, nodes: &[NodeId]) -> OracleResult {
        let world = &self.world;
        let rng = &mut draw(world.plan.seed, OUTAGE, 0);
        let shard = world.nemesis.shard_of(index);
        let shards = world.data_shards().len();
        let is_everywhere = nodes.len() >= 2 && nodes.len() == world.node_ids().len();
        match (&world.plan.faults[index].what, nodes) {
            (FaultKind::ShardCut { .. }, _) if is_everywhere && shard == SHARD && shards > 0 => {
                self.check_lost_system_group(index, rng).await
            }
            (FaultKind::ShardCut { .. }, _) if is_everywhere && shards >= 3 => {
                self.check_lost_shard(index, rng).await
            }
            (FaultKind::Crowd { .. }, _) if shard != SHARD => {
                self.check_scarce_space(index, nodes, rng).await
            }
            (FaultKind::Disks { .. }, _) if is_everywhere => {
                world.restart(world.group(SHARD, |group| group.leader()).as_slice());
                self.check_service(|_| true).await
            }
            (FaultKind::Clone { .. }, [node]) if world.node_ids().len() >= 2 => {
                as_process(Box::pin(
                    world
                        .outsiders
                        .clone()
                        .check_clone_exits(*node, rng.fork("clone")),
                ))
                .await
            }
            (FaultKind::Crash { .. }, [dead]) if world.has_core_beside(&[*dead].into()) => {
                self.try_hasty_removal(*dead, rng).await;
                Box::pin(self.check_rebuild(index, *dead, rng)).await?;
                self.check_core(self.choose_core()).await
            }
            _ => self.check_core(self.choose_core()).await,
        }
    }

    /// Checks writes, watches, transactions, leases and readiness beside a shard whose replicas do not reach each other.
    async fn check_lost_shard(&self, fault: usize, rng: &mut Rng) -> OracleResult {
        let world = &self.world;
        let lost = world.nemesis.shard_of(fault);
        let mut shards = world.data_shards();
        shards.retain(|shard| *shard != lost);
        let outage = format!("{lost} has no majority");
        self.begin_outage(&outage).await;
        let slot = *rng.pick(&world.slots());
        let node = world.node_in_slot(slot);
        let grant = ApiRequest::LeaseGrant(LeaseGrantRequest { ttl: 1_000, id: 0 });
        self.insist_on_call(slot, grant).await?;
        for shard in &shards {
            self.owe_write(node, &[*shard], &outage).await?;
        }
        for _ in 0..TRANSACTIONS {
            self.owe_write(node, &shards[..2], &outage).await?;
        }
        self.owe_event(node, shards[0], &outage).await?;
        for id in (FIRST_LEASE..).take(LEASES) {
            let grant = ApiRequest::LeaseGrant(LeaseGrantRequest { ttl: 1_000, id });
            self.insist_on_call(slot, grant).await?;
            let revoke = ApiRequest::LeaseRevoke(LeaseRevokeRequest { id });
            self.insist_on_call(slot, revoke).await?;
        }
        let ready = |gateway: Gateway, context: RequestContext| async move {
            (gateway.check_ready(Consistency::Linearizable, &context)).await
        };
        let what = format!("while {outage}, {node} is not ready");
        self.owe(node, &what, ready).await?;
        // A single voter needs no other one. The voters of a shard that has executed nothing yet are not known here.
        let is_lost = world.group(lost, |group| group.membership.voters.len() != 1);
        let leaderless = is_lost.then_some(lost).into_iter().collect();
        self.check_health(&Ailments {
            leaderless,
            ..Ailments::default()
        })
        .await?;
        world.saw("a cluster served while a shard had no majority");
        self.end_leases_during_return(fault, slot).await
    }

    /// Mends a lost shard, and ends leases whose grants it has missed while it catches up with them.
    async fn end_leases_during_return(&self, fault: usize, slot: NodeId) -> OracleResult {
        let world = &self.world;
        let lost = world.nemesis.shard_of(fault);
        let ids = (FIRST_LEASE..).skip(LEASES).take(LEASES);
        for id in ids.clone() {
            let grant = ApiRequest::LeaseGrant(LeaseGrantRequest { ttl: 1_000, id });
            self.insist_on_call(slot, grant).await?;
        }
        let executed = || world.group(lost, |group| group.executed);
        let before = executed();
        world.nemesis.end_fault(fault);
        // A shard with one replica has missed nothing.
        let until_us = world.now_us() + DOWN_TIMEOUTS * world.plan.election_ms() * 1_000;
        world
            .until(|| executed() != before || world.now_us() >= until_us)
            .await;
        for id in ids {
            let revoke = ApiRequest::LeaseRevoke(LeaseRevokeRequest { id });
            self.insist_on_call(slot, revoke).await?;
        }
        Ok(())
    }

    /// Checks that a watch at `node` of a key in a shard receives a later write.
    async fn owe_event(&self, node: NodeId, shard: ShardId, outage: &str) -> OracleResult {
        let key = self.key_in(shard);
        let watched = |gateway: Gateway, context: RequestContext| {
            let key = key.clone();
            async move {
                let reader = gateway.event_reader(&Caller::Cluster)?;
                let next = reader.revision() + 1;
                let mut watches = WatchSet::new(reader, 1);
                watches.add(0, KeyRange::single(key.clone()), next);
                let put = Txn::of(Op::put(key, "watched".into()));
                let written = gateway.transact(put, &context).await?.reply.revision;
                while watches.ready().await {
                    watches.begin_round();
                    while let Some((_, Ok(page))) = watches.next_page() {
                        if page.events.iter().any(|it| it.revision == written) {
                            return Ok(());
                        }
                    }
                    sleep(POLL).await;
                }
                Err(GatewayError::Unavailable("the watch has ended".into()))
            }
        };
        let what = format!("while {outage}, a watch at {node} of a key in {shard} gets no event");
        self.owe(node, &what, watched).await
    }

    /// Checks that the replicas of a node that stays dead are rebuilt on the others, if those are enough.
    async fn check_rebuild(&self, fault: usize, dead: NodeId, rng: &mut Rng) -> OracleResult {
        let world = &self.world;
        let mut nodes = world.agreed_roster().membership.voters;
        let is_voter = nodes.remove(&dead);
        let nodes = Vec::from_iter(nodes);
        let has_room = |placement: ShardPlacement| {
            let storing = nodes.iter().filter(|id| !placement.drained().contains(id));
            storing.count() >= placement.replicas().into()
        };
        if !is_voter || !world.placement().is_some_and(has_room) {
            return Ok(());
        }
        let rebuild_after = |seconds| {
            move |gateway: Gateway, context: RequestContext| async move {
                let command = Some(PlacementCommand::RebuildAfter(seconds));
                gateway.placement_after(command, &context).await.map(drop)
            }
        };
        let had_voted = world.group(SHARD, |group| group.membership.is_voter(dead));
        let small_disks = self.draw_small_disks(&nodes, rng).await;
        let what = "the time until a rebuild cannot be set";
        self.owe(nodes[0], what, rebuild_after(1)).await?;
        let outage = format!("{dead} is dead");
        let down_time =
            Duration::from_millis((SETTLING_TIMEOUTS + DOWN_TIMEOUTS) * world.plan.election_ms());
        world.tell("outage", || outage.clone());
        match small_disks {
            Some(disks) => self.check_small_disks(disks, dead, down_time).await?,
            None => sleep(down_time).await,
        }
        self.check_health(&Ailments {
            dead: [dead].into(),
            ..Ailments::default()
        })
        .await?;
        for shard in world.data_shards() {
            let what = format!("while {outage}, its replica of {shard} is not rebuilt");
            world
                .await_owed(world.deadline(), what, || {
                    !world.group(shard, |group| group.membership.contains(dead))
                })
                .await?;
        }
        world.saw("the replicas of a dead node were rebuilt");
        let system = || world.group(SHARD, |group| group.membership.clone());
        let what = format!("while {outage}, no standby takes its place in shard 0");
        world
            .await_owed(world.deadline(), what, || {
                !system().is_voter(dead) || system().standbys().is_empty()
            })
            .await?;
        if had_voted && system().is_standby(dead) {
            world.saw("a standby replaced a dead voter of shard 0");
        }
        self.owe(nodes[0], "the rebuilds cannot be ended", rebuild_after(0))
            .await?;
        self.check_return_of_zone(fault, dead, nodes[0]).await
    }

    /// Waits until the cluster has noticed an outage.
    pub(super) async fn begin_outage(&self, outage: &str) {
        let world = &self.world;
        world.tell("outage", || outage.to_owned());
        sleep(Duration::from_millis(
            SETTLING_TIMEOUTS * world.plan.election_ms(),
        ))
        .await;
    }
}
