//! Side runs without the cluster: the flags that select a kind, and `cargo sim run` with one of them.

use std::{ops::Range, process::ExitCode};

use crate::{
    campaign::campaign,
    oracle::Violation,
    report::{side_report, side_summary},
    side_run::{SideKind, SidePlan},
};

/// The number of failures that are printed.
const PRINTED_MAX: usize = 5;

/// The flags that select one kind of side run.
#[derive(Clone, Copy, Debug, clap::Args)]
#[group(id = "side", multiple = false)]
pub(super) struct SideArgs {
    /// Run only the storage engine, on a disk with crashes, power losses, errors and damage.
    #[arg(long)]
    engine: bool,
    /// Run only deployments: StatefulSets, etcd's bootstrap rules, migrations and restored directories.
    #[arg(long)]
    deployment: bool,
}

impl SideArgs {
    /// The selected kind; `None` for all runs of a seed.
    pub fn kind(self) -> Option<SideKind> {
        let deployment = self.deployment.then_some(SideKind::Deployment);
        self.engine.then_some(SideKind::Engine).or(deployment)
    }
}

/// Runs a side run for each seed while `goes_on` returns true, and shrinks the first failure if `shrinks`.
pub(super) fn run_seeds(
    kind: SideKind,
    seeds: Range<u64>,
    jobs: usize,
    shrinks: bool,
    goes_on: impl Fn() -> bool,
) -> ExitCode {
    let bar = super::progress_bar(super::run::length(&seeds), "seeds");
    let (mut count, mut cpu_us, mut oracles, mut first) = (0_u64, 0, Vec::new(), None);
    let draw = |seed| kind.draw(seed);
    campaign(seeds, jobs, draw, SidePlan::run, |plan, outcome| {
        bar.inc(1);
        count += 1;
        cpu_us += outcome.cpu_us;
        if let Some(violation) = outcome.violation {
            oracles.push(violation.oracle);
            if oracles.len() <= PRINTED_MAX {
                bar.suspend(|| println!("{}", side_summary(plan, &violation)));
            }
            first.get_or_insert_with(|| (plan.clone(), violation));
        }
        goes_on()
    });
    bar.finish_and_clear();
    println!(
        "{count} seeds of {}, {} failed, {} ms CPU per seed",
        kind.subject(),
        oracles.len(),
        cpu_us / count.max(1) / 1_000
    );
    if let Some((plan, violation)) = first.filter(|_| shrinks) {
        print!("\n{}", shrink_and_save(&plan, &violation));
    }
    super::exit_code(oracles)
}

/// Shrinks a plan that fails with this violation, saves the result and returns a description of it.
pub(super) fn shrink_and_save(plan: &SidePlan, violation: &Violation) -> String {
    let (small, violation) = plan.shrink(violation);
    format!("shrunk: {}", side_report(&small, &violation, "min"))
}
