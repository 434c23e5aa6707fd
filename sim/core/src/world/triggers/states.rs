//! Faults that wait until a condition holds.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use sisyphus::{
    cluster::Roster,
    node::RaftStatus,
    raft::RoleName,
    types::{NodeId, ShardId},
};

use crate::{
    plan::{Condition, Plan, Trigger},
    world::nemesis::Nemesis,
};

/// The interval between two evaluations, in microseconds of virtual time.
const POLL_US: u64 = 3_000;

/// The waiting faults by their indices in the plan: the condition, and the time from which on it counts, in
/// microseconds.
pub(crate) struct StateTriggers(Mutex<BTreeMap<usize, (Condition, u64)>>);

impl StateTriggers {
    pub fn new(plan: &Plan) -> Self {
        let faults = plan.faults.iter().enumerate();
        let waiting = faults.filter_map(|(fault, planned)| match planned.when {
            Trigger::State { condition, from_ms } => Some((fault, (condition, from_ms * 1_000))),
            _ => None,
        });
        StateTriggers(Mutex::new(waiting.collect()))
    }

    /// Drops all waiting faults.
    pub fn disarm(&self) {
        self.0.lock().clear();
    }

    /// Returns the time of the next evaluation in microseconds, or `None` if no fault waits.
    fn next_poll(&self, now_us: u64) -> Option<u64> {
        let waiting = self.0.lock();
        let first = waiting.values().map(|(_, from_us)| *from_us).min()?;
        Some(first.max(now_us + POLL_US))
    }

    fn due(&self, now_us: u64) -> Vec<(usize, Condition)> {
        let waiting = self.0.lock();
        let due = waiting.iter().filter(|(_, (_, from))| *from <= now_us);
        due.map(|(fault, (condition, _))| (*fault, *condition))
            .collect()
    }
}

impl Nemesis {
    /// Injects the faults whose condition holds. Returns the time of the next evaluation in microseconds, or
    /// `None` if no fault waits.
    pub(in crate::world) fn evaluate_conditions(&self, now_us: u64) -> Option<u64> {
        let due = self.state_triggers.due(now_us);
        let mut groups = BTreeMap::new();
        for (fault, condition) in due {
            let shard = self.shard_of(fault);
            let replicas = groups.entry(shard).or_insert_with(|| self.replicas(shard));
            if let Some(node) = self.subject_of(condition, replicas) {
                self.state_triggers.0.lock().remove(&fault);
                self.inject(fault, Some(node));
            }
        }
        self.state_triggers.next_poll(now_us)
    }

    /// Returns the Raft status of the running replicas of a group.
    fn replicas(&self, shard: ShardId) -> Vec<(NodeId, RaftStatus)> {
        let world = &self.world.get();
        let nodes = world.node_ids().into_iter();
        let replicas = nodes.filter_map(|node| Some((node, world.server(node)?.standing(shard)?)));
        replicas.collect()
    }

    /// Returns the node that the condition is about, or `None` if it does not hold.
    fn subject_of(
        &self,
        condition: Condition,
        replicas: &[(NodeId, RaftStatus)],
    ) -> Option<NodeId> {
        let world = &self.world.get();
        let mut leaders: Vec<_> = replicas
            .iter()
            .filter(|(_, raft)| raft.role == RoleName::Leader)
            .collect();
        leaders.sort_by_key(|(_, raft)| raft.term);
        let (leader, led) = leaders.last()?;
        let behind = |index: u64| {
            let lags = |(_, raft): &&(NodeId, RaftStatus)| raft.last.index < index;
            replicas.iter().find(lags).map(|(node, _)| *node)
        };
        match condition {
            Condition::Lagging { entries } => behind(led.last.index.saturating_sub(entries)),
            Condition::Snapshot => behind(led.first.saturating_sub(1)),
            Condition::TwoLeaders => (leaders.len() > 1).then(|| leaders[0].0),
            Condition::Membership => {
                let is_joint = |roster: &Roster| roster.membership.is_joint();
                let is_changing =
                    world.is_changing_members() || world.rosters().iter().any(is_joint);
                is_changing.then_some(*leader)
            }
        }
    }
}
