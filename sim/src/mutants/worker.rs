//! The worker process of a hunt: runs seeds until one fails, runs a saved plan, or shrinks the plan of a failing seed.
//! It prints the result of each run as a line of JSON ([`SeedResult`]).

use std::{
    io::Write,
    ops::Range,
    process::ExitCode,
    sync::atomic::{AtomicUsize, Ordering},
};

use super::hunt::{Disabled, SeedResult};
use crate::{
    campaign::campaign,
    oracle::{self, Violation},
    plan::{Fault, Plan, disable_features, kind, variety},
    run::run_for,
    seed::{AnyPlan, Repetition, SeedOutcome, run_seed},
    shrink,
    world::RunOutcome,
};

/// The maximum number of runs for shrinking. Further runs remove little.
const SHRINK_RUNS_MAX: usize = 250;

/// The settings of a worker process.
#[derive(Clone, Debug)]
pub struct HuntWorker {
    /// True if every plan runs twice, for DET.
    pub twice: bool,
    /// The oracles and faults that are left out.
    pub disabled: Disabled,
}

impl HuntWorker {
    /// Runs these seeds until one fails. The exit code is 1 if one did.
    pub fn run_seeds(&self, seeds: Range<u64>) -> ExitCode {
        oracle::switch_off(&self.disabled.oracles);
        disable_features(&self.disabled.faults);
        let mut has_failed = false;
        let runner = |plan: &Plan| self.run(plan);
        campaign(seeds, 1, Plan::draw, runner, |plan, outcome| {
            has_failed = outcome.violation().is_some();
            // Without a reader the process stops.
            print(&seed_result(plan, &outcome)) && !has_failed
        });
        ExitCode::from(u8::from(has_failed))
    }

    /// Runs this plan, without the other runs of its seed. The exit code is 1 if it failed.
    pub fn run_plan(&self, plan: &AnyPlan) -> ExitCode {
        oracle::switch_off(&self.disabled.oracles);
        let violation = plan.violation(self.twice).filter(Violation::counts);
        print(&result_of(plan.seed(), violation.as_ref()));
        ExitCode::from(u8::from(violation.is_some()))
    }

    /// Runs this seed and shrinks the plan that fails. The exit code is 1 if there is one.
    pub fn shrink(&self, seed: u64) -> ExitCode {
        oracle::switch_off(&self.disabled.oracles);
        disable_features(&self.disabled.faults);
        let plan = &Plan::draw(seed);
        let outcome = self.run(plan);
        let shrunk = match (outcome.failed_side(), outcome.violation()) {
            (Some((side, violation)), _) => Some(side.shrink(violation).0.to_json()),
            (None, Some(violation)) => shrink_cluster(plan, violation.oracle),
            (None, None) => None,
        };
        print(&SeedResult {
            shrunk,
            ..seed_result(plan, &outcome)
        });
        ExitCode::from(u8::from(outcome.violation().is_some()))
    }

    fn run(&self, plan: &Plan) -> SeedOutcome {
        let plan = without_faults(plan, &self.disabled.faults);
        let repetition = match self.twice {
            true => Repetition::Twice,
            false => Repetition::Once,
        };
        let outcome = run_seed(&plan, repetition);
        SeedOutcome {
            cluster: without_disabled(outcome.cluster),
            ..outcome
        }
    }
}

/// Shrinks the plan of a cluster that fails with this oracle, and returns the result as JSON.
fn shrink_cluster(plan: &Plan, oracle: &str) -> Option<String> {
    let runs = AtomicUsize::new(0);
    let runner = |plan: &Plan| match runs.fetch_add(1, Ordering::Relaxed) {
        // After the limit every run counts as passed, so the smallest plan so far is the result.
        SHRINK_RUNS_MAX.. => RunOutcome::default(),
        _ => without_disabled(run_for(oracle, plan)),
    };
    let shrunk = shrink::shrink(plan, 1, &runner, &mut |_| {}).ok()?;
    Some(shrunk.plan.to_json())
}

/// The outcome without the violation of a disabled oracle.
fn without_disabled(outcome: RunOutcome) -> RunOutcome {
    RunOutcome {
        violation: outcome.violation.filter(|violation| violation.counts()),
        ..outcome
    }
}

/// Prints the result of a run. Returns false if the reader has closed the pipe.
fn print(result: &SeedResult) -> bool {
    let line = serde_json::to_string(result).expect("the result is plain data");
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").and_then(|()| out.flush()).is_ok()
}

/// The plan without faults of these kinds or varieties.
fn without_faults(plan: &Plan, kinds: &[String]) -> Plan {
    let mut plan = plan.clone();
    let is_removed =
        |fault: &Fault| kinds.contains(&kind(&fault.what)) || kinds.contains(&variety(&fault.what));
    plan.faults.retain(|fault| !is_removed(fault));
    plan
}

fn seed_result(plan: &Plan, outcome: &SeedOutcome) -> SeedResult {
    let mut result = result_of(plan.seed, outcome.violation());
    if outcome.cluster.violation.is_some() {
        result.faults = plan.fault_kinds();
    }
    result
}

fn result_of(seed: u64, violation: Option<&Violation>) -> SeedResult {
    SeedResult {
        seed,
        oracle: violation.map(|violation| violation.oracle.to_owned()),
        message: violation
            .map(|violation| violation.what.clone())
            .unwrap_or_default(),
        ..SeedResult::default()
    }
}
