//! The checks of a cluster that has lost acknowledged writes, or the majority of a group.
//!
//! It invents no value, and a node that has led alone gives way with its evidence. It serves again by itself, or after the command that its health report names. If only a restore or a forced
//! cluster can help, each node that takes no write reports that as critical.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::once,
};

use sisyphus::{
    cluster::AdminCommand,
    gateway::{
        Gateway, SHARD,
        health::{FindingKind, HealthReport, Severity},
    },
    machine::{Op, Txn, since},
    types::{NodeId, ShardId},
};
use sisyphus_checker::history::Call;

use super::{Judge, health::LAG_PATIENCE_US};
use crate::{client::key, coverage::MAJORITY_LOST, oracle::OracleResult, world::replicas};

impl Judge {
    /// Runs these checks.
    pub(super) async fn check_beyond(&self) -> OracleResult {
        let world = &self.world;
        world.violation().map_or(Ok(()), Err)?;
        let is_whole = !world.is_beyond();
        if is_whole {
            world.check(|oracles| oracles.abandon_revisions());
            world.check_history(&BTreeMap::new())?;
            world.saw(MAJORITY_LOST);
            world.exceed_budget();
        }
        for slot in world.slots() {
            let attempt = || self.write_or_explain(world.node_in_slot(slot), is_whole);
            world
                .retry(world.deadline() + LAG_PATIENCE_US, attempt)
                .await?;
        }
        let leaders = || {
            let servers = world
                .servers()
                .filter(|it| self.owes_writes(it.id(), is_whole));
            servers
                .filter(|it| it.leader(SHARD) == Some(it.id()))
                .count()
        };
        world
            .await_owed(world.deadline(), "two nodes keep leading", || {
                leaders() <= 1
            })
            .await?;
        self.await_evidence().await?;
        for number in 0..world.plan.workload.keys {
            for slot in world.slots() {
                let call = Call::Get { key: key(number) };
                // A missing reply is not a wrong one.
                let _ = self.send_last(world.node_in_slot(slot), &call).await;
            }
        }
        let events = world.recorder.events();
        let rolled_back_us = world.nemesis.only_rollback_us();
        world.ask_oracles(|oracles| oracles.check_values(&events, rolled_back_us))
    }

    /// Waits until the first node of a grown cluster has kept its history as evidence, if it has led alone on an earlier copy.
    async fn await_evidence(&self) -> OracleResult {
        let world = &self.world;
        let usurper = world.group(SHARD, |group| group.usurper);
        let is_only_fault = |node: &NodeId| {
            world.impaired() == [*node].into() && world.is_sound(*node) && !world.is_lost(*node)
        };
        let Some(node) = usurper.filter(is_only_fault) else {
            return Ok(());
        };
        // It knows none of the others, so they have to call it.
        if world.has_moved(node) && !world.is_called_by_all(node) {
            self.tell_address(node).await?;
        }
        let has_evidence = || {
            world
                .drive(node)
                .paths()
                .iter()
                .any(|it| it.starts_with("evidence"))
        };
        let complaint =
            format!("{node} has led alone beside the cluster, and keeps no evidence of its writes");
        world
            .await_owed(world.deadline(), complaint, has_evidence)
            .await
    }

    /// Runs `member update` with the present address of `node`, at another voter: `node` leads alone, and would accept it too.
    async fn tell_address(&self, node: NodeId) -> OracleResult {
        let world = &self.world;
        let voters = world.agreed_roster().membership.voters;
        let Some(other) = voters.into_iter().find(|it| *it != node) else {
            return Ok(());
        };
        let update = |gateway: Gateway, context| {
            let peer = world.listening_url(node);
            let command = AdminCommand::Move { id: node, peer };
            async move { Ok(gateway.admin(&command, &context).await?) }
        };
        let what = format!("the address of {node} is not updated");
        self.owe(other, &what, update).await.map(drop)
    }

    /// Writes to all shards through `node`. If that fails, an operator follows its health report. Errors: it owes the write, or a
    /// critical report.
    async fn write_or_explain(&self, node: NodeId, is_whole: bool) -> Result<(), String> {
        let mut error = None;
        for shard in self.final_map().all().iter() {
            let put = Txn::of(Op::put(self.key_in(shard), "beyond".into()));
            let write =
                |gateway: Gateway, context| async move { gateway.transact(put, &context).await };
            error = match self.ask(node, write).await {
                Some(Ok(_)) => continue,
                Some(Err(error)) => Some(error.to_string()),
                None => Some("no response".to_owned()),
            };
            break;
        }
        let Some(error) = error else {
            return Ok(());
        };
        self.end_alarm(node).await;
        let report = self.health_of(node).await;
        if let Some(report) = &report {
            self.follow(node, &self.completed(report.clone()).await)
                .await;
        }
        if self.owes_writes(node, is_whole) {
            return Err(format!("{node} takes no write: {error}"));
        }
        match report {
            Some(report) if report.severity < Severity::Critical => Err(format!(
                "{node} takes no write, and its health is not critical: {error}"
            )),
            _ => Ok(()),
        }
    }

