//! `cargo sim report`: writes an HTML report about one run.

use std::process::ExitCode;

use crate::{
    report::{create_report, operations_text, side_report, summary},
    side_run::SidePlan,
};

/// The arguments of `cargo sim report`.
#[derive(Debug, clap::Args)]
pub(super) struct ReportArgs {
    /// Seed, or path of a saved plan.
    plan: String,
    /// Also estimate when the failure became inevitable. This takes about 160 further runs.
    #[arg(long)]
    likelihood: bool,
    /// Number of parallel runs for --likelihood. Default: the number of CPUs.
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
}

/// Runs the plan, writes the report and prints its path.
pub(super) fn execute(args: &ReportArgs) -> Result<ExitCode, String> {
    let plan = super::load_plan(&args.plan)?;
    let jobs = args.likelihood.then(|| super::jobs_or_cpus(args.jobs));
    let (path, outcome) = create_report(&plan, &args.plan, jobs)
        .map_err(|error| format!("the report cannot be saved: {error}"))?;
    print!(
        "{}{}",
        summary(&plan, &outcome),
        operations_text(&plan, &outcome)
    );
    println!("report: {}", path.display());
    if outcome.violation.is_none() && args.plan.parse::<u64>().is_ok() {
        for side in SidePlan::of_seed(plan.seed) {
            if let Some(violation) = side.run().violation {
                print!(
                    "The cluster passed.\n{}",
                    side_report(&side, &violation, "plan")
                );
                return Ok(super::exit_code([violation.oracle]));
            }
        }
    }
    Ok(super::exit_code(
        outcome.violation.iter().map(|violation| violation.oracle),
    ))
}
