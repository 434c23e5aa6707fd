//! The command line of the checker: `sisyphus-check`, and `sicli check` with the same arguments.
//!
//! A run reads one history, judges it, and returns its answer as text and as JSON. Exit codes:
//!
//! | code | meaning |
//! |---|---|
//! | 0 | linearizable |
//! | 1 | not linearizable |
//! | 2 | the arguments or the history cannot be understood |
//! | 3 | undecided within the time and memory |

mod arguments;
mod files;
mod json;
mod other_systems;
mod registers;

use std::{
    num::NonZero,
    thread::available_parallelism,
    time::{Duration, Instant},
};

use serde_json::Value;

pub use arguments::{CheckArgs, duration};

use crate::{
    check::CheckLimits,
    input::{HistoryFile, ReadOptions},
    models::StandardModel,
};

/// The answer of the checker.
#[derive(Debug)]
pub struct Answer {
    /// The exit code.
    pub code: u8,
    /// The answer for people.
    pub text: String,
    /// The answer for programs.
    pub json: Value,
}

/// The exit code of a linearizable history.
const LINEARIZABLE: u8 = 0;
/// The exit code of a violation.
const VIOLATED: u8 = 1;
/// The exit code of a history for which a limit was reached.
const UNDECIDED: u8 = 3;

/// The titles of the pages, by their verdicts.
const EXPLAINED: &str = "An order of the operations explains all answers";
const CONTRADICTORY: &str = "Answers contradict each other";
const LIMITED: &str = "The search reached its limit";

/// The resources of a run.
#[derive(Clone, Copy)]
struct CheckResources {
    limits: CheckLimits,
    threads: usize,
}

/// Checks the history that `args` name. Errors: the history cannot be read.
pub fn run(args: &CheckArgs) -> Result<Answer, String> {
    run_with_steps(args, u64::MAX)
}

/// Does the same as [`run`], with at most `steps` placements for each key.
pub fn run_with_steps(args: &CheckArgs, steps: u64) -> Result<Answer, String> {
    let place = args.file.display();
    let threads = available_parallelism().map_or(1, NonZero::get);
    let resources = CheckResources {
        limits: CheckLimits {
            steps,
            until: Instant::now().checked_add(args.timeout),
            memory_bytes: args.memory,
        },
        threads,
    };
    let options = ReadOptions {
        initial: args.initial.clone(),
        clock_error_us: args.clock_error.as_ref().map(as_us),
        failed_cas: args.failed_cas.into(),
        nil_read: args.nil_read.map(Into::into),
        memory_bytes: args.memory,
        threads,
    };
    let input = files::open(&args.file).map_err(|error| format!("{place}: {error}"))?;
    let in_file = |problem: &dyn std::fmt::Display| format!("{place}: {problem}");
    let file = HistoryFile::open(input, &options).map_err(|error| in_file(&error))?;
    let model = args.model.map(StandardModel::from);
    let model = model.unwrap_or_else(|| StandardModel::of_functions(&file.functions()));
    let began = Instant::now();
    let read;
    let (mut answer, page) = match model {
        StandardModel::Registers => {
            let history = file.registers(&options).map_err(|error| in_file(&error))?;
            read = began.elapsed();
            registers::judge(&history, resources, args.html.is_some())
        }
        model => {
            let actions = file.actions(&options).map_err(|error| in_file(&error))?;
            read = began.elapsed();
            let initial = args.initial.clone().unwrap_or_default();
            other_systems::judge(model, &actions, &initial, resources, args.html.is_some())
                .map_err(|problem| in_file(&problem))?
        }
    };
    answer.json["reading_ms"] = (read.as_millis() as u64).into();
    answer.json["checking_ms"] = ((began.elapsed() - read).as_millis() as u64).into();
    if let (Some(path), Some(page)) = (&args.html, page) {
        files::write(path, &page).map_err(|error| format!("{}: {error}", path.display()))?;
    }
    Ok(answer)
}

fn as_us(duration: &Duration) -> u64 {
    duration.as_micros() as u64
}

/// Returns the times of operations, given as (invocation, completion). A history without timestamps gets one millisecond
/// for each event.
fn times(
    operations: impl Iterator<Item = ((u32, Option<u32>), (u64, Option<u64>))>,
) -> Vec<(u64, Option<u64>)> {
    let (indexes, times): (Vec<_>, Vec<_>) = operations.unzip();
    if times.iter().any(|(from, _)| *from > 0) {
        return times;
    }
    let ms = |at: u32| u64::from(at) * 1_000;
    let indexes = indexes.into_iter();
    indexes.map(|(from, to)| (ms(from), to.map(ms))).collect()
}
