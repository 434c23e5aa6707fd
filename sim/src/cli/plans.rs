//! `cargo sim show` and `cargo sim diff`: print plans as text.

use std::process::ExitCode;

use crate::{plan, report::show_side, seed::AnyPlan};

/// The arguments of `cargo sim show`.
#[derive(Debug, clap::Args)]
pub(super) struct ShowArgs {
    /// Seed, or path of a saved plan.
    plan: String,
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
    let text = match (&super::load_plans(&args.plan)?[0], args.json) {
        (AnyPlan::Cluster(plan), true) => plan.to_json(),
        (AnyPlan::Cluster(plan), false) => plan::show(plan),
        (AnyPlan::Side(plan), true) => plan.to_json(),
        (AnyPlan::Side(plan), false) => show_side(plan),
    };
    print!("{text}");
    Ok(ExitCode::SUCCESS)
}

/// Prints the differences between two plans.
pub(super) fn diff(args: &DiffArgs) -> Result<ExitCode, String> {
    let (old, new) = (super::load_plan(&args.old)?, super::load_plan(&args.new)?);
    print!("{}", plan::difference(&old, &new));
    Ok(ExitCode::SUCCESS)
}
