//! `cargo sim run`: runs many seeds and reports failures.

use std::{
    io::IsTerminal,
    ops::Range,
    process::ExitCode,
    time::{Duration, Instant},
};

use indicatif::ProgressBar;

use super::{
    OutputFormat,
    interrupt::Interrupt,
    plan_choice::PlanChoice,
    scenarios::Scenario,
    side::{SideArgs, run_seeds, shrink_and_save},
    totals::Totals,
};
use crate::{
    campaign::campaign,
    commit,
    findings::Finding,
    output::{out, outln},
    plan::Plan,
    report::{seed_report, seed_summary},
    seed::{Repetition, SeedOutcome, run_seed},
    side_run::SideKind,
};

/// The number of failures that are reported in full. Further ones get a short summary.
const FULL_REPORTS_MAX: u64 = 5;

/// The number of seeds if neither a range nor a time is given.
const SEEDS: u64 = 1_000;

/// The interval between progress lines if there is no terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The arguments of `cargo sim run`.
#[derive(Debug, clap::Args)]
pub(super) struct RunArgs {
    /// Accepted only to explain the right command.
    #[arg(hide = true, value_name = "SEED")]
    misplaced: Option<String>,
    /// Range of seeds, without END. Default: 1,000 seeds, or as many as --minutes allows.
    #[arg(long, value_parser = range, value_name = "FIRST..END")]
    seeds: Option<Range<u64>>,
    /// Stop after this many minutes.
    #[arg(long)]
    minutes: Option<u64>,
    /// Derive the first seed from the checked-out commit: each commit tests different seeds, and anybody can
    /// repeat them.
    #[arg(long, conflicts_with = "seeds")]
    from_git_hash: bool,
    /// Number of parallel runs. Default: the number of CPUs.
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
    /// Run every seed twice and fail (DET) if the two runs differ. Default: one seed in fifty.
    #[arg(long)]
    twice: bool,
    /// Do not shrink the first failing plan.
    #[arg(long)]
    no_shrink: bool,
    #[command(flatten)]
    side: SideArgs,
    /// Only the seeds that have this scenario. It decides the kind of run, also beside --migration.
    #[arg(long, value_enum, conflicts_with = "engine")]
    scenario: Option<Scenario>,
    /// Output format: JSON has one line per failure, and one with the totals.
    #[arg(long, value_enum, default_value_t = OutputFormat::Text, conflicts_with = "side")]
    output: OutputFormat,
}

/// A campaign in progress.
struct Campaign {
    totals: Totals,
    bar: ProgressBar,
    started: Instant,
    /// The elapsed time at the last progress line.
    last_line: Duration,
    /// The first seed that failed.
    first_failure: Option<u64>,
    output: OutputFormat,
}

/// Runs the seeds and prints failures and totals.
#[expect(
    clippy::disallowed_methods,
    reason = "campaigns are timed by the real clock"
)]
pub(super) fn execute(args: RunArgs) -> Result<ExitCode, String> {
    let jobs = super::jobs_or_cpus(args.jobs);
    if let Some(argument) = &args.misplaced {
        return Err(right_command(argument));
    }
    let seeds = seeds(&args)?;

    let is_text = args.output == OutputFormat::Text;
    let limit = args
        .minutes
        .map(|minutes| Duration::from_secs(minutes.saturating_mul(60)));
    let started = Instant::now();
    let (interrupt, first) = (Interrupt::catch()?, seeds.start);
    let goes_on = || !interrupt.is_raised() && limit.is_none_or(|limit| started.elapsed() < limit);
    let side_scenario = args.scenario.and_then(Scenario::of_migration);
    let side = match args.scenario {
        Some(_) => side_scenario.map(|_| SideKind::Migration),
        None => args.side.kind(),
    };
    if let Some(kind) = side {
        if !is_text {
            return Err("side runs have no JSON output: leave out --output".to_owned());
        }
        let run = run_seeds(kind, seeds, jobs, args.twice, side_scenario, goes_on);
        let interrupted = interrupt.release(first + run.seeds);
        let Some((plan, violation)) = &run.first_failure else {
            return interrupted.map_or_else(|| passed(run.seeds), Ok);
        };
        if !args.no_shrink && interrupted.is_none() {
            out!("\n{}", shrink_and_save(plan, violation)?);
        }
        return Ok(super::exit_code(run.oracles));
    }
    if is_text {
        outln!("first seed: {}", seeds.start);
    }
    let mut run = Campaign {
        totals: Totals::default(),
        bar: super::progress_bar(length(&seeds), "seeds"),
        started,
        last_line: Duration::ZERO,
        first_failure: None,
        output: args.output,
    };
    let repetition = match args.twice {
        true => Repetition::Twice,
        false => Repetition::Sampled,
    };
    let is_selected = |plan: &Plan| args.scenario.is_none_or(|scenario| scenario.is_in(plan));
    let runner = |plan: &Plan| is_selected(plan).then(|| run_seed(plan, repetition));
    let mut next = first;
    campaign(seeds, jobs, Plan::draw, runner, |plan, outcome| {
        next = plan.seed + 1;
        match outcome {
            Some(outcome) => run.add(plan, &outcome),
            None => run.bar.inc(1),
        }
        goes_on()
    });
    run.bar.finish_and_clear();
    match is_text {
        true => outln!("{}", run.totals.summary(run.started.elapsed(), jobs)),
        false => outln!("{}", run.totals.json()),
    }
    let interrupted = interrupt.release(next);
    let Some(seed) = run.first_failure else {
        return interrupted.map_or_else(|| passed(run.totals.seeds), Ok);
    };
    if !args.no_shrink && interrupted.is_none() {
        let shrunk = super::shrink::shrink_failure(&PlanChoice::of_seed(seed), jobs)?;
        if is_text {
            outln!("\n{shrunk}");
        }
    }
    Ok(super::exit_code(run.totals.failed.keys().copied()))
}

