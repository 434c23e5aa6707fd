//! `sicli check`: checks a recorded history for linearizability.

use serde_json::Value;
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
    let mut printed = Ok(());
    let print = |text: &str| {
        if !output.is_json() && printed.is_ok() {
            printed = output.answer(text, &Value::Null);
        }
    };
    let answer =
        command::run_bounded(&check.args, check.steps, print).map_err(CommandError::usage)?;
    printed?;
    if output.is_json() {
        output.answer(&answer.text, &answer.json)?;
    } else if !answer.reading().is_empty() {
        // Scripts compare the standard output with the verdict.
        eprintln!("{}", answer.reading());
    }
    Ok(answer.code)
}
