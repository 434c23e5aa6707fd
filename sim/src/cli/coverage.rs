//! `cargo sim coverage`: runs seeds and counts how many of them reached each rare event.

use std::{ops::Range, process::ExitCode};

use super::{jobs_or_cpus, run::range};
use crate::{
    campaign::campaign,
    coverage::{Coverage, PROBES},
    output::outln,
    plan::Plan,
    run::run,
};

/// The arguments of `cargo sim coverage`.
#[derive(Debug, clap::Args)]
pub(super) struct CoverageArgs {
    /// Range of seeds, without END.
    #[arg(long, value_parser = range, value_name = "FIRST..END", default_value = "0..2000")]
    seeds: Range<u64>,
    /// Number of parallel runs. Default: the number of CPUs.
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
}

/// Prints the counts. Fails if an event that is not scarce was never reached, a kind of state never met a transition, or a run failed.
pub(super) fn execute(args: CoverageArgs) -> ExitCode {
    let CoverageArgs { seeds, jobs } = args;
    let total = seeds.end - seeds.start;
    let (mut all, mut failed) = (Coverage::default(), 0_u64);
    campaign(
        seeds,
        jobs_or_cpus(jobs),
        Plan::draw,
        |plan| run(plan, false),
        |_, outcome| {
            failed += u64::from(outcome.violation.is_some());
            all.add(&outcome.coverage);
            true
        },
    );
    outln!("{:>8}  event", "runs");
    for name in PROBES {
        outln!("{:>8}  {name}", all.runs(name));
    }
    for name in all.unlisted() {
        outln!(
            "{:>8}  {name} (missing from the list PROBES)",
            all.runs(name)
        );
    }
    outln!("\n{}\n", all.matrix);
    let missing = all.missing();
    let empty_cells = all.matrix.empty_cells();
    outln!(
        "{total} runs, {failed} failed: {} of {} rare events reached, {empty_cells} empty cells, {} distinct abstract states",
        PROBES.len() - missing.len(),
        PROBES.len(),
        all.states.len(),
    );
    let is_complete =
        all.overdue().is_empty() && all.unlisted().is_empty() && empty_cells == 0 && failed == 0;
    ExitCode::from(u8::from(!is_complete))
}
