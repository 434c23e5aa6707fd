//! The checks after the faults: the healed cluster must serve and agree within a bound.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use sisyphus::{
    node::{Node, ShardStatus, Status},
    types::{Index, NodeId, Revision, ShardId},
};
use sisyphus_checker::history::{Call, Outcome};

use super::health::Ailments;
use crate::{
    client::{CallError, RequestSender, key, outcome_of, request_of},
    draw::{Stream, draw},
    oracle::{OracleResult, Violation, ablation::counted, exchange::Exchange},
    plan::{CLIENTS_MAX, Trigger},
    world::World,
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

impl World {
    /// Runs the final checks on a client's machine. A wait that lacks a deadline ends here, so that its plan can be shrunk.
    pub(super) async fn judge(self: Arc<Self>) -> OracleResult {
        let limit_ms = DEADLINES_MAX * self.plan.liveness_ms + self.plan.safety_ms;
        let checks = async {
            let verdict = Box::pin(self.clone().heal_and_check()).await;
            let is_stuck = verdict.as_ref().is_err_and(|it| it.oracle == "LIVE");
            if self.is_beyond() || is_stuck && self.lacks_core() {
                return Box::pin(self.check_beyond()).await;
            }
            match verdict? {
                Audit::Passed => Box::pin(self.check_finale()).await,
                Audit::Omitted => Ok(()),
            }
        };
        let limit = Duration::from_millis(limit_ms) + self.idle_time();
        let verdict = tokio::time::timeout(limit, checks).await;
        verdict.unwrap_or_else(|_| Err(self.stuck("the final checks do not end")))
    }

    /// Heals a core and then everything, checks liveness, audits the result, and restarts all nodes.
    async fn heal_and_check(self: Arc<Self>) -> Result<Audit, Violation> {
        for index in self.plan.faults_at(&Trigger::Healing) {
            self.inject_late(index);
        }
        let outage = self.choose_core();
        self.end_buggify();
        self.heal(&outage.faults);
        let healed_us = self.now_us();
        if self.is_beyond() {
            return Ok(Audit::Omitted);
        }
        self.restart_removed();
        Box::pin(self.check_core(outage)).await?;
        self.check_service(|_| true).await?;
        // A server may have found its drive damaged only when it was asked.
        self.await_settled_members().await?;
        counted(self.await_removed(self.deadline()).await)?;
        self.await_version().await?;
        self.await_placement().await?;
        self.await_convergence().await?;
        if !self.await_right_value().await? {
            // Every later check that reads the whole store would find that value.
            self.tell("value-lost", || {
                "all nodes have the value from snapshots of the wrong state".to_owned()
            });
            let last = self.read_all(self.deadline()).await?;
            self.await_agreement(self.deadline()).await?;
            return self.check_history(&last).map(|()| Audit::Omitted);
        }
        counted(self.backups.await_backup(healed_us).await)?;
        counted(Box::pin(self.check_shard_archive()).await)?;
        Box::pin(self.check_outages()).await?;
        Box::pin(self.check_health(&Ailments::default())).await?;
        self.finish_calls().await?;
        self.check_admission().await?;
        self.redis.check().await?;
        if self.plan.idle_hours > 0 {
            self.stay_idle().await?;
            self.check_service(|_| true).await?;
            self.finish_calls().await?;
        }
        self.check_skewed_load().await?;
        self.await_idle_shards().await?;
        let deadline = self.deadline();
        self.await_agreement(deadline).await?;
        counted(self.inspect().await)?;
        let last = self.read_all(deadline).await?;
        self.redis.check_logins().await?;
        // Meanwhile a node may have proposed an entry of its own.
        self.await_agreement(self.deadline()).await?;
        self.check_history(&last)?;
        let alarms = self.corruption_alarms();
        counted(self.audit().await)?;
        Box::pin(self.check_restart(alarms)).await?;
        Ok(Audit::Passed)
    }

    /// Checks that the nodes that are asked take a write before the deadline.
    pub(super) async fn check_service(
        self: &Arc<Self>,
        is_asked: impl Fn(NodeId) -> bool,
    ) -> OracleResult {
        self.await_settled_members().await?;
        let deadline = self.deadline();
        let mut slots = self.slots();
        slots.retain(|slot| is_asked(self.node_in_slot(*slot)));
        for slot in &slots {
            self.write_on(*slot, deadline).await?;
        }
        self.check_features(&slots).await
    }

    /// Waits until every lost machine is replaced and no membership change is in progress. Each change has its own deadline,
    /// since they are made one after the other.
    async fn await_settled_members(&self) -> OracleResult {
        while self.is_changing_members() {
            let before = self.node_ids();
            let has_advanced = || !self.is_changing_members() || self.node_ids() != before;
            let complaint = "the membership change did not complete";
            self.await_owed(self.deadline(), complaint, has_advanced)
                .await?;
        }
        Ok(())
    }

    /// Checks that a write through the node in `slot` succeeds before the deadline.
    async fn write_on(self: &Arc<Self>, slot: NodeId, deadline: u64) -> OracleResult {
        let call = |attempt| Call::Put {
            key: Bytes::from_static(LAST_KEY),
            // No two values of a run are equal.
            value: format!("{slot} {} {attempt}", self.now_us()).into(),
        };
        let outcome = self.insist(slot, call, deadline).await;
        outcome.map(|_| ())
    }

    /// Repeats a request until the node in `slot` replies or the deadline passes.
    async fn insist(
        self: &Arc<Self>,
        slot: NodeId,
        call: impl Fn(u64) -> Call,
        deadline: u64,
    ) -> Result<Outcome, Violation> {
        let mut attempts = 0..;
        let attempt = || {
            let call = call(attempts.next().unwrap_or_default());
            async move {
                let node = self.node_in_slot(slot);
                let error = match self.send_last(node, &call).await {
                    Ok(outcome) => return Ok(outcome),
                    Err(error) => error.to_string(),
                };
                self.end_alarm(node).await;
                Err(format!("{node} does not respond to `{call}`: {error}"))
            }
        };
        self.retry(deadline, attempt).await
    }

    pub(super) async fn send_last(&self, node: NodeId, call: &Call) -> Result<Outcome, CallError> {
        let op = self
            .recorder
            .invoke(LAST_CLIENT, self.now_us(), call.clone());
        let request = request_of(call);
        let (floor, progress) = (self.revision_replied(), self.progress(node));
        let trip = draw(self.seed.get(), LAST_TRIP, self.now_us());
        let result = RequestSender::patient(&self.plan)
            .send(self, node, &request, None, trip)
            .await;
        let now = self.now_us();
        match result {
            Ok(reply) => {
                self.replied(&Exchange {
                    request: &request,
                    id: None,
                    session_start: 0,
                    reply: &reply,
                    node,
                    progress,
                    floor,
                });
                let outcome = outcome_of(call, &reply);
                self.recorder.ok(LAST_CLIENT, op, now, outcome.clone());
                Ok(outcome)
            }
            Err(error) => {
                let why = error.to_string();
                self.recorder.unknown(LAST_CLIENT, op, now, why);
                Err(error)
            }
        }
    }

    /// Waits until all replicas have applied the same last index; SMS has checked that their states are equal.
    /// At that very moment every acknowledged entry must be applied on all of them, and they must agree on the
    /// membership: a moment later a node may announce something new.
    pub(super) async fn await_agreement(&self, deadline: u64) -> OracleResult {
        let mut first_ends = BTreeMap::new();
        for (_, replica) in replicas(&self.statuses()) {
            let end = first_ends.entry(replica.shard).or_default();
            *end = replica.raft.last.index.max(*end);
        }
        loop {
            self.check_servers()?;
            let statuses = self.statuses();
            let are_all_up = statuses.len() == self.node_ids().len();
            if are_all_up && self.is_settled(&statuses, &first_ends) && self.is_judged() {
                let replicas =
                    Vec::from_iter(replicas(&statuses).map(|(node, it)| (it.shard, node)));
                counted(self.ask_oracles(|oracles| oracles.check_acknowledged(&replicas)))?;
                return counted(self.check_members(&statuses));
            }
            self.pause_owed(deadline, "the replicas do not converge")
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
                && self.group(*shard, |group| group.executed) <= raft.applied;
            raft.applied == *applied.entry(*shard).or_insert(raft.applied)
                && (raft.applied == raft.last.index || is_beyond)
        })
    }

    /// Reads every key, each from another node. Returns the revision of each key, `None` for an absent one.
    async fn read_all(
        self: &Arc<Self>,
        deadline: u64,
    ) -> Result<BTreeMap<Bytes, Option<Revision>>, Violation> {
        let mut last = BTreeMap::new();
        let slots = self.slots();
        for (number, slot) in (0..self.plan.workload.keys).zip(slots.iter().cycle()) {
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

    /// Returns the processes of the members that run.
    pub(crate) fn servers(&self) -> impl Iterator<Item = Node> {
        let nodes = self.node_ids().into_iter();
        nodes.filter_map(|node| self.server(node))
    }

    pub(super) fn statuses(&self) -> Vec<Status> {
        self.servers().map(|server| server.status()).collect()
    }

    /// Returns the Raft status of all replicas, a new line for each group.
    pub(crate) fn status_line(&self) -> String {
        let statuses = self.statuses();
        let mut groups = BTreeMap::<ShardId, Vec<String>>::new();
        for (node, replica) in replicas(&statuses) {
            let raft = &replica.raft;
            groups.entry(replica.shard).or_default().push(format!(
                "{node} is {} in term {} (last {}, commit {}, applied {})",
                raft.role, raft.term, raft.last, raft.commit, raft.applied
            ));
        }
        let line = |(shard, replicas): (ShardId, Vec<String>)| {
            format!("\n{shard}: {}", replicas.join("; "))
        };
        groups.into_iter().map(line).collect()
    }
}

/// Returns the replicas of all nodes.
pub(super) fn replicas(statuses: &[Status]) -> impl Iterator<Item = (NodeId, &ShardStatus)> {
    (statuses.iter()).flat_map(|status| status.shards.iter().map(|replica| (status.node, replica)))
}