/// Returns the exit code after so many seeds without a failure. Errors: none has run.
fn passed(seeds: u64) -> Result<ExitCode, String> {
    match seeds {
        0 => {
            Err("no seed has run: widen --seeds or --minutes until one has the scenario".to_owned())
        }
        _ => Ok(ExitCode::SUCCESS),
    }
}

impl Campaign {
    /// Counts a finished run, prints its failure if there is one, and updates the progress.
    fn add(&mut self, plan: &Plan, outcome: &SeedOutcome) {
        self.totals.add(plan, outcome);
        if let Some(violation) = outcome.violation() {
            self.first_failure.get_or_insert(plan.seed);
            let is_text = self.output == OutputFormat::Text;
            let text = match self.totals.failures() <= FULL_REPORTS_MAX {
                _ if !is_text => Finding::of(plan.seed, violation).json(),
                true => seed_report(plan, outcome),
                false => seed_summary(plan, outcome),
            };
            self.bar.suspend(|| outln!("{text}"));
        }
        self.bar.inc(1);
        let elapsed = self.started.elapsed();
        let progress = self.totals.progress_line(elapsed);
        if elapsed - self.last_line >= PROGRESS_INTERVAL && !std::io::stderr().is_terminal() {
            self.last_line = elapsed;
            eprintln!("{} seeds: {progress}", self.totals.seeds);
        }
        self.bar.set_message(progress);
    }
}

/// Returns the explanation for a seed or a file after `run`.
fn right_command(argument: &str) -> String {
    let command = match argument.parse::<u64>() {
        Ok(seed) => format!(
            "cargo sim replay {seed}, or, for a range, cargo sim run --seeds {seed}..{}",
            seed.saturating_add(1_000)
        ),
        Err(_) if range(argument).is_ok() => format!("cargo sim run --seeds {argument}"),
        Err(_) => format!("cargo sim replay {argument}"),
    };
    format!("`run` takes options only. Did you mean: {command}")
}

/// The range of seeds to run. It is unbounded if a time limit ends the campaign.
fn seeds(args: &RunArgs) -> Result<Range<u64>, String> {
    let first = match args.from_git_hash {
        true => commit::first_seed()?,
        false => 0,
    };
    let end = match args.minutes {
        Some(_) => u64::MAX,
        None => first + SEEDS,
    };
    Ok(args.seeds.clone().unwrap_or(first..end))
}

/// The number of seeds for a progress bar; 0 if the range is unbounded.
pub(super) fn length(seeds: &Range<u64>) -> u64 {
    match seeds.end {
        u64::MAX => 0,
        end => end - seeds.start,
    }
}

/// Parses a range of seeds, `FIRST..END`, without END.
pub(crate) fn range(text: &str) -> Result<Range<u64>, String> {
    let invalid = || format!("{text:?} is not a range of seeds such as 0..500");
    let (first, end) = text.split_once("..").ok_or_else(invalid)?;
    let number = |text: &str| text.parse::<u64>().map_err(|_| invalid());
    let seeds = number(first)?..number(end)?;
    match seeds.is_empty() {
        true => Err(format!("{text:?} is an empty range of seeds")),
        false => Ok(seeds),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_or_a_file_is_answered_with_the_right_command() {
        let names = |argument, command: &str| right_command(argument).contains(command);
        assert!(names("5", "cargo sim replay 5,"));
        assert!(names("5..9", "cargo sim run --seeds 5..9"));
        assert!(names("min.json", "cargo sim replay min.json"));
    }

    #[test]
    fn a_run_without_a_seed_is_no_pass() {
        assert!(passed(0).is_err());
        assert_eq!(passed(1), Ok(ExitCode::SUCCESS));
    }

    #[test]
    fn ranges_of_seeds_are_parsed_and_invalid_ones_rejected() {
        assert_eq!(range("3..7"), Ok(3..7));
        for invalid in ["", "3", "7..3", "3..3", "a..b", "3..=7", "-1..2"] {
            assert!(range(invalid).is_err(), "{invalid}");
        }
    }
}
