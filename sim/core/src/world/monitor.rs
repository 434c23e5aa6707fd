//! The receiver of all events: it records them, shows them to the oracles, and counts them for the triggers of
//! faults.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use serde_json::json;
use sisyphus::{
    gateway::SHARD,
    machine::Txn,
    node::{Event, Observer},
    types::{Certainty, Index, LogPosition, NodeId, RequestId, Revision, ShardId, Term},
};

use super::{
    World,
    inspections::Sampler,
    outcome::OperationCounts,
    triggers::{EventTriggers, events_of_disk, events_of_replica},
};
use crate::{
    api::current_call,
    coverage,
    disk::{DiskEvent, Hook},
    oracle::{
        Oracles, Violation,
        calls::{CallEvent, CallId},
        exchange::{Exchange, NodeProgress},
    },
    plan::Plan,
    rare,
    trace::{EventSource, Journal, Lines, ReplicaEvent},
};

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
    sampler: Sampler,
    seed: u64,
    /// The leader of the highest term.
    leader: Option<(Term, NodeId)>,
    /// The last leader before that on another node.
    former_leader: Option<NodeId>,
    /// The highest index that any replica committed.
    committed: Index,
    /// Faults may destroy more than the cluster tolerates, so the oracles see neither events nor replies.
    beyond: bool,
}

impl Monitor {
    pub fn new(plan: &Plan, lines: Option<Lines>, oracles: Box<dyn Oracles>) -> Self {
        Monitor {
            journal: Journal::new(lines),
            oracles,
            violation: None,
            violated_us: None,
            tally: OperationCounts::default(),
            rare: coverage::CoverageObserver::default(),
            triggers: EventTriggers::new(plan),
            sampler: Sampler::new(plan.closely),
            seed: plan.seed,
            leader: None,
            former_leader: None,
            committed: 0,
            beyond: plan.beyond,
        }
    }

    /// Records an event of a replica. Returns the faults that it triggers.
    fn replica_event(
        &mut self,
        now_us: u64,
        node: NodeId,
        shard: ShardId,
        event: &Event<'_>,
    ) -> Vec<usize> {
        let told = ReplicaEvent::new(event);
        let source = EventSource::Node(node);
        (self.journal).note(now_us, source, told.kind, &told.numbers, || told.detail());
        if let Event::Leader { term } = event {
            let before = self.leader;
            self.leader = before.max(Some((*term, node)));
            if let (Some((_, before)), Some((_, latest))) = (before, self.leader)
                && before != latest
            {
                self.former_leader = Some(before);
            }
        }
        self.rare.event(node, event);
        if !self.beyond
            && let Err(violation) = self.oracles.event(now_us, node, shard, event)
        {
            self.report(now_us, violation);
        }
        if let Event::Committed { index } = event {
            self.committed = self.committed.max(*index);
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
        let (name, kinds) = events_of_disk(event, path);
        let detail = || json!({ "path": path });
        (self.journal).note(now_us, EventSource::Node(node), name, &[], detail);
        let mut triggered = Vec::new();
        for kind in kinds.into_iter().flatten() {
            triggered.extend(self.triggers.count(now_us, node, kind));
        }
        triggered
    }

    /// Returns whether at least `count` of `nodes` hold everything that is committed, durably and identically.
    pub fn is_committed_on(&self, nodes: &BTreeSet<NodeId>, count: usize) -> bool {
        (self.oracles).is_durable_on(SHARD, self.committed, nodes, count)
    }

    /// Records a violation. The first one is the verdict.
    pub fn report(&mut self, now_us: u64, violation: Violation) {
        if !violation.counts() {
            return;
        }
        let Violation { oracle, what } = &violation;
        let detail = || json!({ "oracle": oracle, "what": what });
        (self.journal).note(now_us, EventSource::World, "violation", &[], detail);
        self.violated_us.get_or_insert(now_us);
        self.violation.get_or_insert(violation);
    }

    /// Returns the last leader on another node than the present one.
    pub fn former_leader(&self) -> Option<NodeId> {
        self.former_leader
    }

    /// Returns the leader of the highest term so far.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader.map(|(_, node)| node)
    }
}

/// The observer of one process. Events that arrive after the end of the process are ignored.
pub(super) struct ProcessObserver {
    world: Weak<World>,
    incarnation: u64,
}

impl ProcessObserver {
    pub fn new(world: &Arc<World>, incarnation: u64) -> Self {
        ProcessObserver {
            world: Arc::downgrade(world),
            incarnation,
        }
    }
}

impl Observer for ProcessObserver {
    fn stamped(&self, _: NodeId, at: LogPosition, log_time_ms: u64) {
        if let Some(world) = self.world.upgrade() {
            let now_us = world.now_us();
            world
                .monitor
                .lock()
                .oracles
                .stamped(at, log_time_ms, now_us);
        }
    }

    fn submitted(&self, command: &Bytes) {
        if let (Some(call), Some(world)) = (current_call(), self.world.upgrade()) {
            world.call_event(call, CallEvent::Submitted(command));
        }
    }

    fn event(&self, node: NodeId, shard: ShardId, event: Event<'_>) {
        let Some(world) = self.world.upgrade() else {
            return;
        };
        if !world.is_alive(node, self.incarnation) {
            return;
        }
        world.net.observe(node, &event);
        let now = world.now_us();
        let (triggered, inspected) = {
            let mut monitor = world.monitor.lock();
            let triggered = monitor.replica_event(now, node, shard, &event);
            let seed = monitor.seed;
            (triggered, monitor.sampler.selects(seed, &event))
        };
        if let Some(part) = inspected {
            world.take_image(node, part);
        }
        for fault in triggered {
            world.inject(fault, Some(node));
        }
    }
}

/// The hook of a node's disk. A process that has ended does not reach the disk, so it causes no event.
pub(super) fn disk_hook(world: Weak<World>, node: NodeId) -> Hook {
    Arc::new(move |event, path| {
        let Some(world) = world.upgrade() else {
            return;
        };
        let now = world.now_us();
        let triggered = world.monitor.lock().disk_event(now, node, event, path);
        for fault in triggered {
            world.inject(fault, Some(node));
        }
    })
}

impl World {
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
        let now = self.now_us();
        let mut monitor = self.monitor.lock();
        monitor.rare.answered(exchange);
        if !monitor.beyond
            && let Err(violation) = monitor.oracles.reply(exchange)
        {
            monitor.report(now, violation);
        }
    }

    /// Records a step of a call of the whole API.
    pub fn call_event(&self, call: CallId, event: CallEvent<'_>) {
        let now = self.now_us();
        let mut monitor = self.monitor.lock();
        if !monitor.beyond
            && let Err(violation) = monitor.oracles.call(now, call, event)
        {
            monitor.report(now, violation);
        }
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
}
