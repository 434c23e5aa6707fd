//! The generation of shards: the split, the operators who change the placement, and the groups that faults aim at.

use sisyphus::{config::HistoryLimit, rng::Rng, types::NodeId};

use super::Feature;
use crate::{
    draw::log_uniform,
    plan::{Deployment, Fault, FaultKind, FaultTarget, NodeEvent, Plan, Trigger, Until, Workload},
};

/// The share of runs with shards.
const SHARDS: f64 = 1.0 / 3.0;

/// The share of those whose split begins at once, so that most of the run has shards.
const EARLY_SPLIT: f64 = 0.6;

/// The share of runs with more than two shards that reach them in two splits.
const TWO_SPLITS: f64 = 0.6;

/// The share of runs with more than three nodes in which only three vote in the system group.
const THREE_VOTERS: f64 = 0.5;

/// The share of the faults of such a run that aim at a data shard.
const AT_DATA_SHARD: f64 = 0.6;

/// The share of runs with a node that lags in the system group for long, among those that can have it.
const LONG_LAG: f64 = 0.3;

/// The length of that lag in milliseconds: several compactions of the history.
const LONG_LAG_MS: u64 = 4_000;

/// The time for which a split waits for the copies of a node that is gone, in milliseconds. Members do not change meanwhile.
const SPLIT_PATIENCE_MS: u64 = 30_000;

/// Adds faults to a plan with shards.
struct OperatorGenerator<'a> {
    plan: &'a mut Plan,
    rng: Rng,
    /// The time of the split, in milliseconds.
    split_ms: u64,
}

/// Gives shards to a share of the plans. Every group has ticks of its own, so those become longer.
pub(super) fn choose_shards(plan: &mut Plan, rng: &mut Rng) {
    if !rng.chance(SHARDS) || !Feature::Shards.is_enabled() {
        return;
    }
    plan.shards = *rng.pick(&[2, 2, 3, 3, 4, 4, 7]);
    plan.zones = *rng.pick(&[0, 0, 3]);
    // With more nodes than replicas, some read and write shards that they do not have.
    plan.nodes = *rng.pick(&[1, 2, 3, 3, 3, 4, 4, 4, 4, 5]);
    plan.limits.tick_ms = 50;
    plan.limits.heartbeat_ticks = 2;
    plan.limits.election_ticks = rng.between(5, 8) as u32;
    plan.workload.think_ms_max *= 3;
    plan.liveness_ms += SPLIT_PATIENCE_MS;
}

/// Adds the split and the operators to a plan with shards, and aims its faults at all groups.
pub(super) fn add_operators(plan: &mut Plan, mut rng: Rng) {
    if plan.shards == 1 {
        return;
    }
    let is_calm = plan.faults.is_empty();
    for fault in &mut plan.faults {
        if rng.chance(AT_DATA_SHARD) {
            fault.shard = rng.between(1, plan.shards.into()) as u32;
        }
        if let FaultKind::Damage { prefix, .. } = &mut fault.what {
            *prefix = prefix.replace("shard-0", &format!("shard-{}", fault.shard));
        }
    }
    let split_ms = match rng.chance(EARLY_SPLIT) {
        true => 0,
        false => rng.below(plan.safety_ms * 2 / 3),
    };
    let mut generator = OperatorGenerator {
        plan,
        rng,
        split_ms,
    };
    generator.split();
    generator.placement();
    generator.voters();
    if !is_calm {
        generator.shard_cuts();
        generator.long_lag();
    }
}

