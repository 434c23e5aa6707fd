//! `cargo sim shrink`: finds the smallest plan that fails in the same way.

use std::{fmt::Write, process::ExitCode, time::Instant};

use super::{interrupt::Interrupt, plan_choice::PlanChoice};
use crate::{
    output::out,
    plan::Plan,
    report::{operations_text, save_shrunk, summary},
    run::{run, run_for},
    seed::AnyPlan,
    shrink::{RUNS_MAX, ShrinkProgress, Shrunk, shrink},
    world::RunOutcome,
};

/// The arguments of `cargo sim shrink`.
#[derive(Debug, clap::Args)]
pub(super) struct ShrinkArgs {
    #[command(flatten)]
    plan: PlanChoice,
    /// Number of parallel runs. Default: the number of CPUs.
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
}

/// Shrinks the plan and prints the result.
pub(super) fn execute(args: &ShrinkArgs) -> Result<ExitCode, String> {
    let jobs = super::jobs_or_cpus(args.jobs);
    out!("{}", shrink_failure(&args.plan, jobs)?);
    Ok(ExitCode::SUCCESS)
}

/// Shrinks the first plan of a seed or file that fails in one run or in two, saves the result and returns a description of it.
/// Errors: no plan fails, or the result cannot be saved.
pub(super) fn shrink_failure(choice: &PlanChoice, jobs: usize) -> Result<String, String> {
    let (plans, seed_or_path) = (choice.load()?, &choice.name);
    let mut runs = [false, true]
        .into_iter()
        .flat_map(|is_twice| plans.iter().map(move |plan| (plan, is_twice)));
    let failed = runs.find_map(|(plan, is_twice)| Some((plan, plan.violation(is_twice)?)));
    match failed {
        Some((AnyPlan::Cluster(plan), violation)) => {
            shrink_and_save(plan, violation.oracle, seed_or_path, jobs)
        }
        Some((AnyPlan::Side(plan), violation)) => super::side::shrink_and_save(plan, &violation),
        None => Err(format!("{seed_or_path}: the plan does not fail")),
    }
}

/// Shrinks the plan of a cluster that fails with this oracle. `name` is the seed or path that denotes it on the command line.
#[expect(
    clippy::disallowed_methods,
    reason = "shrinking is timed by the real clock"
)]
fn shrink_and_save(plan: &Plan, oracle: &str, name: &str, jobs: usize) -> Result<String, String> {
    let started = Instant::now();
    let before = run(plan, false);
    let bar = super::progress_bar(RUNS_MAX as u64, "runs");
    let mut report_progress = |now: ShrinkProgress| {
        bar.set_position(now.runs as u64);
        bar.set_message(format!(
            "{} faults, {} operations",
            now.faults, now.operations
        ));
    };
    // After a signal no candidate fails, so the smallest plan so far is the result.
    let interrupt = Interrupt::catch()?;
    let runner = |candidate: &Plan| match interrupt.is_raised() && candidate != plan {
        true => RunOutcome::default(),
        false => run_for(oracle, candidate),
    };
    let shrunk = shrink(plan, jobs, &runner, &mut report_progress);
    bar.finish_and_clear();
    let mut shrunk = shrunk?;
    shrunk.is_minimal &= !interrupt.is_raised();
    let seconds = started.elapsed().as_secs_f64();
    let dir = save_shrunk(plan, name, &shrunk.plan)
        .map_err(|error| format!("the shrunk plan cannot be saved: {error}"))?;
    let dir = dir.display();
    Ok(result_text(plan, &before, &shrunk, seconds)
        + &format!("reproduce: cargo sim replay {dir}/min.json\n")
        + &format!("report:    {dir}/report.html\n"))
}

/// The sizes before and after, and the shrunk plan.
fn result_text(plan: &Plan, before: &RunOutcome, shrunk: &Shrunk, seconds: f64) -> String {
    let oracle = shrunk
        .outcome
        .violation
        .as_ref()
        .map_or("", |violation| violation.oracle);
    let mut text = format!(
        "seed {}, oracle {oracle}: {} runs in {seconds:.1} s, ",
        plan.seed, shrunk.runs
    );
    text += match shrunk.is_minimal {
        true => "minimal: every remaining fault and operation is needed\n",
        false => "stopped early, may not be minimal\n",
    };
    let small = &shrunk.plan;
    let sizes = [
        ("faults", plan.faults.len(), small.faults.len()),
        ("nodes", plan.nodes as usize, small.nodes as usize),
        ("shards", plan.shards as usize, small.shards as usize),
        ("roles", plan.api.roles.len(), small.api.roles.len()),
        ("clients", plan.clients().len(), small.clients().len()),
        ("operations", before.begun.len(), shrunk.outcome.begun.len()),
    ];
    for (name, old, new) in sizes {
        let _ = writeln!(text, "  {name:<11}{old:>5} → {new}");
    }
    text + &crate::plan::show(small)
        + &summary(small, &shrunk.outcome)
        + &operations_text(small, &run(small, true))
}
