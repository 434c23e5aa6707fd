//! `cargo sim show` and `cargo sim diff`: print plans as text.

use std::process::ExitCode;

use super::plan_choice::{PlanChoice, load_plan};
use crate::{output::out, plan, report::show_side, seed::AnyPlan};

/// The arguments of `cargo sim show`.
#[derive(Debug, clap::Args)]
pub(super) struct ShowArgs {
    #[command(flatten)]
    plan: PlanChoice,
    /// Print the plan as JSON, which can be edited and run.
    #[arg(long)]
    json: bool,
}

/// The arguments of `cargo sim diff`.
#[derive(Debug, clap::Args)]
pub(super) struct DiffArgs {
    /// Seed, or path of a saved plan.
    old: String,
    /// Seed or path of the plan to compare it with.
    new: String,
}

/// Prints one plan.
pub(super) fn show(args: &ShowArgs) -> Result<ExitCode, String> {
    let text = match (&args.plan.load()?[0], args.json) {
        (AnyPlan::Cluster(plan), true) => plan.to_json(),
        (AnyPlan::Cluster(plan), false) => plan::show(plan),
        (AnyPlan::Side(plan), true) => plan.to_json(),
        (AnyPlan::Side(plan), false) => show_side(plan),
    };
    out!("{text}");
    Ok(ExitCode::SUCCESS)
}

/// Prints the differences between two plans.
pub(super) fn diff(args: &DiffArgs) -> Result<ExitCode, String> {
    let (old, new) = (load_plan(&args.old)?, load_plan(&args.new)?);
    out!("{}", plan::difference(&old, &new));
    Ok(ExitCode::SUCCESS)
}