impl OperatorGenerator<'_> {
    /// Adds a fault that refers to any data shard.
    fn add(&mut self, when: Trigger, what: FaultKind, until: Until) {
        let shard = self.rng.between(1, self.plan.shards.into()) as u32;
        self.plan.faults.push(Fault {
            shard,
            salt: None,
            ..Fault::new(when, what, until)
        });
    }

    /// Draws a time after the split has begun.
    fn time(&mut self) -> Trigger {
        let ms = self.rng.between(self.split_ms, self.plan.safety_ms);
        Trigger::At { ms }
    }

    fn until(&mut self) -> Until {
        let ms = log_uniform(&mut self.rng, 100, 4_000);
        Until::After { ms }
    }

    fn node(&mut self) -> FaultTarget {
        FaultTarget::Nodes(vec![NodeId(self.rng.between(1, self.plan.nodes))])
    }

    /// Adds the split, which sometimes follows another one, and is sometimes cancelled and begun again.
    fn split(&mut self) {
        let from_bytes = (self.rng.chance(0.1)).then(|| log_uniform(&mut self.rng, 100, 10_000));
        let mut steps = vec![FaultKind::Split { from_bytes }];
        if self.rng.chance(0.1) {
            steps.extend([
                FaultKind::CancelSplit,
                FaultKind::Split { from_bytes: None },
            ]);
        }
        let mut ms = self.split_ms;
        if self.plan.shards > 2 && self.rng.chance(TWO_SPLITS) {
            let shards = self.rng.between(2, u64::from(self.plan.shards) - 1) as u32;
            let first = FaultKind::FirstSplit { shards };
            self.plan
                .add_fault(Trigger::At { ms }, first, Until::Healed);
            ms = self.rng.between(ms, self.plan.safety_ms * 4 / 5);
        }
        for what in steps {
            self.plan.add_fault(Trigger::At { ms }, what, Until::Healed);
            ms += log_uniform(&mut self.rng, 10, 500);
        }
    }

    fn placement(&mut self) {
        let has_room = self.plan.nodes > 3 || self.rng.chance(0.2);
        for _ in 0..*self.rng.pick(&[0, 0, 1, 2, 3]) * u64::from(has_room) {
            let what = match self.rng.below(8) {
                0..4 => FaultKind::Move {
                    from: self.rng.below(3),
                    to: self.rng.below(2),
                },
                4..7 => FaultKind::Drain { who: self.node() },
                _ => FaultKind::Replicas {
                    count: *self.rng.pick(&[3, 5, 5]),
                },
            };
            let when = self.time();
            let until = self.until();
            self.add(when, what, until);
        }
    }

    /// Limits the voters of the system group from the split on, and sometimes lifts that limit again.
    fn voters(&mut self) {
        if self.plan.nodes <= 3 || !self.rng.chance(THREE_VOTERS) {
            return;
        }
        let ms = self.split_ms;
        let what = FaultKind::SystemVoters { count: 3 };
        self.plan.add_fault(Trigger::At { ms }, what, Until::Healed);
        if self.rng.chance(0.2) {
            let when = self.time();
            (self.plan).add_fault(when, FaultKind::SystemVoters { count: 0 }, Until::Healed);
        }
    }

    /// Cuts a node off from the system group, while its data shards compact the revisions that it still takes for the latest.
    /// Clients mostly read old states, because after a write through that node it would wait for the system group.
    fn long_lag(&mut self) {
        let plan = &mut *self.plan;
        let rng = &mut self.rng;
        let is_plain = plan.deployment == Deployment::Listed && plan.api.roles.is_empty();
        if !rng.chance(LONG_LAG) || !is_plain || plan.nodes < 3 || self.split_ms > 0 {
            return;
        }
        let share = *rng.pick(&[0.0, 0.2]);
        let is_split = |fault: &Fault| {
            matches!(
                fault.what,
                FaultKind::Split { .. } | FaultKind::FirstSplit { .. }
            )
        };
        (plan.faults).retain(|fault| is_split(fault) || rng.chance(share));
        plan.history = Some(HistoryLimit::Duration { ms: 50 });
        plan.small_bounds = Feature::SmallBounds.is_enabled();
        plan.small_engine = Feature::SmallEngine.is_enabled();
        (plan.limits.memtable_bytes, plan.limits.level0_tables_max) = (1 << 10, 2);
        let gets = log_uniform(rng, 8, 40);
        plan.workload = Workload {
            clients: 4,
            operations: 200,
            think_ms_max: 150,
            keys: rng.between(2, 4),
            value_bytes_max: 1 << 10,
            puts: 1,
            gets,
            scans: gets / 2,
            stale_percent: 80,
            readers_percent: 0,
            deletes: 0,
            swaps: 0,
            appends: 0,
            rotations: 0,
            transfers: 0,
            bundles: 0,
            ..plan.workload.clone()
        };
        let ms = rng.between(2_500, 3_500);
        plan.safety_ms = plan.safety_ms.max(ms + LONG_LAG_MS);
        let what = FaultKind::ShardCut { who: self.node() };
        let until = Until::After { ms: LONG_LAG_MS };
        self.plan.add_fault(Trigger::At { ms }, what, until);
    }

    /// Adds the loss of the frames of one group: at a time, or between a commit and its reply.
    fn shard_cuts(&mut self) {
        for _ in 0..*self.rng.pick(&[0, 0, 1, 2, 4]) {
            let who = match self.rng.below(4) {
                0 => FaultTarget::All,
                1 => FaultTarget::Leader,
                _ => self.node(),
            };
            let when = match self.time() {
                Trigger::At { ms } if self.rng.chance(0.25) => Trigger::Event {
                    node: None,
                    event: NodeEvent::Committed,
                    nth: log_uniform(&mut self.rng, 1, 20),
                    from_ms: ms,
                },
                at => at,
            };
            let until = self.until();
            self.add(when, FaultKind::ShardCut { who }, until);
            if self.rng.chance(0.3) {
                self.plan.faults.last_mut().expect("it was added").shard = 0;
            }
        }
    }
}
