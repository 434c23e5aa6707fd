//! The receiver of all events: it records them, shows them to the oracles, and counts them for the triggers of
//! faults.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use bytes::Bytes;
use serde_json::json;
use sisyphus::{
    gateway::SHARD,
    machine::Txn,
    node::Event,
    types::{Certainty, Index, NodeId, RequestId, Revision, ShardId},
};
use sisyphus_checker::history::History;

use super::{
    World,
    failure_policy::Shortfall,
    groups::GroupRecord,
    inspections::Sampler,
    outcome::OperationCounts,
    triggers::{EventTriggers, events_of_disk, events_of_replica},
};
use crate::{
    coverage::{self, StateTransition, WRITES_LOST},
    disk::{DiskEvent, Hook},
    oracle::{
        OracleResult, Oracles, Violation,
        ablation::counted,
        calls::{CallEvent, CallId},
        exchange::{Exchange, NodeProgress},
    },
    plan::{Fault, FaultKind, NodeEvent, Plan},
    rare,
    trace::{EventSource, Journal, Lines, ReplicaEvent},
};

/// The oracles that first see a loss of writes: a leader lacks them, or has a term that another one has had.
const SIGNS_OF_LOSS: [&str; 2] = ["LC", "ELS"];

/// The record of a run, its oracles, and its event counters.
pub(crate) struct Monitor {
    pub journal: Journal,
    pub oracles: Box<dyn Oracles>,
    /// The first violation: the verdict.
    pub violation: Option<Violation>,
    /// The time of the violation, in microseconds.
    pub violated_us: Option<u64>,
    /// Clients' operations by how they ended.
    pub tally: OperationCounts,
    /// The rare events that the run reached.
    pub rare: coverage::CoverageObserver,
    /// Faults that wait for an event.
    pub triggers: EventTriggers,
    /// The time that was skipped, in microseconds.
    pub leapt_us: u64,
    pub sampler: Sampler,
    pub seed: u64,
    /// The Raft groups that have had a replica.
    pub groups: BTreeMap<ShardId, GroupRecord>,
    /// The transitions that a cluster passes once, and that this one has passed.
    pub passed: BTreeSet<StateTransition>,
    /// Acknowledged writes may be gone. The oracles and the clients expect them, so no violation that they report counts.
    beyond: bool,
    /// A fault has kept the only copy of some writes from a node that needed it.
    pub may_lose_writes: bool,
    /// The entries that faults have left on too few nodes.
    pub shortfalls: Vec<Shortfall>,
    /// Faults have left some group without a majority of intact voters, at some time.
    pub has_lost_core: bool,
    /// The plan is beyond the budget and has a rollback, after which a second history may begin.
    may_fork: bool,
    /// The replicas that dispute a snapshot, and true once they have installed it. They have told two histories apart, and keep
    /// values of both until their next snapshot.
    pub disputing: BTreeMap<(ShardId, NodeId), bool>,
}

impl Monitor {
    pub fn new(plan: &Plan, lines: Option<Lines>, oracles: Box<dyn Oracles>) -> Self {
        let is_rollback = |fault: &Fault| matches!(fault.what, FaultKind::Rollback { .. });
        Monitor {
            journal: Journal::new(lines),
            oracles,
            violation: None,
            violated_us: None,
            tally: OperationCounts::default(),
            rare: coverage::CoverageObserver::default(),
            triggers: EventTriggers::new(plan),
            leapt_us: 0,
            sampler: Sampler::new(plan.closely),
            seed: plan.seed,
            groups: BTreeMap::new(),
            passed: BTreeSet::new(),
            beyond: plan.beyond,
            may_lose_writes: false,
            shortfalls: Vec::new(),
            has_lost_core: false,
            may_fork: plan.beyond && plan.faults.iter().any(is_rollback),
            disputing: BTreeMap::new(),
        }
    }

