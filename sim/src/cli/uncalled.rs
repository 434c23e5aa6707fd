//! `cargo sim uncalled`: lists the functions of the server that no seed calls.

use std::{io::Write, ops::Range, process::ExitCode};

use super::{jobs_or_cpus, repository, run::range};
use crate::uncalled::UncalledOptions;

/// The arguments of `cargo sim uncalled`.
#[derive(Debug, clap::Args)]
pub(super) struct UncalledArgs {
    /// Range of seeds, without END.
    #[arg(long, value_parser = range, value_name = "FIRST..END", default_value = "0..2000")]
    seeds: Range<u64>,
    /// Number of parallel runs. Default: the number of CPUs.
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
    /// Use the program of the previous measurement, even if the sources have changed.
    #[arg(long)]
    no_build: bool,
}

/// Prints the functions and the totals. Fails if an uncalled function has no reason.
pub(super) fn execute(args: UncalledArgs) -> Result<ExitCode, String> {
    let options = UncalledOptions {
        root: repository(),
        seeds: args.seeds,
        jobs: jobs_or_cpus(args.jobs),
        skips_build: args.no_build,
    };
    let report = options.measure()?;
    // The reader may close the pipe early.
    let _ = write!(std::io::stdout().lock(), "{}", report.text);
    Ok(ExitCode::from(u8::from(report.unexplained > 0)))
}
