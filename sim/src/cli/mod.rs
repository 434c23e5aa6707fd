//! The command line of the simulator, `cargo sim`. Each subcommand has its own file.
//!
//! A terminal shows a progress bar; a pipe receives text only. The exit code names the kind of failure:
//!
//! | code | meaning |
//! |---|---|
//! | 0 | success |
//! | 1 | safety violation: an oracle saw a state that must never occur |
//! | 2 | usage error, a file that cannot be read, or an incomplete campaign |
//! | 3 | liveness violation: the cluster did not recover after all faults had ended (`LIVE`) |
//! | 4 | a server panicked or stopped serving (`PAN`) |
//! | 5 | non-determinism: two runs of one plan differ (`DET`) |
//! | 6 | timeout: a run used up its steps or never ended (`TIME`) |
//! | 130 | `run` was interrupted before any failure, or `campaign` was interrupted |
//!
//! If several kinds occurred, the first in the order 1, 4, 3, 5, 6 is returned.

mod campaign;
mod coverage;

mod figures;
mod gather;
mod interrupt;
mod plan_choice;
mod plans;
mod replay;
mod report;
mod run;
mod scaling;
mod scenarios;
mod shrink;
mod side;
mod totals;
mod uncalled;

use std::{
    io::IsTerminal,
    path::{Path, PathBuf},
    process::ExitCode,
    thread,
};

use clap::{Parser, Subcommand, ValueEnum};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::mutants::{HuntArgs, MutantArgs, WitnessArgs};

pub(crate) use run::range;

/// The exit codes, printed below `--help`.
const EXIT_CODES: &str = "\
Exit codes:
  0  success
  1  safety violation: an oracle saw a state that must never occur
  2  usage error, a file that cannot be read, or an incomplete campaign
  3  liveness violation: the cluster did not recover after all faults had ended (LIVE)
  4  a server panicked or stopped serving (PAN)
  5  non-determinism: two runs of one plan differ (DET)
  6  timeout: a run used up its steps or never ended (TIME)
130  `run` was interrupted before any failure, or `campaign` was interrupted
If several kinds occurred, the first in the order 1, 4, 3, 5, 6 is returned.";

/// Deterministic simulation testing of SisyphusDB: runs the server's own code on a simulated disk, network
/// and clock, with random faults. A seed determines the whole run.
#[derive(Debug, Parser)]
#[command(name = "cargo sim", bin_name = "cargo sim", after_help = EXIT_CODES)]
struct Cli {
    #[command(subcommand)]
    command: SimCommand,
}

#[derive(Debug, Subcommand)]
enum SimCommand {
    /// Runs many seeds and reports those that fail.
    Run(run::RunArgs),
    /// Runs a range of seeds for a campaign on many machines, and writes the findings as files.
    Campaign(campaign::CampaignArgs),
    /// Adds up the findings of a campaign, merges equal failures, and shrinks one of each.
    Gather(gather::GatherArgs),
    /// Runs many seeds and counts how many of them reached each rare event, and had each kind of state at each transition.
    /// Exit code 1 if a count is 0.
    Coverage(coverage::CoverageArgs),
    /// Runs many seeds in a build with counters, and lists the functions of the server that none has called. Exit code 1 if
    /// one of them has no reason in sim/uncalled.toml.
    Uncalled(uncalled::UncalledArgs),
    /// Measures the cost per seed, false alarms and determinism, and prints a Markdown table.
    Figures(figures::FiguresArgs),
    /// Measures how the write rate of a sharded cluster grows with its nodes, on disks and links of a limited bandwidth.
    Scaling(scaling::ScalingArgs),
    /// Runs one seed or saved plan and prints the hash of its events.
    Replay(replay::ReplayArgs),
    /// Runs one seed or saved plan and writes an HTML report with a timeline to target/sim/SEED/report.html.
    Report(report::ReportArgs),
    /// Minimises a failing plan and saves it as target/sim/SEED/min.json.
    Shrink(shrink::ShrinkArgs),
    /// Prints a plan as text: limits, workload and faults.
    Show(plans::ShowArgs),
    /// Prints the differences between two plans.
    Diff(plans::DiffArgs),
    /// Mutation testing: plants known bugs one at a time and counts the seeds until each is found.
    Mutants(MutantArgs),
    /// Checks that each plan in sim/mutants/witness fails with its planted bug. Exit code 1 if one does not.
    Witnesses(WitnessArgs),
    #[command(hide = true)]
    Hunt(HuntArgs),
}