    /// Records an event of a replica. Returns the faults that it triggers.
    pub fn replica_event(
        &mut self,
        now_us: u64,
        node: NodeId,
        shard: ShardId,
        event: &Event<'_>,
    ) -> Vec<usize> {
        let told = ReplicaEvent::new(event);
        let detail = || {
            let mut detail = told.detail();
            detail["shard"] = shard.0.into();
            detail
        };
        let source = EventSource::Node(node);
        (self.journal).note(now_us, source, told.kind, &told.numbers, detail);
        let group = self.groups.entry(shard).or_default();
        group.founding.observe(now_us, node, event);
        group.observe(node, event);
        self.rare.event(node, shard, event);
        match *event {
            Event::Restored { applied, .. } if shard == SHARD && applied.index > 0 => {
                self.passes(StateTransition::Restart, applied.index);
            }
            Event::Installed { at, .. } if shard == SHARD => {
                self.passes(StateTransition::Snapshot, at.index);
            }
            _ => {}
        }
        self.check(now_us, |oracles| oracles.event(now_us, node, shard, event));
        if let Event::Installed { .. } = event
            && self.disputing.remove(&(shard, node)) == Some(false)
        {
            self.disputing.insert((shard, node), true);
        }
        if self.may_fork
            && self.disputing.get(&(shard, node)) != Some(&true)
            && let Err(violation) = self.oracles.check_lineage(node, shard, event)
        {
            self.condemn(now_us, violation);
        }
        let mut triggered = Vec::new();
        for kind in events_of_replica(event).into_iter().flatten() {
            triggered.extend(self.triggers.count(now_us, node, kind));
        }
        triggered
    }

    /// Records an event of a disk. Returns the faults that it triggers.
    fn disk_event(
        &mut self,
        now_us: u64,
        node: NodeId,
        event: DiskEvent,
        path: &str,
    ) -> Vec<usize> {
        let kinds = events_of_disk(event, path);
        let detail = || json!({ "path": path });
        (self.journal).note(now_us, EventSource::Node(node), event.name(), &[], detail);
        let mut triggered = Vec::new();
        for kind in kinds.into_iter().flatten() {
            triggered.extend(self.triggers.count(now_us, node, kind));
        }
        triggered
    }

    /// Runs a check of the oracles and records its violation, unless the run is beyond the fault budget.
    pub fn check(&mut self, now_us: u64, check: impl FnOnce(&mut dyn Oracles) -> OracleResult) {
        if !self.beyond
            && let Err(violation) = check(self.oracles.as_mut())
        {
            self.report(now_us, violation);
        }
    }

    /// Records the kinds of state that a transition carries over: those after this entry of the system group.
    pub fn passes(&mut self, transition: StateTransition, index: Index) {
        let kinds = self.oracles.state_kinds(index);
        self.rare.matrix.record(transition, kinds);
    }

    /// Takes the run beyond the budget, because acknowledged writes are gone.
    pub fn lose_writes(&mut self, now_us: u64) {
        let detail = || json!({ "text": "no reachable node has some acknowledged writes" });
        (self.journal).note(now_us, EventSource::World, "writes-lost", &[], detail);
        self.rare.saw(WRITES_LOST);
        self.beyond = true;
        self.may_fork = false;
    }

    /// Records a violation, unless it follows from a permitted loss of writes.
    pub fn report(&mut self, now_us: u64, violation: Violation) {
        let is_exposed = || {
            self.may_lose_writes
                || self
                    .shortfalls
                    .iter()
                    .any(|it| it.lasts(self.oracles.as_ref()))
        };
        if !self.beyond && SIGNS_OF_LOSS.contains(&violation.oracle) && is_exposed() {
            self.lose_writes(now_us);
        }
        if !self.beyond {
            self.condemn(now_us, violation);
        }
    }

    /// Records a violation in any case. The first one is the verdict.
    pub fn condemn(&mut self, now_us: u64, violation: Violation) {
        if !violation.counts() {
            return;
        }
        let Violation {
            oracle,
            what,
            method,
        } = &violation;
        let detail = || json!({ "oracle": oracle, "what": what, "method": method });
        (self.journal).note(now_us, EventSource::World, "violation", &[], detail);
        self.violated_us.get_or_insert(now_us);
        self.violation.get_or_insert(violation);
    }
}

/// The hook of a machine's disk. A process that has ended does not reach the disk, so it causes no event.
pub(super) fn disk_hook(world: Weak<World>, machine: NodeId) -> Hook {
    Arc::new(move |event, path| {
        let Some(world) = world.upgrade() else {
            return;
        };
        let now = world.now_us();
        let node = world.occupant(machine);
        let triggered = world.monitor.lock().disk_event(now, node, event, path);
        // A rare step mostly syncs its writes next, and hardly any power loss meets it.
        if event == DiskEvent::Syncing && rare::take_novelty() {
            world.inspector.take_crash_images(node);
        }
        for fault in triggered {
            world.nemesis.inject(fault, Some(node));
        }
    })
}

impl World {
    /// Counts an event that neither a replica nor a disk reports, and injects the faults that wait for it.
    pub(super) fn count_event(&self, node: NodeId, event: NodeEvent) {
        let triggered = (self.monitor.lock().triggers).count(self.now_us(), node, event);
        for fault in triggered {
            self.nemesis.inject(fault, Some(node));
        }
    }

    /// Returns true if the cluster may have lost acknowledged writes.
    pub fn is_beyond(&self) -> bool {
        self.monitor.lock().beyond
    }

