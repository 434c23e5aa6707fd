//! The arguments of `cargo sim mutants` and `cargo sim witnesses`, and of the hidden subcommand `hunt` that they start as a
//! process.

use std::{
    io::Write,
    num::NonZero,
    ops::Range,
    path::PathBuf,
    process::ExitCode,
    time::{SystemTime, UNIX_EPOCH},
};

use clap::Args;

use super::{Build, Disabled, HuntWorker, MutantResult, ScoreOptions, WitnessMode, WitnessState};
use crate::{
    cli::{OutputFormat, repository},
    output::outln,
    seed::AnyPlan,
};

/// The arguments that select, build and hunt mutants.
#[derive(Debug, Args)]
struct PlantingArgs {
    /// Test only these mutants, separated by commas. Default: all.
    #[arg(long, value_delimiter = ',', value_name = "IDS")]
    only: Vec<String>,
    /// Maximum number of seeds per hunt.
    #[arg(long, value_name = "N", default_value_t = 500)]
    seeds: u64,
    /// The seed from which those of all hunts are derived. Default: derived from the current time.
    #[arg(long, value_name = "SEED")]
    first_seed: Option<u64>,
    /// Number of parallel hunts.
    #[arg(long, value_name = "N", default_value_t = 2)]
    jobs: usize,
    /// Use the combined program of the previous command, even if the sources have changed.
    #[arg(long)]
    no_build: bool,
}

/// Checks that each witness fails with its mutant.
#[derive(Debug, Args)]
pub struct WitnessArgs {
    #[command(flatten)]
    planting: PlantingArgs,
    /// Replace each stale witness by the shrunk plan of a hunt, or delete it if the hunt finds nothing.
    #[arg(long)]
    repair: bool,
}

/// Mutation testing: plants known bugs one at a time and counts the seeds until each is found.
#[derive(Debug, Args)]
pub struct MutantArgs {
    #[command(flatten)]
    planting: PlantingArgs,
    /// Number of hunts per mutant, each with other seeds. If the first one finds nothing, the others are skipped.
    #[arg(long, value_name = "N", default_value_t = 5)]
    hunts: u64,
    /// Directory with other mutants. Their results are printed, but not written to SCORE.md.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Skip mutants that already have a result for the current commit.
    #[arg(long)]
    resume: bool,
    /// Test only so many mutants, those with the oldest results.
    #[arg(long, value_name = "N")]
    oldest: Option<usize>,

    /// Also determine which oracle and which kinds of faults are needed to find each mutant.
    #[arg(long)]
    ablation: bool,
    /// Do not search for the smallest plan that detects each mutant.
    #[arg(long)]
    no_witnesses: bool,
    /// Hunt so many mutants at once, each for one hunt and without a witness. That is faster for mutants that need many seeds.
    #[arg(long, value_name = "N", conflicts_with_all = ["hunts", "ablation"])]
    together: Option<NonZero<usize>>,
    /// Output format: one line per mutant.
    #[arg(long, value_enum, default_value_t = OutputFormat::Text)]
    output: OutputFormat,
}

/// Runs seeds until one fails, and prints the result of each as a line of JSON.
#[derive(Debug, Args)]
pub struct HuntArgs {
    /// Range of seeds, FIRST..END, without END.
    #[arg(long, value_parser = crate::cli::range, required_unless_present_any = ["plan", "shrink"])]
    seeds: Option<Range<u64>>,
    /// Run this saved plan instead.
    #[arg(long, conflicts_with_all = ["seeds", "shrink"])]
    plan: Option<PathBuf>,
    /// Shrink the plan of this failing seed instead.
    #[arg(long, conflicts_with = "seeds")]
    shrink: Option<u64>,
    /// Run every seed twice (DET).
    #[arg(long)]
    twice: bool,
    /// Ignore the violations of this oracle.
    #[arg(long)]
    without_oracle: Vec<String>,
    /// Remove faults of this kind from all plans, or generate plans without this feature, such as `late-copies`.
    #[arg(long)]
    without_fault: Vec<String>,
}

impl HuntArgs {
    /// Runs the hunt. Errors: the plan cannot be read.
    pub fn run(self) -> Result<ExitCode, String> {
        let worker = HuntWorker {
            twice: self.twice,
            disabled: Disabled {
                oracles: self.without_oracle,
                faults: self.without_fault,
            },
        };
        match (&self.plan, self.shrink) {
            (Some(path), _) => Ok(worker.run_plan(&AnyPlan::load(path)?)),
            (None, Some(seed)) => Ok(worker.shrink(seed)),
            (None, None) => Ok(worker.run_seeds(self.seeds.unwrap_or_default())),
        }
    }
}

