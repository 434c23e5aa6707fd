//! Outages: one link, one node or the majority of one shard stays away from a healed cluster. Whatever does not need it must work.
//!
//! `PartialOutage` lists the demands. `scarce_space` has the outage of disk space, and `quorum_outages` those that threaten the system
//! group. Each node's health report must name the dead node or the lost shard (`health`).

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use sisyphus::{
    gateway::{Consistency, Gateway, GatewayError, PlacementCommand, RequestContext, SHARD},
    machine::{
        Caller, Compare, KeyRange, KeyValue, Op, OpResult, Query, Refusal, Relation,
        ShardPlacement, SlotMap, Target, Txn, WatchSet,
    },
    rng::Rng,
    rpc::proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest},
    types::{NodeId, ShardId},
};
use tokio::time::sleep;

use super::health::Ailments;
use crate::{
    api::ApiRequest,
    draw::{Stream, draw},
    oracle::{OracleResult, Violation},
    plan::PartialOutage,
    workbench::as_process,
    world::{NO_FAULT, World},
};

/// The choice of the link or the shard.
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

impl World {
    /// Checks the services during the outage of the plan, if all members are intact.
    pub(super) async fn check_outage(self: &Arc<Self>) -> OracleResult {
        let Some(outage) = self.plan.outage else {
            return Ok(());
        };
        let (all, voters) = (self.node_ids(), self.agreed_roster().membership.voters);
        let nodes = Vec::from_iter(all.iter().copied().filter(|it| voters.contains(it)));
        let rng = &mut draw(self.plan.seed, OUTAGE, 0);
        match outage {
            _ if !self.may_leave_out_minority(&BTreeSet::from_iter(all.clone())) => Ok(()),
            PartialOutage::Link if nodes.len() >= 3 => self.check_cut_link(all, rng).await,
            PartialOutage::Shard if nodes.len() >= 2 && self.data_shards().len() >= 3 => {
                self.check_lost_shard(&nodes, rng).await
            }
            PartialOutage::Node if !self.data_shards().is_empty() => {
                self.check_dead_node(nodes, rng).await
            }
            PartialOutage::Space if !self.data_shards().is_empty() => {
                self.check_scarce_space(&nodes, rng).await
            }
            PartialOutage::SystemGroup if !self.data_shards().is_empty() => {
                self.check_lost_system_group(&nodes, rng).await
            }
            PartialOutage::BeforeRemoval if nodes.len() == 3 => {
                self.check_hasty_removal(nodes, rng).await
            }
            PartialOutage::Clone if nodes.len() >= 2 => {
                let check =
                    Arc::clone(self).check_clone_exits(*rng.pick(&nodes), rng.fork("clone"));
                as_process(Box::pin(check)).await
            }
            PartialOutage::DividedFounders => {
                as_process(Box::pin(Arc::clone(self).check_divided_founders())).await
            }
            _ => Ok(()),
        }
    }

    /// Checks writes to every shard, lists and watches, at each node that reaches the leader of the system group.
    async fn check_cut_link(
        self: &Arc<Self>,
        mut nodes: Vec<NodeId>,
        rng: &mut Rng,
    ) -> OracleResult {
        let ends = [(); 2].map(|()| nodes.swap_remove(rng.below(nodes.len() as u64) as usize));
        let links = [(ends[0], ends[1]), (ends[1], ends[0])];
        // Earlier versions relay nothing, and the version rises only once all members have heard each other.
        self.await_version().await?;
        let (cut, outage) = match rng.chance(0.5) {
            true => (
                &links[..],
                format!("the link between {} and {} is cut", ends[0], ends[1]),
            ),
            false => (
                &links[..1],
                format!("{} does not hear {}", ends[1], ends[0]),
            ),
        };
        cut.iter().for_each(|(from, to)| self.net.cut(*from, *to));
        self.begin_outage(&outage).await;
        for node in nodes.into_iter().chain(ends) {
            let is_excused = || {
                let leader = self.group(SHARD, |group| group.leader());
                leader.is_some_and(|leader| links.contains(&(node, leader)))
            };
            if is_excused() {
                continue;
            }
            let served = self.check_all_keys(node, &outage).await;
            served.or_else(|violation| is_excused().then_some(()).ok_or(violation))?;
        }
        cut.iter().for_each(|(from, to)| self.net.mend(*from, *to));
        self.saw("a cluster served while a link stayed cut");
        Ok(())
    }

    pub(super) async fn check_all_keys(
        self: &Arc<Self>,
        node: NodeId,
        outage: &str,
    ) -> OracleResult {
        for shard in self.final_map().all().iter() {
            self.owe_write(node, &[shard], outage).await?;
        }
        self.check_both_branches(node, outage).await?;
        let list = |gateway: Gateway, context: RequestContext| async move {
            let query = Query::of(KeyRange::all());
            let read = gateway.query(query, Consistency::Linearizable, &context);
            let revision = read.await?.revision;
            let events = gateway.event_reader(&Caller::Cluster)?;
            while events.resolved() < revision {
                sleep(super::waiting::POLL).await;
            }
            Ok(())
        };
        let what = format!("while {outage}, {node} does not list and watch all keys");
        self.owe(node, &what, list).await
    }

