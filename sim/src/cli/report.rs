//! `cargo sim report`: writes an HTML report about one run.

use std::process::ExitCode;

use super::plan_choice::PlanChoice;
use crate::{
    output::{out, outln},
    report::{create_report, operations_text, save_side_report, summary},
    seed::AnyPlan,
};

/// The arguments of `cargo sim report`.
#[derive(Debug, clap::Args)]
pub(super) struct ReportArgs {
    #[command(flatten)]
    plan: PlanChoice,
    /// Also estimate when the failure became inevitable. This takes about 160 further runs.
    #[arg(long)]
    likelihood: bool,
    /// Number of parallel runs for --likelihood. Default: the number of CPUs.
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
}

/// Runs the plans until one fails. Writes the report of the cluster, and of a side run that fails, and prints their paths.
pub(super) fn execute(args: &ReportArgs) -> Result<ExitCode, String> {
    let unsaved = |error| format!("the report cannot be saved: {error}");
    let jobs = args.likelihood.then(|| super::jobs_or_cpus(args.jobs));
    for plan in args.plan.load()? {
        let violation = match &plan {
            AnyPlan::Cluster(plan) => {
                let (path, outcome) =
                    create_report(plan, &args.plan.name, jobs).map_err(unsaved)?;
                out!(
                    "{}{}",
                    summary(plan, &outcome),
                    operations_text(plan, &outcome)
                );
                outln!("report of the cluster: {}", path.display());
                outcome.violation
            }
            AnyPlan::Side(plan) => {
                let violation = plan.run().violation;
                match &violation {
                    Some(violation) => out!(
                        "{}",
                        save_side_report(plan, violation, "plan").map_err(unsaved)?
                    ),
                    None => outln!(
                        "the run of {} passed, so it has no report",
                        plan.kind().subject()
                    ),
                }
                violation
            }
        };
        if let Some(violation) = violation {
            return Ok(super::exit_code([violation.oracle]));
        }
    }
    Ok(ExitCode::SUCCESS)
}
