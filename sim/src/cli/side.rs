//! Side runs without the cluster: the flags that select a kind, and `cargo sim run` with one of them.

use std::ops::Range;

use crate::{
    campaign::campaign,
    oracle::Violation,
    output::outln,
    report::{save_side_report, show_side, side_report},
    side_run::{SideKind, SidePlan},
};

/// The number of failures that are printed and saved.
const PRINTED_MAX: usize = 5;

/// The flags that select one kind of side run.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
#[group(id = "side", multiple = false)]
pub(super) struct SideArgs {
    /// Only the storage engine, on a disk with crashes, power losses, errors and damage.
    #[arg(long)]
    engine: bool,
    /// Only migrations: directories of release 0.1, and of etcd's restore.
    #[arg(long, alias = "deployment")]
    migration: bool,
    /// Only mirrors: a cluster that follows another, and is promoted.
    #[arg(long)]
    mirror: bool,
}

impl SideArgs {
    /// The selected kind; `None` for all runs of a seed.
    pub fn kind(self) -> Option<SideKind> {
        let migration = self.migration.then_some(SideKind::Migration);
        let mirror = self.mirror.then_some(SideKind::Mirror);
        self.engine
            .then_some(SideKind::Engine)
            .or(migration)
            .or(mirror)
    }
}

/// The results of the side runs of many seeds.
#[derive(Default)]
pub(super) struct SideTotals {
    pub seeds: u64,
    /// The oracle of each failure.
    pub oracles: Vec<&'static str>,
    pub first_failure: Option<(SidePlan, Violation)>,
}

/// Runs a side run for each seed while `goes_on` returns true, and prints failures and totals. With a `scenario` it
/// skips the seeds of the others.
pub(super) fn run_seeds(
    kind: SideKind,
    seeds: Range<u64>,
    jobs: usize,
    is_twice: bool,
    scenario: Option<&str>,
    goes_on: impl Fn() -> bool,
) -> SideTotals {
    let bar = super::progress_bar(super::run::length(&seeds), "seeds");
    let (mut totals, mut cpu_us) = (SideTotals::default(), 0);
    let draw = |seed| kind.draw(seed);
    let run = match is_twice {
        true => SidePlan::run_twice,
        false => SidePlan::run,
    };
    let run = |plan: &SidePlan| {
        let has = |name| matches!(plan, SidePlan::Migration(plan) if plan.scenario() == name);
        scenario.is_none_or(has).then(|| run(plan))
    };
    campaign(seeds, jobs, draw, run, |plan, outcome| {
        bar.inc(1);
        let Some(outcome) = outcome else {
            return goes_on();
        };
        totals.seeds += 1;
        cpu_us += outcome.cpu_us;
        if let Some(violation) = outcome.violation {
            totals.oracles.push(violation.oracle);
            if totals.oracles.len() <= PRINTED_MAX {
                bar.suspend(|| outln!("{}", side_report(plan, &violation, "plan")));
            }
            (totals.first_failure).get_or_insert_with(|| (plan.clone(), violation));
        }
        goes_on()
    });
    bar.finish_and_clear();
    outln!(
        "{} seeds of {}, {} failed, {} ms CPU per seed",
        totals.seeds,
        kind.subject(),
        totals.oracles.len(),
        cpu_us / totals.seeds.max(1) / 1_000
    );
    totals
}

/// Shrinks a plan that fails with this violation, saves the result and returns a description of it. Errors: it cannot be saved.
pub(super) fn shrink_and_save(plan: &SidePlan, violation: &Violation) -> Result<String, String> {
    let (small, violation) = plan.shrink(violation);
    let report = save_side_report(&small, &violation, "min");
    let report = report.map_err(|error| format!("the shrunk plan cannot be saved: {error}"))?;
    let [before, after] = [plan, &small].map(|plan| show_side(plan).lines().count());
    Ok(format!(
        "shrunk: {report}  The plan has {after} of its {before} lines left.\n"
    ))
}
