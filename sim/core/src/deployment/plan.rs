//! A run of a deployment as plain data.

use serde::{Deserialize, Serialize};
use sisyphus::rng::Rng;

use super::{
    diverged::DivergedPlan,
    groups::GroupsPlan,
    initial_cluster::InitialClusterPlan,
    rebuilt::RebuiltPlan,
    rival::RivalPlan,
    rot::RotPlan,
    site::MACHINES,
    stateful_set::{REPLICAS_MAX, StatefulSetPlan},
    upgrade::{AdoptionPlan, MigrationPlan},
};
use crate::{
    draw::{Stream, draw, log_uniform},
    plan::check_ranges,
};

/// The seeds that have a plan.
const SHARE: Stream = Stream::new("deployment share");

/// The contents of plans.
const PLAN: Stream = Stream::new("deployment plan");

/// The plans with several groups.
const GROUPS: Stream = Stream::new("deployment of groups");

/// One in so many plans has several groups.
const PLANS_PER_GROUPS: u64 = 8;

/// The plans with damaged logs.
const ROT: Stream = Stream::new("deployment with damaged logs");

/// One in so many of the remaining plans has them.
const PLANS_PER_ROT: u64 = 8;

/// One in so many seeds has a plan.
const SEEDS_PER_PLAN: u64 = 6;

/// Everything that a run of a deployment does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeploymentPlan {
    /// The seed of the draws during the run.
    pub seed: u64,
    /// True if the servers take unlikely paths, and have drawn capacities and intervals.
    pub(super) is_unusual: bool,
    /// The environment, and its steps.
    pub(super) scenario: DeploymentScenario,
}

/// The kind of a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum DeploymentScenario {
    /// Pods in Kubernetes.
    StatefulSet(StatefulSetPlan),
    /// Machines with etcd's flags.
    InitialCluster(InitialClusterPlan),
    /// Nodes with several Raft groups.
    Groups(GroupsPlan),
    /// Directories of release 0.1.
    Migration(MigrationPlan),
    /// Directories of etcd's restore.
    Adoption(AdoptionPlan),
    /// A second cluster with the same name.
    Rival(RivalPlan),
    /// Replicas that differ without a majority.
    Diverged(DivergedPlan),
    /// A state that is rebuilt after a change of members.
    Rebuilt(RebuiltPlan),
    /// Logs in which an acknowledged entry is damaged.
    Rot(RotPlan),
}

/// A step with the pause before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TimedStep<T> {
    /// The time since the end of the previous step, in milliseconds.
    pub after_ms: u64,
    /// The step.
    pub what: T,
}

impl DeploymentPlan {
    /// Returns the plan of a seed; `None` if it has none.
    pub fn draw(seed: u64) -> Option<DeploymentPlan> {
        let has_plan = draw(seed, SHARE, 0).below(SEEDS_PER_PLAN) == 0;
        has_plan.then(|| DeploymentPlan::draw_always(seed))
    }

    /// Returns the plan of any seed.
    pub fn draw_always(seed: u64) -> DeploymentPlan {
        let rng = &mut draw(seed, PLAN, 0);
        DeploymentPlan {
            seed,
            is_unusual: rng.chance(0.5),
            scenario: match rng.below(20) {
                _ if draw(seed, GROUPS, 0).below(PLANS_PER_GROUPS) == 0 => {
                    DeploymentScenario::Groups(GroupsPlan::draw(rng))
                }
                _ if draw(seed, ROT, 0).below(PLANS_PER_ROT) == 0 => {
                    DeploymentScenario::Rot(RotPlan::draw(rng))
                }
                0..7 => DeploymentScenario::StatefulSet(StatefulSetPlan::draw(rng)),
                7 if rng.chance(0.5) => DeploymentScenario::Rebuilt(RebuiltPlan::draw(rng)),
                7 => DeploymentScenario::Diverged(DivergedPlan::draw(rng)),
                8..13 => DeploymentScenario::InitialCluster(InitialClusterPlan::draw(rng)),
                13 => DeploymentScenario::Rival(RivalPlan::draw(rng)),
                14..17 => DeploymentScenario::Migration(MigrationPlan::draw(rng)),
                _ => DeploymentScenario::Adoption(AdoptionPlan::draw(rng)),
            },
        }
    }