/// Runs the subcommand that the command line names.
pub fn main() -> ExitCode {
    let result = match Cli::parse().command {
        SimCommand::Run(args) => run::execute(args),
        SimCommand::Campaign(args) => campaign::execute(&args),
        SimCommand::Gather(args) => gather::execute(&args),
        SimCommand::Coverage(args) => Ok(coverage::execute(args)),
        SimCommand::Uncalled(args) => uncalled::execute(args),
        SimCommand::Figures(args) => Ok(figures::execute(args)),
        SimCommand::Scaling(args) => scaling::execute(args),
        SimCommand::Replay(args) => replay::execute(&args),
        SimCommand::Report(args) => report::execute(&args),
        SimCommand::Shrink(args) => shrink::execute(&args),
        SimCommand::Show(args) => plans::show(&args),
        SimCommand::Diff(args) => plans::diff(&args),
        SimCommand::Mutants(args) => Ok(args.run()),
        SimCommand::Witnesses(args) => args.run(),
        SimCommand::Hunt(args) => args.run(),
    };
    result.unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::from(2)
    })
}

/// The format of results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    /// Text for people.
    Text,
    /// Lines of JSON.
    Json,
}

/// The exit code for failures of these oracles; 0 if there are none.
fn exit_code<'a>(oracles: impl IntoIterator<Item = &'a str>) -> ExitCode {
    let code = |oracle| match oracle {
        "PAN" => 4,
        "LIVE" => 3,
        "DET" => 5,
        "TIME" => 6,
        _ => 1,
    };
    let codes: Vec<u8> = oracles.into_iter().map(code).collect();
    let most_severe = [1, 4, 3, 5, 6]
        .into_iter()
        .find(|code| codes.contains(code));
    ExitCode::from(most_severe.unwrap_or(0))
}

/// The repository from which this program was built.
pub(crate) fn repository() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    root.canonicalize().unwrap_or(root)
}

/// The number of parallel runs: the given one, or for none or 0 the number of CPUs.
fn jobs_or_cpus(jobs: Option<usize>) -> usize {
    jobs.filter(|jobs| *jobs > 0)
        .unwrap_or_else(|| thread::available_parallelism().map_or(1, usize::from))
}

/// Returns a progress bar on a terminal, and a hidden one in a pipe. A total of 0 means unknown.
fn progress_bar(total: u64, unit: &str) -> ProgressBar {
    if !std::io::stderr().is_terminal() {
        return ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::hidden());
    }
    let template = match total {
        0 => format!("{{spinner}} {{pos}} {unit}, {{msg}}"),
        _ => format!("{{bar:40}} {{pos}}/{{len}} {unit}, {{msg}}"),
    };
    let style = ProgressStyle::with_template(&template);
    ProgressBar::new(total).with_style(style.expect("the template is valid"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_definition_is_consistent() {
        use clap::CommandFactory;
        Cli::command().debug_assert();
    }

    #[test]
    fn the_most_severe_failure_determines_the_exit_code() {
        let is = |oracles: &[&str], expected: u8| {
            assert_eq!(exit_code(oracles.iter().copied()), ExitCode::from(expected));
        };
        is(&[], 0);
        is(&["TIME", "DET"], 5);
        is(&["LIVE", "PAN", "DET"], 4);
        is(&["LIVE", "LIN"], 1);
    }
}