    /// Checks that a transaction reads the present version of a key, although its other branch names an earlier one.
    async fn check_both_branches(self: &Arc<Self>, node: NodeId, outage: &str) -> OracleResult {
        let key = self.key_in(ShardId(1));
        let is_outdated = Arc::new(AtomicBool::new(false));
        let read = |gateway: Gateway, context: RequestContext| {
            let key = key.clone();
            let is_outdated = is_outdated.clone();
            async move {
                let put = Txn::of(Op::put(key.clone(), "written".into()));
                let written = gateway.transact(put, &context).await?.reply.revision;
                let present = Query::of(KeyRange::single(key.clone()));
                let earlier = Query {
                    revision: written - 1,
                    ..present.clone()
                };
                let txn = Txn {
                    compares: vec![Compare::of(key, Relation::Equal, Target::ModRevision(0))],
                    success: vec![Op::Range(earlier)],
                    failure: vec![Op::Range(present)],
                };
                let results = gateway.transact(txn, &context).await?.reply.results;
                let is_present = |kv: &KeyValue| kv.mod_revision >= written;
                let is_right = matches!(&results[..], [OpResult::Range(page)] if page.kvs.iter().any(is_present));
                is_outdated.fetch_or(!is_right, Relaxed);
                Ok(())
            }
        };
        let what = format!("while {outage}, {node} executes no transaction with two branches");
        self.owe(node, &what, read).await?;
        match is_outdated.load(Relaxed) {
            true => Err(Violation::new(
                "LIN",
                format!("a transaction at {node} has missed the write before it"),
            )),
            false => Ok(()),
        }
    }

    /// Checks writes, watches, transactions, leases and readiness beside a shard whose replicas do not reach each other.
    async fn check_lost_shard(self: &Arc<Self>, nodes: &[NodeId], rng: &mut Rng) -> OracleResult {
        let mut shards = self.data_shards();
        let lost = shards.swap_remove(rng.below(shards.len() as u64) as usize);
        self.cut_shard(NO_FAULT, lost, nodes);
        let outage = format!("{lost} has no majority");
        self.begin_outage(&outage).await;
        let slot = *rng.pick(&self.slots());
        let node = self.node_in_slot(slot);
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
        let is_lost = self.group(lost, |group| group.membership.voters.len() != 1);
        let leaderless = Some(lost).filter(|_| is_lost).into_iter().collect();
        self.check_health(&Ailments {
            leaderless,
            ..Ailments::default()
        })
        .await?;
        self.saw("a cluster served while a shard had no majority");
        self.end_leases_during_return(lost, slot).await
    }

    /// Mends a lost shard, and ends leases whose grants it has missed while it catches up with them.
    async fn end_leases_during_return(
        self: &Arc<Self>,
        lost: ShardId,
        slot: NodeId,
    ) -> OracleResult {
        let ids = (FIRST_LEASE..).skip(LEASES).take(LEASES);
        for id in ids.clone() {
            let grant = ApiRequest::LeaseGrant(LeaseGrantRequest { ttl: 1_000, id });
            self.insist_on_call(slot, grant).await?;
        }
        let executed = || self.group(lost, |group| group.executed);
        let before = executed();
        self.mend_shard(NO_FAULT);
        // A shard with one replica has missed nothing.
        let until_us = self.now_us() + DOWN_TIMEOUTS * self.plan.election_ms() * 1_000;
        while executed() == before && self.now_us() < until_us {
            sleep(super::waiting::POLL).await;
        }
        for id in ids {
            let revoke = ApiRequest::LeaseRevoke(LeaseRevokeRequest { id });
            self.insist_on_call(slot, revoke).await?;
        }
        Ok(())
    }

