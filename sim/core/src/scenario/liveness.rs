//! The checks after the faults: the healed cluster must serve and agree within a bound.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use sisyphus::{
    node::{ShardStatus, Status},
    types::{Index, NodeId, Revision, ShardId},
};
use sisyphus_checker::history::{Call, Outcome};

use super::{Judge, health::Ailments};
use crate::{
    api::Services,
    client::{CallError, RequestSender, key, outcome_of, request_of},
    draw::{Stream, draw},
    oracle::{OracleResult, Violation, ablation::counted, exchange::Exchange},
    plan::{CLIENTS_MAX, Trigger},
    world::replicas,
};

/// The travel times of the final requests.
const LAST_TRIP: Stream = Stream::new("last trip");

/// The client of the final requests; it is not part of the workload.
pub(super) const LAST_CLIENT: u64 = CLIENTS_MAX + 1;

/// The key that is written through every node after healing; it is not part of the workload.
const LAST_KEY: &[u8] = b"last";

/// The time for all final checks, in deadlines of one of them.
const DEADLINES_MAX: u64 = 50;

/// The end of the checks of a healed cluster.
enum Audit {
    Passed,
    /// The cluster has lost data, so its stores cannot be compared with the history.
    Omitted,
}

impl Judge {
    /// Runs the final checks on a client's machine. A wait that lacks a deadline ends here, so that its plan can be shrunk.
    pub(super) async fn judge(self) -> OracleResult {
        let world = &self.world;
        let limit_ms = DEADLINES_MAX * world.plan.liveness_ms + world.plan.safety_ms;
        let checks = async {
            let verdict = Box::pin(self.heal_and_check()).await;
            let is_stuck = verdict.as_ref().is_err_and(|it| it.oracle == "LIVE");
            if world.is_beyond() || is_stuck && world.lacks_core() {
                return Box::pin(self.check_beyond()).await;
            }
            match verdict? {
                Audit::Passed => Box::pin(self.check_finale()).await,
                Audit::Omitted => Ok(()),
            }
        };
        let limit = Duration::from_millis(limit_ms) + self.idle_time();
        let verdict = tokio::time::timeout(limit, checks).await;
        verdict.unwrap_or_else(|_| Err(world.stuck("the final checks do not end")))
    }

    /// Heals a core and then everything, checks liveness, audits the result, and restarts all nodes.
    async fn heal_and_check(&self) -> Result<Audit, Violation> {
        let world = &self.world;
        for index in world.plan.faults_at(&Trigger::Healing) {
            world.nemesis.inject_late(index);
        }
        let outage = self.choose_core();
        world.end_buggify();
        world.nemesis.heal(&outage.faults);
        let healed_us = world.now_us();
        if world.is_beyond() {
            return Ok(Audit::Omitted);
        }
        world.operator.restart_removed();
        Box::pin(self.check_core(outage)).await?;
        self.check_service(|_| true).await?;
        // A server may have found its drive damaged only when it was asked.
        self.await_settled_members().await?;
        counted(world.operator.await_removed(world.deadline()).await)?;
        world.operator.await_version().await?;
        self.await_placement().await?;
        world.falsifier.await_convergence().await?;
        if !world.falsifier.await_right_value().await? {
            // Every later check that reads the whole store would find that value.
            world.tell("value-lost", || {
                "all nodes have the value from snapshots of the wrong state".to_owned()
            });
            let last = self.read_all(world.deadline()).await?;
            self.await_agreement(world.deadline()).await?;
            return world.check_history(&last).map(|()| Audit::Omitted);
        }
        counted(world.backups.await_backup(healed_us).await)?;
        counted(Box::pin(self.check_shard_archive()).await)?;
        Box::pin(self.check_outages()).await?;
        Box::pin(self.check_health(&Ailments::default())).await?;
        self.finish_calls().await?;
        self.check_admission().await?;
        world.redis.check().await?;
        if world.plan.idle_hours > 0 {
            self.stay_idle().await?;
            self.check_service(|_| true).await?;
            self.finish_calls().await?;
        }
        self.check_skewed_load().await?;
        self.await_idle_shards().await?;
        let deadline = world.deadline();
        self.await_agreement(deadline).await?;
        counted(world.inspector.inspect().await)?;
        let last = self.read_all(deadline).await?;
        self.check_prefix_sizes().await?;
        world.redis.check_logins().await?;
        // Meanwhile a node may have proposed an entry of its own.
        self.await_agreement(world.deadline()).await?;
        world.check_history(&last)?;
        let alarms = self.corruption_alarms();
        counted(self.audit().await)?;
        Box::pin(self.check_restart(alarms)).await?;
        Ok(Audit::Passed)
    }

    /// Checks that the nodes that are asked take a write before the deadline.
    pub(super) async fn check_service(&self, is_asked: impl Fn(NodeId) -> bool) -> OracleResult {
        let world = &self.world;
        self.await_settled_members().await?;
        let deadline = world.deadline();
        let mut slots = world.slots();
        slots.retain(|slot| is_asked(world.node_in_slot(*slot)));
        for slot in &slots {
            self.write_on(*slot, deadline).await?;
        }
        self.check_features(&slots).await
    }

    /// Checks that no node keeps memory for messages, or a waiter, after the last call.
    async fn check_admission(&self) -> OracleResult {
        let what = "after all calls have ended, the memory of their responses does not return";
        let is_unused = |services: &Services| {
            let admission = services.gateway.admission();
            admission.budget().used() == 0 && admission.load().waiting == 0
        };
        self.world.await_memory(what, is_unused).await
    }

