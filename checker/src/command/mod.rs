//! The command line of the checker: `sisyphus-check`, and `sicli check` with the same arguments.
//!
//! A run reads one history, judges it, and returns its answer as text and as JSON. Exit codes:
//!
//! | code | meaning |
//! |---|---|
//! | 0 | linearizable |
//! | 1 | not linearizable |
//! | 2 | the arguments or the history cannot be understood, or no operation succeeded |
//! | 3 | undecided within the time and memory or because of unrecorded writes, or no anomaly found by a method that can only refute |

mod arguments;
mod bounded;
mod files;
mod json;
mod other_systems;
mod page;
mod reading;
mod registers;

use std::{
    num::NonZero,
    thread::available_parallelism,
    time::{Duration, Instant},
};

use serde_json::Value;

pub use arguments::{CheckArgs, duration};
pub use bounded::run_bounded;

use self::{other_systems::SystemHistory, registers::JudgedRegisters};
use crate::{
    check::CheckLimits,
    history::{Call, Completion, History, Operation, Outcome},
    input::{FailedCas, HistoryFile, NilRead, ReadOptions},
    models::{StandardModel, SystemKind, guess},
};

/// The answer of the checker.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The exit code.
    pub code: u8,
    /// The answer for people.
    pub text: String,
    /// The answer for programs.
    pub json: Value,
}

impl Answer {
    /// Returns a line that names the model, the reason for it, and the numbers of events that were read and ignored.
    pub fn reading(&self) -> &str {
        self.json["reading"]["summary"].as_str().unwrap_or_default()
    }

    /// Adds a fact that may change the reader's conclusion.
    fn note(&mut self, note: &str) {
        self.text += &format!("\n{note}");
        match self.json["notes"].as_array_mut() {
            Some(notes) => notes.push(note.into()),
            None => self.json["notes"] = vec![note].into(),
        }
    }
}

/// The exit code of a linearizable history.
const LINEARIZABLE: u8 = 0;
/// The exit code of a violation.
const VIOLATED: u8 = 1;
/// The exit code of a history for which a limit was reached.
const UNDECIDED: u8 = 3;

/// The note on a file that ends within an event.
const TRUNCATED: &str = "The last event is incomplete and was left out.";

/// The error for a file that has only answers.
const NO_INVOCATIONS: &str = "has answers, but no invocations, so it does not show which operations overlapped; write an event of the \
                              type `invoke` before each request";

/// The most time and placements for a hint, and for the linearization points of the page.
const EXTRA_TIME: Duration = Duration::from_secs(2);
const EXTRA_STEPS: u64 = 200_000;

/// The resources of a run.
#[derive(Clone, Copy)]
struct CheckResources {
    limits: CheckLimits,
    threads: usize,
}

impl CheckResources {
    /// Returns the limits for something that the verdict does not need.
    fn for_extra(self) -> CheckLimits {
        let until = Instant::now() + EXTRA_TIME;
        CheckLimits {
            steps: self.limits.steps.min(EXTRA_STEPS),
            until: Some(self.limits.until.map_or(until, |end| end.min(until))),
            ..self.limits
        }
    }
}

/// A history with its verdict.
trait Judged {
    /// Returns the verdict with its explanation.
    fn answer(&self) -> Answer;
    /// Returns the page for that answer.
    fn page(&self, answer: &Answer) -> String;
    /// Returns facts that may change the reader's conclusion, and take time to find.
    fn hints(&self) -> Vec<String>;
}

/// Checks the history that `args` name. Errors: the history cannot be read.
pub fn run(args: &CheckArgs) -> Result<Answer, String> {
    run_with_steps(args, u64::MAX)
}

/// Does the same as [`run`], with at most `steps` placements for each key.
pub fn run_with_steps(args: &CheckArgs, steps: u64) -> Result<Answer, String> {
    let run = CheckRun {
        args,
        steps,
        used_bytes: || 0,
        publish: &|_| {},
    };
    run.execute()
}

/// One check of a file.
struct CheckRun<'a> {
    args: &'a CheckArgs,
    steps: u64,
    /// Returns the memory that is not available for the search.
    used_bytes: fn() -> usize,
    /// Receives the answer before its hints are added.
    publish: &'a dyn Fn(&Answer),
}

impl CheckRun<'_> {
    fn execute(&self) -> Result<Answer, String> {
        let (args, began) = (self.args, Instant::now());
        refuse_page_over_history(args)?;
        let options = ReadOptions {
            initial: args.initial.clone(),
            clock_error_us: args.clock_error.as_ref().map(as_us),
            failed_cas: args.failed_cas.into(),
            nil_read: args.nil_read.map(Into::into),
            memory_bytes: args.memory,
            threads: available_parallelism().map_or(1, NonZero::get),
        };
        let mut read = Duration::ZERO;
        let resources = || {
            read = began.elapsed();
            let limits = CheckLimits {
                steps: self.steps,
                until: began.checked_add(args.timeout),
                // A table that grows needs its old and its new size at once.
                memory_bytes: args.memory.saturating_sub((self.used_bytes)()) / 3 * 2,
            };
            let threads = options.threads;
            CheckResources { limits, threads }
        };
        let judged = judge(args, &options, resources);
        let (judged, account) =
            judged.map_err(|problem| format!("{}: {problem}", args.file.display()))?;
        let mut answer = judged.answer();
        answer.json["reading"] = account;
        answer.json["reading_ms"] = (read.as_millis() as u64).into();
        answer.json["checking_ms"] = ((began.elapsed() - read).as_millis() as u64).into();
        (self.publish)(&answer);
        if let Some(path) = &args.html {
            files::write(path, &judged.page(&answer))
                .map_err(|error| format!("{}: {error}", path.display()))?;
        }
        judged.hints().iter().for_each(|hint| answer.note(hint));
        Ok(answer)
    }
}