impl MutantArgs {
    /// Tests the mutants. Exit codes: 0 all were found, 1 some survive, 2 a mutant could not be tested.
    pub fn run(self) -> ExitCode {
        let output = self.output;
        let results = self.options().score(|result| print(result, output));
        match results {
            Ok(results) if results.iter().any(|result| result.error.is_some()) => 2.into(),
            Ok(results) => u8::from(!results.iter().all(MutantResult::is_found)).into(),
            Err(error) => {
                eprintln!("{error}");
                2.into()
            }
        }
    }

    fn options(self) -> ScoreOptions {
        let usual = self.planting.options(match self.no_witnesses {
            true => WitnessMode::Skip,
            false => WitnessMode::Repair,
        });
        ScoreOptions {
            updates_repository: self.dir.is_none(),
            mutants: self.dir.unwrap_or_else(|| usual.mutants.clone()),
            resume: self.resume,
            oldest: self.oldest,
            pool_size: self.together,
            hunts: self.hunts,
            ablation: self.ablation,
            ..usual
        }
    }
}

impl WitnessArgs {
    /// Checks or repairs the witnesses. Exit codes: 0 none is stale any more, 1 one is stale, 2 one could not be checked.
    pub fn run(self) -> Result<ExitCode, String> {
        let options = self.planting.options(match self.repair {
            true => WitnessMode::Repair,
            false => WitnessMode::Check,
        });
        let results = options.check_witnesses(|(id, state)| {
            let _ = match state {
                Ok(state) => writeln!(std::io::stdout().lock(), "{id} {state}"),
                Err(error) => writeln!(
                    std::io::stdout().lock(),
                    "{id} could not be checked: {error}"
                ),
            };
        })?;
        let count = |wanted| {
            results
                .iter()
                .filter(|(_, state)| *state == Ok(wanted))
                .count()
        };
        let stale = count(WitnessState::Stale);
        outln!(
            "{} witnesses: {} detect their mutant, {stale} stale, {} regenerated, {} deleted",
            results.len(),
            count(WitnessState::Detects),
            count(WitnessState::Regenerated),
            count(WitnessState::Deleted)
        );
        if stale > 0 {
            outln!("`cargo sim witnesses --repair` replaces the stale ones");
        }
        Ok(match results.iter().any(|(_, state)| state.is_err()) {
            true => 2.into(),
            false => u8::from(stale > 0).into(),
        })
    }
}

impl PlantingArgs {
    /// The options for one hunt of each of the repository's mutants.
    fn options(self, witnesses: WitnessMode) -> ScoreOptions {
        let root = repository();
        ScoreOptions {
            updates_repository: true,
            mutants: root.join("sim/mutants"),
            work_dir: root.join("target/mutants"),
            build: Build::Fast,
            root,
            resume: false,
            oldest: None,
            pool_size: None,
            witnesses,
            only: self.only,
            seeds: self.seeds,
            hunts: 1,
            first_seed: self.first_seed.unwrap_or_else(seed_from_clock),
            jobs: self.jobs,
            ablation: false,
            skips_build: self.no_build,
        }
    }
}

/// A first seed that no earlier score has used.
#[expect(clippy::disallowed_methods, reason = "fresh seeds come from outside")]
fn seed_from_clock() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |now| now.as_secs() * 1_000)
}

fn print(result: &MutantResult, output: OutputFormat) {
    let line = match output {
        OutputFormat::Json => serde_json::to_string(result).unwrap_or_default(),
        OutputFormat::Text => result_text(result),
    };
    // The reader may close the pipe early.
    let _ = writeln!(std::io::stdout().lock(), "{line}");
}

fn result_text(result: &MutantResult) -> String {
    let MutantResult { id, title, .. } = result;
    if let Some(error) = &result.error {
        return format!("{id} could not be tested: {error}");
    }
    let Some(first) = &result.first_find else {
        return format!("{id} SURVIVES {} seeds: {title}", result.seeds());
    };
    let hunts: Vec<String> = result
        .hunts
        .iter()
        .map(|(seeds, is_found)| match is_found {
            true => seeds.to_string(),
            false => format!("more than {seeds}"),
        })
        .collect();
    let oracles: Vec<&str> = result.oracles.keys().map(String::as_str).collect();
    format!(
        "{id} found after {} seeds by {}; first failing seed {}: {}",
        hunts.join(", "),
        oracles.join(", "),
        first.seed,
        first.message.lines().next().unwrap_or_default(),
    )
}
