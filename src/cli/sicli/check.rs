//! `sicli check`: checks a recorded history for linearizability.

use sisyphus_checker::command::{self, CheckArgs};

use super::{CommandError, CommandResult, output::Output};

/// The arguments of `check`: those of `sisyphus-check`, and one of release 0.1.
#[derive(Debug, clap::Args)]
pub(super) struct CheckCommand {
    #[command(flatten)]
    args: CheckArgs,
    /// Placements to try for each key; deprecated in favour of --timeout
    #[arg(long, hide = true, default_value_t = u64::MAX)]
    steps: u64,
}

pub(super) fn run(check: &CheckCommand, output: &Output) -> CommandResult {
    let answer = command::run_with_steps(&check.args, check.steps).map_err(CommandError::usage)?;
    output.answer(&answer.text, &answer.json)?;
    if !output.is_json() {
        // Scripts compare the standard output with the verdict.
        eprintln!("{}", answer.reading());
    }
    Ok(answer.code)
}
