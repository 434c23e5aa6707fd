//! Side runs: small simulations of one part of the product, which a seed runs after its cluster.
//!
//! Each kind has a plan of its own, which is drawn from the seed. A failure is reported, shrunk, saved and replayed with
//! that plan, and the plan of the cluster plays no part in it. A new kind is a variant of [`SideKind`] and [`SidePlan`].

use serde::{Deserialize, Serialize};
use sisyphus_sim_core::{migration::MigrationPlan, mirror::MirrorPlan};

use crate::{
    engine::{self, plan::EnginePlan},
    oracle::Violation,
    plan::{CLIENTS_MAX, check_ranges},
    run::{isolated, thread_cpu_time},
    server_log::ServerLog,
    shrink::Cause,
    trace::{SideTrace, first_difference},
};

/// The most runs for shrinking one plan.
const SHRINK_RUNS_MAX: usize = 1_000;

/// A kind of side run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SideKind {
    /// The storage engine alone, in every seed.
    Engine,
    /// The conversion of data from elsewhere, in one seed of 25.
    Migration,
    /// A cluster that follows another, in one seed of 25.
    Mirror,
}

/// The plan of a side run. As JSON it is an object whose only field names the kind.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SidePlan {
    /// The storage engine alone.
    Engine(EnginePlan),
    /// The conversion of data from elsewhere.
    #[serde(alias = "deployment")]
    Migration(MigrationPlan),
    /// A cluster that follows another.
    Mirror(MirrorPlan),
}

/// The outcome of a side run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SideOutcome {
    /// The first violation.
    pub violation: Option<Violation>,
    /// A hash that is equal for equal runs.
    pub hash: u64,
    /// The lines of the trace, if they were asked for.
    pub lines: Vec<String>,
    /// The CPU time in microseconds; 0 if the run ended abruptly.
    pub cpu_us: u64,
}

impl SideKind {
    /// The name in flags, files and totals.
    pub fn name(self) -> &'static str {
        match self {
            SideKind::Engine => "engine",
            SideKind::Migration => "migration",
            SideKind::Mirror => "mirror",
        }
    }

    /// The subject of the run, for messages.
    pub fn subject(self) -> &'static str {
        match self {
            SideKind::Engine => "the storage engine alone",
            SideKind::Migration => "a migration",
            SideKind::Mirror => "a mirror",
        }
    }

    /// Generates a plan of this kind, even for a seed that would not run one.
    pub fn draw(self, seed: u64) -> SidePlan {
        match self {
            SideKind::Engine => SidePlan::Engine(EnginePlan::draw(seed)),
            SideKind::Migration => SidePlan::Migration(MigrationPlan::draw_always(seed)),
            SideKind::Mirror => SidePlan::Mirror(MirrorPlan::draw_always(seed)),
        }
    }
}

impl SidePlan {
    /// Generates the side runs of a seed.
    pub fn of_seed(seed: u64) -> Vec<SidePlan> {
        let mut plans = vec![SideKind::Engine.draw(seed)];
        plans.extend(MigrationPlan::draw(seed).map(SidePlan::Migration));
        plans.extend(MirrorPlan::draw(seed).map(SidePlan::Mirror));
        plans
    }

    /// The kind.
    pub fn kind(&self) -> SideKind {
        match self {
            SidePlan::Engine(_) => SideKind::Engine,
            SidePlan::Migration(_) => SideKind::Migration,
            SidePlan::Mirror(_) => SideKind::Mirror,
        }
    }

    /// The seed.
    pub fn seed(&self) -> u64 {
        match self {
            SidePlan::Engine(plan) => plan.seed,
            SidePlan::Migration(plan) => plan.seed,
            SidePlan::Mirror(plan) => plan.seed,
        }
    }

    /// Checks that the plan can run. Errors: the field and its range.
    pub fn check(&self) -> Result<(), String> {
        match self {
            SidePlan::Engine(plan) => check_ranges(plan, &[("writers", 1..=CLIENTS_MAX)]),
            SidePlan::Migration(_) => Ok(()),
            SidePlan::Mirror(plan) => plan.check(),
        }
    }

    /// Returns the plans that are one step simpler.
    fn simpler(&self) -> Vec<SidePlan> {
        match self {
            SidePlan::Engine(plan) => {
                let plans = engine::shrink::simpler(plan).into_iter();
                plans.map(SidePlan::Engine).collect()
            }
            SidePlan::Migration(plan) => plan
                .smaller()
                .into_iter()
                .map(SidePlan::Migration)
                .collect(),
            SidePlan::Mirror(plan) => plan.smaller().into_iter().map(SidePlan::Mirror).collect(),
        }
    }

    /// Runs the plan on a fresh thread.
    pub fn run(&self) -> SideOutcome {
        self.run_with(SideTrace::default())
    }

    /// Runs the plan on a fresh thread, and returns the lines of its trace as well.
    pub fn run_traced(&self) -> SideOutcome {
        self.run_with(SideTrace::with_lines())
    }

    fn run_with(&self, trace: SideTrace) -> SideOutcome {
        let plan = self.clone();
        let events = trace.clone();
        let ended = isolated(move || {
            let violation = match &plan {
                SidePlan::Engine(plan) => {
                    engine::run(plan, &events);
                    None
                }
                SidePlan::Migration(plan) => ServerLog::default().during(|| plan.run(&events)),
                SidePlan::Mirror(plan) => ServerLog::default().during(|| plan.run(&events)),
            };
            (violation, thread_cpu_time().as_micros() as u64)
        });
        let (violation, cpu_us) = ended.unwrap_or_else(|mut violation| {
            // The checks of the storage engine are assertions.
            if violation.oracle == "PAN" && self.kind() == SideKind::Engine {
                violation.oracle = "ENG";
            }
            (Some(violation), 0)
        });
        SideOutcome {
            violation,
            hash: trace.hash(),
            lines: trace.take_lines(),
            cpu_us,
        }
    }

    /// Runs the plan twice; a second run that differs is a violation of `DET`.
    pub fn run_twice(&self) -> SideOutcome {
        let mut first = self.run();
        if first.violation.is_none() && first.hash != self.run().hash {
            let lines = first_difference(&self.run_traced().lines, &self.run_traced().lines);
            let what = format!("two runs differ\n{}", lines.unwrap_or_default());
            first.violation = Some(Violation::new("DET", what));
        }
        first
    }

    /// Returns the simplest plan found that fails like `violation`, with its own violation. Every simplification is tried
    /// in turn until none is left, because these plans are small.
    pub fn shrink(&self, violation: &Violation) -> (SidePlan, Violation) {
        let cause = Cause::of(violation);
        let mut smallest = (self.clone(), violation.clone());
        let mut runs = 0..SHRINK_RUNS_MAX;
        loop {
            let mut candidates = smallest.0.simpler().into_iter().zip(&mut runs);
            let simpler = candidates.find_map(|(plan, _)| {
                let outcome = match violation.oracle {
                    "DET" => plan.run_twice(),
                    _ => plan.run(),
                };
                let same = outcome.violation.filter(|found| Cause::of(found) == cause);
                Some((plan, same?))
            });
            match simpler {
                Some(simpler) => smallest = simpler,
                None => return smallest,
            }
        }
    }

    /// Returns the plan as JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("a plan is plain data") + "\n"
    }
}
