//! `cargo sim campaign`: one worker's part of a campaign on many machines.

use std::{ops::Range, path::PathBuf, process::ExitCode};

use super::{interrupt::Interrupt, jobs_or_cpus, run::range};
use crate::{
    campaign::campaign,
    commit,
    findings::{Finding, RangeFindings},
    output::outln,
    plan::Plan,
    seed::{Repetition, run_seed},
};

/// The number of seeds after which the findings are written again.
const SAVED_EVERY: u64 = 200;

/// The arguments of `cargo sim campaign`.
#[derive(Debug, clap::Args)]
pub(super) struct CampaignArgs {
    /// Directory for the findings.
    #[arg(long)]
    dir: PathBuf,
    /// Range of seeds of the whole campaign, without END.
    #[arg(long, value_parser = range, value_name = "FIRST..END")]
    seeds: Range<u64>,
    /// Number of workers that share the range.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    workers: u64,
    /// Number of this worker, from 0. Kubernetes sets the variable in an Indexed Job.
    #[arg(long, env = "JOB_COMPLETION_INDEX", default_value_t = 0)]
    worker: u64,
    /// Number of parallel runs. Default: the number of CPUs.
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
    /// The commit that the findings name. Default: the one that this program was built from.
    #[arg(long, value_name = "HASH")]
    commit: Option<String>,
}

/// Runs those of this worker's seeds that have not run yet, and writes the findings. A failure is a result, so the exit code is 0.
pub(super) fn execute(args: &CampaignArgs) -> Result<ExitCode, String> {
    let seeds = part(&args.seeds, args.workers, args.worker)?;
    let commit = args.commit.clone().unwrap_or_else(commit::built);
    if commit.is_empty() {
        return Err("the commit of this program is unknown: run it in the repository, or name it with --commit".to_owned());
    }
    let mut findings = RangeFindings::resume(&args.dir, commit, &seeds)?;
    findings.campaign = args.seeds.clone();
    findings.save(&args.dir)?;
    if findings.end > findings.first {
        outln!("seeds {}..{} have run before", findings.first, findings.end);
    }
    let interrupt = Interrupt::catch()?;
    let bar = super::progress_bar(findings.left, "seeds");
    let mut saved = Ok(());
    let jobs = jobs_or_cpus(args.jobs);
    campaign(
        findings.rest(),
        jobs,
        Plan::draw,
        |plan| run_seed(plan, Repetition::Sampled),
        |plan, outcome| {
            bar.inc(1);
            (findings.end, findings.left) = (plan.seed + 1, findings.left - 1);
            if let Some(violation) = outcome.violation() {
                findings.failed.push(Finding::of(plan.seed, violation));
            }
            if outcome.violation().is_some() || findings.end.is_multiple_of(SAVED_EVERY) {
                saved = findings.save(&args.dir);
            }
            saved.is_ok() && !interrupt.is_raised()
        },
    );
    bar.finish_and_clear();
    saved?;
    findings.save(&args.dir)?;
    outln!(
        "seeds {}..{}: {} failed",
        findings.first,
        findings.end,
        findings.failed.len()
    );
    Ok(interrupt.release(findings.end).unwrap_or(ExitCode::SUCCESS))
}

/// Returns the part of one of several workers. Errors: the worker does not exist, or has no seed.
fn part(seeds: &Range<u64>, workers: u64, worker: u64) -> Result<Range<u64>, String> {
    if worker >= workers {
        return Err(format!(
            "--worker {worker} does not exist: there are {workers}, from 0 on (--workers)"
        ));
    }
    let (each, more) = (
        (seeds.end - seeds.start) / workers,
        (seeds.end - seeds.start) % workers,
    );
    let start = |worker: u64| seeds.start + worker * each + worker.min(more);
    match start(worker)..start(worker + 1) {
        part if part.is_empty() => Err(format!("--seeds has none for worker {worker}")),
        part => Ok(part),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_share_all_seeds() {
        let parts: Vec<_> = (0..3).map(|worker| part(&(5..15), 3, worker)).collect();
        assert_eq!(parts, [Ok(5..9), Ok(9..12), Ok(12..15)]);
        assert_eq!(part(&(0..5), 4, 3), Ok(4..5));
        assert!(part(&(5..15), 3, 3).is_err());
        assert!(part(&(0..2), 3, 2).is_err());
    }
}