    /// Reports the violation that the last checks have found.
    pub fn condemn(&self, violation: Violation) {
        self.monitor.lock().condemn(self.now_us(), violation);
    }

    /// Ends the checks that hold only within the fault budget.
    pub fn exceed_budget(&self) {
        self.monitor.lock().beyond = true;
    }

    /// Returns the greatest revision that any client has received.
    pub fn revision_replied(&self) -> Revision {
        self.monitor.lock().oracles.revision_replied()
    }

    /// Returns the applied and committed positions of `node`, as its events report them.
    pub fn progress(&self, node: NodeId) -> NodeProgress {
        self.monitor.lock().oracles.progress(node)
    }

    /// Records a reply that a client received.
    pub fn replied(&self, exchange: &Exchange<'_>) {
        self.monitor.lock().rare.answered(exchange);
        self.check(|oracles| oracles.reply(exchange));
    }

    /// Records a step of a call of the whole API.
    pub fn call_event(&self, call: CallId, event: CallEvent) {
        self.check(|oracles| oracles.call(self.now_us(), call, event));
    }

    /// Runs a check that the oracles remember, and records its violation.
    pub fn check(&self, check: impl FnOnce(&mut dyn Oracles) -> OracleResult) {
        self.monitor.lock().check(self.now_us(), check);
    }

    /// Returns true if the oracles have judged all that has happened so far.
    pub fn is_judged(&self) -> bool {
        self.ask_oracles(|oracles| oracles.judged()) >= self.executed()
    }

    /// Waits until the oracles have judged all that has happened so far, or the run has failed.
    pub async fn await_oracles(&self) {
        let index = self.executed();
        let is_judged = || self.ask_oracles(|oracles| oracles.judged()) >= index;
        self.until(|| is_judged() || self.has_failed() || self.is_beyond() || self.lacks_core())
            .await;
    }

    /// Returns the system group, and the data shards of which `node` has a replica.
    pub fn shards_on(&self, node: NodeId) -> Vec<ShardId> {
        let mut shards = self.data_shards();
        shards.retain(|shard| self.group(*shard, |group| group.holders.contains_key(&node)));
        shards.insert(0, SHARD);
        shards
    }

    /// Returns the data shards that have had a replica.
    pub fn data_shards(&self) -> Vec<ShardId> {
        let monitor = self.monitor.lock();
        monitor
            .groups
            .keys()
            .copied()
            .filter(|shard| *shard != SHARD)
            .collect()
    }

    /// Reads what is known of a group.
    pub fn group<T>(&self, shard: ShardId, read: impl FnOnce(&GroupRecord) -> T) -> T {
        let monitor = self.monitor.lock();
        read(
            monitor
                .groups
                .get(&shard)
                .unwrap_or(&GroupRecord::default()),
        )
    }

    /// Returns the last entry of the system group that any node has executed.
    pub fn executed(&self) -> Index {
        self.group(SHARD, |group| group.executed)
    }

    /// Records that a client was told that its write has no effect.
    pub fn rejected(&self, txn: &Txn, request: Option<RequestId>) {
        self.monitor.lock().oracles.rejected(txn, request);
    }

    /// Counts a finished operation of a client.
    pub fn count(&self, result: Certainty) {
        self.monitor.lock().tally.count(result);
    }

    /// Records a rare event that no replica reports.
    pub fn saw(&self, name: &'static str) {
        self.monitor.lock().rare.saw(name);
    }

    /// Switches off the rare behaviour of servers: an operation that never succeeds because of it may succeed.
    pub(crate) fn end_buggify(&self) {
        let mut monitor = self.monitor.lock();
        rare::seen()
            .into_keys()
            .for_each(|name| monitor.rare.saw(name));
        rare::begin(None, None);
    }

    /// Runs `check` on the oracles.
    pub(crate) fn ask_oracles<T>(&self, check: impl FnOnce(&dyn Oracles) -> T) -> T {
        check(self.monitor.lock().oracles.as_ref())
    }

    /// Returns the first violation.
    pub(crate) fn violation(&self) -> Option<Violation> {
        self.monitor.lock().violation.clone()
    }

    /// Checks the complete history of the clients; `last` is the result of the final reads.
    pub(crate) fn check_history(&self, last: &BTreeMap<Bytes, Option<Revision>>) -> OracleResult {
        counted(self.ask_oracles(|oracles| oracles.check_rejected()))?;
        let history = History::pair(self.client_events());
        let history = history.map_err(|error| Violation::new("LIN", error.to_string()))?;
        self.ask_oracles(|oracles| oracles.check_history(&history, last))
    }
}