    /// Waits until every lost machine is replaced and no membership change is in progress. Each change has its own deadline,
    /// since they are made one after the other.
    async fn await_settled_members(&self) -> OracleResult {
        let world = &self.world;
        while world.is_changing_members() {
            let before = world.node_ids();
            let has_advanced = || !world.is_changing_members() || world.node_ids() != before;
            let complaint = "the membership change did not complete";
            world
                .await_owed(world.deadline(), complaint, has_advanced)
                .await?;
        }
        Ok(())
    }

    /// Checks that a write through the node in `slot` succeeds before the deadline.
    async fn write_on(&self, slot: NodeId, deadline: u64) -> OracleResult {
        let call = |attempt| Call::Put {
            key: Bytes::from_static(LAST_KEY),
            // No two values of a run are equal.
            value: format!("{slot} {} {attempt}", self.world.now_us()).into(),
        };
        let outcome = self.insist(slot, call, deadline).await;
        outcome.map(|_| ())
    }

    /// Repeats a request until the node in `slot` replies or the deadline passes.
    async fn insist(
        &self,
        slot: NodeId,
        call: impl Fn(u64) -> Call,
        deadline: u64,
    ) -> Result<Outcome, Violation> {
        let world = &self.world;
        let mut attempts = 0..;
        let attempt = || {
            let call = call(attempts.next().unwrap_or_default());
            async move {
                let node = world.node_in_slot(slot);
                let error = match self.send_last(node, &call).await {
                    Ok(outcome) => return Ok(outcome),
                    Err(error) => error.to_string(),
                };
                self.end_alarm(node).await;
                Err(format!("{node} does not respond to `{call}`: {error}"))
            }
        };
        world.retry(deadline, attempt).await
    }

    pub(super) async fn send_last(&self, node: NodeId, call: &Call) -> Result<Outcome, CallError> {
        let world = &self.world;
        let op = world
            .recorder
            .invoke(LAST_CLIENT, world.now_us(), call.clone());
        let request = request_of(call);
        let floor = world.revision_replied();
        let progress = world.progress(node);
        let trip = draw(world.seed.get(), LAST_TRIP, world.now_us());
        let result = RequestSender::patient(&world.plan)
            .send(world, node, &request, None, trip)
            .await;
        let now = world.now_us();
        match result {
            Ok(reply) => {
                world.replied(&Exchange {
                    request: &request,
                    id: None,
                    session_start: 0,
                    reply: &reply,
                    node,
                    progress,
                    floor,
                });
                let outcome = outcome_of(call, &reply);
                world.recorder.ok(LAST_CLIENT, op, now, outcome.clone());
                Ok(outcome)
            }
            Err(error) => {
                let why = error.to_string();
                world.recorder.unknown(LAST_CLIENT, op, now, why);
                Err(error)
            }
        }
    }

    /// Waits until all replicas have applied the same last index; SMS has checked that their states are equal.
    /// At that very moment every acknowledged entry must be applied on all of them, and they must agree on the
    /// membership: a moment later a node may announce something new.
    pub(super) async fn await_agreement(&self, deadline: u64) -> OracleResult {
        let world = &self.world;
        let mut first_ends = BTreeMap::new();
        for (_, replica) in replicas(&world.statuses()) {
            let end = first_ends.entry(replica.shard).or_default();
            *end = replica.raft.last.index.max(*end);
        }
        loop {
            world.check_servers()?;
            let statuses = world.statuses();
            let are_all_up = statuses.len() == world.node_ids().len();
            if are_all_up && self.is_settled(&statuses, &first_ends) && world.is_judged() {
                let replicas =
                    Vec::from_iter(replicas(&statuses).map(|(node, it)| (it.shard, node)));
                counted(world.ask_oracles(|oracles| oracles.check_acknowledged(&replicas)))?;
                return counted(self.check_members(&statuses));
            }
            world
                .pause_owed(deadline, "the replicas do not converge")
                .await?;
        }
    }

    /// Returns whether the replicas of each group have applied the same entry: their last one, or one beyond the ends of all logs at
    /// the beginning of the wait. On slow links a periodic entry may always be on its way. A status may lack that a leader has
    /// just executed it.
    fn is_settled(&self, statuses: &[Status], first_ends: &BTreeMap<ShardId, Index>) -> bool {
        let mut applied = BTreeMap::new();
        replicas(statuses).all(|(_, ShardStatus { shard, raft, .. })| {
            let is_beyond = first_ends.get(shard).is_some_and(|end| raft.applied > *end)
                && self.world.group(*shard, |group| group.executed) <= raft.applied;
            raft.applied == *applied.entry(*shard).or_insert(raft.applied)
                && (raft.applied == raft.last.index || is_beyond)
        })
    }

    /// Reads every key, each from another node. Returns the revision of each key, `None` for an absent one.
    async fn read_all(
        &self,
        deadline: u64,
    ) -> Result<BTreeMap<Bytes, Option<Revision>>, Violation> {
        let world = &self.world;
        let mut last = BTreeMap::new();
        let slots = world.slots();
        for (number, slot) in (0..world.plan.workload.keys).zip(slots.iter().cycle()) {
            let key = key(number);
            let call = Call::Get { key: key.clone() };
            if let Outcome::Get { seen, .. } =
                self.insist(*slot, |_| call.clone(), deadline).await?
            {
                last.insert(key, seen.and_then(|seen| seen.mod_revision));
            }
        }
        Ok(last)
    }
}