    /// Checks that a watch at `node` of a key in a shard receives a later write.
    async fn owe_event(
        self: &Arc<Self>,
        node: NodeId,
        shard: ShardId,
        outage: &str,
    ) -> OracleResult {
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
                    sleep(super::waiting::POLL).await;
                }
                Err(GatewayError::Unavailable("the watch has ended".into()))
            }
        };
        let what = format!("while {outage}, a watch at {node} of a key in {shard} gets no event");
        self.owe(node, &what, watched).await
    }

    /// Checks that the replicas of a node that stays dead are rebuilt on the others, if those are enough.
    async fn check_dead_node(
        self: &Arc<Self>,
        mut nodes: Vec<NodeId>,
        rng: &mut Rng,
    ) -> OracleResult {
        let dead = nodes.swap_remove(rng.below(nodes.len() as u64) as usize);
        let has_room = |placement: ShardPlacement| {
            let storing = nodes.iter().filter(|id| !placement.drained().contains(id));
            storing.count() >= placement.replicas().into()
        };
        if !self.placement().is_some_and(has_room) {
            return Ok(());
        }
        let rebuild_after = |seconds| {
            move |gateway: Gateway, context: RequestContext| async move {
                let command = Some(PlacementCommand::RebuildAfter(seconds));
                gateway.placement_after(command, &context).await.map(drop)
            }
        };
        let what = "the time until a rebuild cannot be set";
        self.owe(nodes[0], what, rebuild_after(1)).await?;
        let had_voted = self.group(SHARD, |group| group.membership.is_voter(dead));
        self.hold_down(dead);
        let outage = format!("{dead} is dead");
        self.begin_outage(&outage).await;
        sleep(Duration::from_millis(
            DOWN_TIMEOUTS * self.plan.election_ms(),
        ))
        .await;
        self.check_health(&Ailments {
            dead: [dead].into(),
            ..Ailments::default()
        })
        .await?;
        for shard in self.data_shards() {
            let deadline = self.deadline();
            while self.group(shard, |group| group.membership.contains(dead)) {
                let what = format!("while {outage}, its replica of {shard} is not rebuilt");
                self.pause_owed(deadline, what).await?;
            }
        }
        self.saw("the replicas of a dead node were rebuilt");
        let deadline = self.deadline();
        let system = || self.group(SHARD, |group| group.membership.clone());
        while system().is_voter(dead) && !system().standbys().is_empty() {
            let what = format!("while {outage}, no standby takes its place in shard 0");
            self.pause_owed(deadline, what).await?;
        }
        if had_voted && system().is_standby(dead) {
            self.saw("a standby replaced a dead voter of shard 0");
        }
        self.release(dead);
        self.owe(nodes[0], what, rebuild_after(0)).await?;
        self.await_placement().await
    }

    /// Waits until the cluster has noticed an outage.
    pub(super) async fn begin_outage(&self, outage: &str) {
        self.tell("outage", || outage.to_owned());
        sleep(Duration::from_millis(
            SETTLING_TIMEOUTS * self.plan.election_ms(),
        ))
        .await;
    }

    /// Checks that `node` takes a transaction with a key of each of these shards.
    pub(super) async fn owe_write(
        self: &Arc<Self>,
        node: NodeId,
        shards: &[ShardId],
        outage: &str,
    ) -> OracleResult {
        let put = |shard: &ShardId| Op::put(self.key_in(*shard), "written".into());
        let txn = Txn {
            success: shards.iter().map(put).collect(),
            ..Txn::default()
        };
        let names = Vec::from_iter(shards.iter().map(ShardId::to_string)).join(" and ");
        let what = format!("while {outage}, {node} does not write keys of {names}");
        self.owe_txn(node, &txn, &what).await
    }

    /// Checks that `node` takes a transaction. `what` is the complaint otherwise.
    pub(super) async fn owe_txn(
        self: &Arc<Self>,
        node: NodeId,
        txn: &Txn,
        what: &str,
    ) -> OracleResult {
        let write = |gateway: Gateway, context: RequestContext| {
            let txn = txn.clone();
            async move { gateway.transact(txn, &context).await.map(drop) }
        };
        self.owe(node, what, write).await
    }

    /// Repeats a request at `node` until it is executed.
    pub(super) async fn owe<F>(
        self: &Arc<Self>,
        node: NodeId,
        what: &str,
        request: impl Fn(Gateway, RequestContext) -> F,
    ) -> OracleResult
    where
        F: Future<Output = Result<(), GatewayError>> + Send + 'static,
    {
        let attempt = || async {
            let result = self.ask_gateway(node, self.patience(), &request).await;
            if let Some(Err(GatewayError::Refused(Refusal::NoSpace))) = result {
                self.end_alarm(node).await;
            }
            let result = result.ok_or_else(|| format!("{what}: no response"))?;
            result.map_err(|error| format!("{what}: {error}"))
        };
        self.retry(self.deadline(), attempt).await
    }

    /// Returns a key that a data shard has after the split.
    pub(super) fn key_in(&self, shard: ShardId) -> Bytes {
        let [key] = self.keys_in(shard, "%outage");
        key
    }

    /// Returns several such keys with a prefix.
    pub(super) fn keys_in<const N: usize>(&self, shard: ShardId, prefix: &str) -> [Bytes; N] {
        // A split into fewer shards may have ended since the caller chose this one.
        let map = Some(self.final_map()).filter(|map| map.all().contains(shard));
        let map = map.unwrap_or_else(|| SlotMap::new(self.plan.shards));
        let keys = (0_u64..).map(|number| Bytes::from(format!("{prefix}{number}")));
        let mut keys = keys.filter(|key| map.shard_of(key) == shard);
        std::array::from_fn(|_| keys.next().expect("every shard has slots"))
    }

    /// Returns the slots of a cluster whose splits are complete. Without a split, any keys will do.
    pub(super) fn final_map(&self) -> SlotMap {
        (self.slot_map()).unwrap_or_else(|| SlotMap::new(self.plan.shards))
    }
}