/// Reads and judges a history. Also returns the account of the reading. `resources` is called when the file is read.
fn judge(
    args: &CheckArgs,
    options: &ReadOptions,
    resources: impl FnOnce() -> CheckResources,
) -> Result<(Box<dyn Judged>, Value), String> {
    const REGISTERS: SystemKind = SystemKind::Standard(StandardModel::Registers);
    let input = files::open(&args.file).map_err(|error| error.to_string())?;
    let file = HistoryFile::open(input, options).map_err(|error| error.to_string())?;
    if file.lacks_invocations() {
        return Err(NO_INVOCATIONS.to_owned());
    }
    let functions = file.functions();
    let mut chosen = args
        .model
        .map(|model| (model.system(), "chosen with --model".to_owned()));
    if chosen.is_none() && functions.contains("etcd") {
        let reason =
            "these are records of etcd's robustness tests; the verdict needs those of all clients";
        chosen = Some((SystemKind::Etcd, reason.to_owned()));
    }
    if chosen.is_none() && StandardModel::of_functions(&functions) == StandardModel::Registers {
        chosen = Some((
            REGISTERS,
            "the history calls no function of another model".to_owned(),
        ));
    }
    if let Some((REGISTERS, reason)) = chosen {
        let (history, facts) = file
            .registers_with_facts(options)
            .map_err(|error| error.to_string())?;
        let unjudged = reading::unjudged(&facts);
        let completions = history.operations.iter().map(|it| it.completed());
        if unjudged.is_none() {
            require_success(completions)?;
        }
        if args.model.is_none() && facts.is_jepsen && facts.initial.is_none() {
            refuse_bare_collections(&history)?;
        }
        let account = reading::account(REGISTERS, &reason, &facts, history.failed);
        return Ok((
            Box::new(JudgedRegisters::of(history, unjudged, resources())),
            account,
        ));
    }
    let (actions, facts) = file
        .actions_with_facts(options)
        .map_err(|error| error.to_string())?;
    if !facts.unrecorded.is_empty() {
        return Err("has marks of unrecorded writes, which only registers can have".to_owned());
    }
    require_success(actions.rows().iter().map(|row| row.completed))?;
    let (system, reason) = chosen.map_or_else(|| guess(&functions, &actions), Ok)?;
    refuse_foreign_options(system, options)?;
    let failed = actions.rows().len() - actions.effective();
    let account = reading::account(system, &reason, &facts, failed);
    let history = SystemHistory {
        system,
        skips_nil: options.skips_nil(facts.is_jepsen),
        actions,
        facts,
    };
    Ok((Box::new(history.judge(resources())?), account))
}

/// Errors: the page would replace the history.
fn refuse_page_over_history(args: &CheckArgs) -> Result<(), String> {
    match &args.html {
        Some(page) if files::are_same(page, &args.file) => Err(format!(
            "--html {} is the history itself; name another file for the page",
            page.display()
        )),
        _ => Ok(()),
    }
}

/// Errors: no operation has a completion. Any system could have produced such a history.
fn require_success(mut completions: impl Iterator<Item = Option<u32>>) -> Result<(), String> {
    let problem = "no operation succeeded, so the history proves nothing; check that the clients reached the system";
    completions
        .find_map(|completed| completed.map(drop))
        .ok_or_else(|| problem.to_owned())
}

/// Errors: the history only reads lists or maps, as that of a set or a bank may.
fn refuse_bare_collections(history: &History) -> Result<(), String> {
    let is_collection = |operation: Operation| match operation.end {
        Completion::Ok {
            outcome: Outcome::Get {
                seen: Some(seen), ..
            },
            ..
        } => matches!(seen.value.last(), Some(b']' | b'}')),
        _ => false,
    };
    let only_reads = history
        .operations()
        .all(|operation| matches!(operation.call, Call::Get { .. }));
    match only_reads && history.operations().any(is_collection) {
        true => Err(
            "only reads lists or maps, which does not reveal the system; choose one with --model"
                .to_owned(),
        ),
        false => Ok(()),
    }
}

/// Errors: an option has no meaning for a system that is no register.
fn refuse_foreign_options(system: SystemKind, options: &ReadOptions) -> Result<(), String> {
    let (option, missing) = match options.nil_read {
        _ if options.failed_cas == FailedCas::Compared => ("--failed-cas", "cas"),
        Some(NilRead::Nothing) if !system.has_reads() => ("--nil-read", "read"),
        _ => return Ok(()),
    };
    Err(format!(
        "the model {} has no `{missing}`; omit {option}",
        system.name()
    ))
}

fn as_us(duration: &Duration) -> u64 {
    duration.as_micros() as u64
}