    /// Follows the remedies of the cluster's report, with commands to `node`.
    async fn follow(&self, node: NodeId, report: &HealthReport) {
        let world = &self.world;
        for finding in &report.findings {
            let shard = finding.shard.map_or(SHARD, ShardId);
            let member = finding.member.map_or(node, NodeId);
            match finding.kind {
                FindingKind::Disputed => drop(world.falsifier.keep_replica(node, shard).await),
                FindingKind::WritesFailing if self.lacks_successor(member, shard) => {
                    world.saw("an operator stopped a damaged leader");
                    world.hold_down(member);
                }
                FindingKind::NoLeader if shard != SHARD && !self.keeps_majority(shard) => {
                    let recover = move |gateway: Gateway, context| async move {
                        gateway.recover_shard(shard, None, true, &context).await
                    };
                    match self.ask(node, recover).await {
                        Some(Ok(_)) => world.saw("an operator recovered a shard from a survivor"),
                        Some(Err(error)) => world.tell("operator", || {
                            format!("{shard} is not recovered at {node}: {error}")
                        }),
                        None => {}
                    }
                }
                FindingKind::WritesFailing if world.falsifier.has_corruption_alarm(node) => {
                    let reconcile = |gateway: Gateway, context| async move {
                        gateway.reconcile(&context).await
                    };
                    self.ask(node, reconcile).await;
                }
                _ => {}
            }
        }
    }

    /// Returns true if a node leads a shard on a damaged disk, and no intact state continues the most recent log.
    fn lacks_successor(&self, node: NodeId, shard: ShardId) -> bool {
        let statuses = self.world.statuses();
        let is_damaged_leader = replicas(&statuses).any(|(id, it)| {
            id == node && it.shard == shard && it.damage.is_some() && it.raft.leader == Some(node)
        });
        is_damaged_leader && !self.whole_nodes().contains(&node) && !self.do_all_run()
    }

    /// Returns the members that have started, and whose disks have no damage.
    fn whole_nodes(&self) -> BTreeSet<NodeId> {
        let world = &self.world;
        let is_whole =
            |node: &NodeId| world.drive(*node).damaged().is_empty() && !world.is_lost(*node);
        &BTreeSet::from_iter(world.node_ids().into_iter().filter(is_whole)) - &world.never_started()
    }

    /// Returns true if those are a majority of a group.
    fn keeps_majority(&self, shard: ShardId) -> bool {
        let whole = self.whole_nodes();
        let sets = self.world.group(shard, |it| it.voter_sets());
        sets.iter()
            .all(|voters| 2 * voters.intersection(&whole).count() > voters.len())
    }

    /// Returns true if all members run, and each group has a voter whose state is intact, and which the most recent log continues.
    /// Damaged logs are then no obstacle.
    fn do_all_run(&self) -> bool {
        let world = &self.world;
        let statuses = world.statuses();
        let has_state = |shard| {
            let voters = world.group(shard, |it| it.membership.voters.clone());
            let group = || {
                replicas(&statuses).filter(|(node, it)| it.shard == shard && voters.contains(node))
            };
            let latest = group().map(|(_, it)| it.raft).max_by_key(|it| it.last);
            let first = latest.map_or(0, |it| it.first);
            group().any(|(_, it)| it.damage.is_none() && it.raft.last.index + 1 >= first)
        };
        statuses.len() == world.node_ids().len()
            && statuses.iter().all(|it| it.failure.is_none())
            && once(SHARD).chain(world.data_shards()).all(has_state)
    }

    /// Returns true if a voter needs no restore for its writes. Either all members run; or the history `is_whole`, the system group has
    /// a majority, each data shard a survivor of a complete split, and the cluster version has `shard recover`.
    fn owes_writes(&self, node: NodeId, is_whole: bool) -> bool {
        let world = &self.world;
        let whole = self.whole_nodes();
        let has_survivor =
            |shard| world.group(shard, |it| !it.membership.voters.is_disjoint(&whole));
        // A node whose first start the others have forgotten belongs to another cluster.
        let is_forgotten = || world.knows_directory(node, node) && !world.is_known_everywhere(node);
        let needs_nothing = self.do_all_run()
            && world.plan.backups.is_none()
            && !world.is_changing_members()
            && !is_forgotten();
        let needs_recovery = is_whole
            && !world.is_splitting()
            && whole.contains(&node)
            && (world.servers()).any(|it| it.cluster_version(SHARD) >= since::EPOCHS)
            && self.keeps_majority(SHARD)
            && world.data_shards().into_iter().all(has_survivor);
        (needs_nothing || needs_recovery) && world.agreed_roster().membership.voters.contains(&node)
    }
}