    /// The names of the scenarios.
    pub const SCENARIOS: [&str; 9] = [
        "stateful-set",
        "initial-cluster",
        "groups",
        "migration",
        "adoption",
        "rival",
        "diverged",
        "rebuilt",
        "rot",
    ];

    /// Returns the name of its scenario.
    pub fn scenario(&self) -> &'static str {
        DeploymentPlan::SCENARIOS[match self.scenario {
            DeploymentScenario::StatefulSet(_) => 0,
            DeploymentScenario::InitialCluster(_) => 1,
            DeploymentScenario::Groups(_) => 2,
            DeploymentScenario::Migration(_) => 3,
            DeploymentScenario::Adoption(_) => 4,
            DeploymentScenario::Rival(_) => 5,
            DeploymentScenario::Diverged(_) => 6,
            DeploymentScenario::Rebuilt(_) => 7,
            DeploymentScenario::Rot(_) => 8,
        }]
    }

    /// Checks that the plan names only machines that exist. Errors: the field and its range.
    pub fn check(&self) -> Result<(), String> {
        let (machines, pods) = (0..=MACHINES as u64 - 1, 1..=REPLICAS_MAX as u64);
        let ranges = [
            ("machine", machines.clone()),
            ("ordinal", machines),
            ("founders", pods.clone()),
            ("replicas", pods),
        ];
        check_ranges(self, &ranges)?;
        match &self.scenario {
            DeploymentScenario::InitialCluster(plan)
                if !(1..=MACHINES).contains(&plan.founders.len()) =>
            {
                Err(format!("`founders` must have 1 to {MACHINES} entries"))
            }
            DeploymentScenario::Groups(plan) => plan.check(),
            DeploymentScenario::Rival(plan) => plan.check(),
            DeploymentScenario::Diverged(plan) => plan.check(),
            DeploymentScenario::Rebuilt(plan) => plan.check(),
            DeploymentScenario::Rot(plan) => plan.check(),
            _ => Ok(()),
        }
    }

    /// Returns the plans with one step less, and the one with the usual behaviour of servers.
    pub fn smaller(&self) -> Vec<DeploymentPlan> {
        let without = |at| {
            let mut plan = self.clone();
            let was_there = match &mut plan.scenario {
                DeploymentScenario::StatefulSet(plan) => remove(&mut plan.steps, at),
                DeploymentScenario::InitialCluster(plan) => remove(&mut plan.steps, at),
                DeploymentScenario::Rival(plan) => remove(&mut plan.steps, at),
                DeploymentScenario::Diverged(plan) => remove(&mut plan.steps, at),
                DeploymentScenario::Rebuilt(plan) => remove(&mut plan.steps, at),
                DeploymentScenario::Rot(plan) => remove(&mut plan.cuts, at),
                DeploymentScenario::Groups(plan) => remove(&mut plan.steps, at),
                DeploymentScenario::Migration(plan) => remove(&mut plan.attempts, at),
                DeploymentScenario::Adoption(plan) => remove(&mut plan.attempts, at),
            };
            was_there.then_some(plan)
        };
        let usual = self.is_unusual.then(|| DeploymentPlan {
            is_unusual: false,
            ..self.clone()
        });
        (0..).map_while(without).chain(usual).collect()
    }
}

impl<T> TimedStep<T> {
    /// Returns a step that follows the previous one at once.
    pub fn next(what: T) -> TimedStep<T> {
        TimedStep { after_ms: 0, what }
    }

    /// Returns a step after a pause of up to some seconds.
    pub fn later(rng: &mut Rng, what: T) -> TimedStep<T> {
        let after_ms = log_uniform(rng, 100, 4_000) - 100;
        TimedStep { after_ms, what }
    }
}

/// Removes an item. Returns false if there is none at that place.
fn remove<T>(items: &mut Vec<T>, at: usize) -> bool {
    (at < items.len()).then(|| items.remove(at)).is_some()
}
