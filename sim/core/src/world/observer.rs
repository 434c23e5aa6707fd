//! The observer of a process: it checks what only the replica itself can show, and passes its events to the monitor.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::json;
use sisyphus::{
    gateway::SHARD,
    machine::{EntryOutcome, Machine, TEST_VERSION},
    node::{Event, FailureReason, Observer},
    raft::Entry,
    types::{Index, LogPosition, NodeId, ShardId},
};

use super::World;
use crate::{
    api::current_call,
    coverage::StateTransition,
    oracle::{Violation, calls::CallEvent, executions::Execution},
    stored_state::left_mark,
    trace::{EventSource, describe_difference},
};

/// The derived memory of a replica is built anew and compared at the multiples of this index, and after each start and snapshot.
const REBUILD_EVERY: Index = 64;

/// The observer of one process. Events that arrive after the end of the process are ignored.
pub(super) struct ProcessObserver {
    world: Weak<World>,
    node: NodeId,
    incarnation: u64,
    /// The replicas that have not executed an entry since their start or their last snapshot.
    fresh: Mutex<BTreeSet<ShardId>>,
}

impl ProcessObserver {
    pub fn new(world: &Arc<World>, node: NodeId, incarnation: u64) -> Self {
        ProcessObserver {
            world: Arc::downgrade(world),
            node,
            incarnation,
            fresh: Mutex::default(),
        }
    }

    /// Returns the world, while the process runs.
    fn world(&self) -> Option<Arc<World>> {
        let world = self.world.upgrade();
        world.filter(|world| world.is_alive(self.node, self.incarnation))
    }

    /// Compares the derived memory of a replica with its state, and in a task of its node the caches with its engines.
    fn check_derived(&self, world: &Arc<World>, shard: ShardId, machine: &Machine) {
        let node = self.node;
        let applied = machine.applied();
        let reader = machine.reader();
        let outdated = move |part: &str| {
            let what = format!("after {applied} of {shard}, {node} has outdated {part} in memory");
            Err(Violation::new("AUD", what))
        };
        world.check(|_| machine.outdated_part().map_or(Ok(()), outdated));
        let world = Arc::downgrade(world);
        tokio::spawn(async move {
            if let (Some(cache), Some(world)) = (reader.outdated_cache().await, world.upgrade()) {
                world.check(|_| outdated(cache));
            }
        });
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
            world.call_event(call, CallEvent::Submitted(command.clone()));
        }
    }

    fn executed(&self, shard: ShardId, data: &Bytes, outcome: &EntryOutcome, after: &Machine) {
        let Some(world) = self.world() else {
            return;
        };
        let is_due =
            self.fresh.lock().remove(&shard) || after.applied().index.is_multiple_of(REBUILD_EVERY);
        if is_due {
            self.check_derived(&world, shard, after);
        }
        let mut monitor = world.monitor.lock();
        let group = monitor.groups.entry(shard).or_default();
        if after.applied().index <= group.executed {
            return;
        }
        let execution = Execution::new(shard, data, outcome, after);
        group.record_execution(after);
        if shard == SHARD {
            let reached = [
                (StateTransition::Split, execution.shards.is_some()),
                (StateTransition::Upgrade, after.version() == TEST_VERSION),
            ];
            for (transition, is_reached) in reached {
                if is_reached && monitor.passed.insert(transition) {
                    monitor.passes(transition, execution.at.index);
                }
            }
        }
        let now_us = world.now_us();
        monitor.check(now_us, |oracles| oracles.executed(now_us, execution));
    }

    fn outdated(&self, shard: ShardId, before: &str, after: &str) {
        if let Some(world) = self.world().filter(|_| before != after) {
            let what = format!(
                "in {shard}, a message of an older term changes {}: {}",
                self.node,
                describe_difference(&format_args!("{after}"), &format_args!("{before}"))
            );
            world.check(|_| Err(Violation::new("MONO", what)));
        }
    }

    fn reserved(&self, at: LogPosition, commands: Vec<Bytes>) {
        if let Some(world) = self.world.upgrade() {
            world.monitor.lock().oracles.reserved(at, commands);
        }
    }

    fn disputes_snapshot(&self, shard: ShardId) {
        if let Some(world) = self.world() {
            let disputing = &mut world.monitor.lock().disputing;
            disputing.insert((shard, self.node), false);
        }
    }

    fn marks_log(&self, shard: ShardId, is_incomplete: bool) {
        if let Some(world) = self.world() {
            world.check(|oracles| oracles.log_marked(self.node, shard, is_incomplete));
        }
    }

    fn fetched(&self, shard: ShardId, entries: &[Entry]) {
        if let Some(world) = self.world() {
            (world.monitor.lock().oracles).fetched(self.node, shard, entries);
        }
    }

    fn repairs_replica(&self, shard: ShardId, reason: &FailureReason) {
        if let Some(world) = self.world() {
            let detail =
                || json!({ "shard": shard.0, "text": "restarts its replica for a repair" });
            world.note(
                EventSource::Node(self.node),
                "replica-restarted",
                &[],
                detail,
            );
            world.process_repairs(self.node, reason);
        }
    }

    fn removes_replica(&self, shard: ShardId) {
        let Some(world) = self.world() else {
            return;
        };
        let node = self.node;
        let detail = || json!({ "shard": shard.0, "text": "removes its replica" });
        world.note(EventSource::Node(node), "replica-removed", &[], detail);
        world.check(|oracles| oracles.replica_removed(node, shard));
        let mut monitor = world.monitor.lock();
        monitor.passes(StateTransition::Move, Index::MAX);
        monitor
            .groups
            .entry(shard)
            .or_default()
            .holders
            .remove(&node);
    }

    fn event(&self, node: NodeId, shard: ShardId, event: Event<'_>) {
        let Some(world) = self.world() else {
            return;
        };
        if matches!(event, Event::Restored { .. } | Event::Installed { .. }) {
            self.fresh.lock().insert(shard);
        }
        if matches!(event, Event::Restored { .. }) && world.drive(node).has_file(&left_mark(shard))
        {
            let what = format!("{node} starts its replica of {shard}, which is marked as removed");
            world.check(|_| Err(Violation::new("SHRD", what)));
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
            world.inspector.take_image(node, shard, part);
        }
        for fault in triggered {
            world.nemesis.inject(fault, Some(node));
        }
    }
}
