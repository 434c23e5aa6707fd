//! Verdicts on files: every form that is read, and every model against a brute-force checker.

mod anomalies;
mod brute_force;
mod etcd;
mod etcd_random;
mod forms;
mod headlines;
mod meanings;
mod pages;
mod random;
mod scale;
mod tables;
mod unrecorded;

use std::{fs, path::Path};

use clap::Parser;
use sisyphus_checker::command::{Answer, CheckArgs, run_with_steps};

#[derive(Parser)]
struct VerdictArguments {
    #[command(flatten)]
    check: CheckArgs,
}

/// Judges a file or a directory as the program does.
fn judge_path(path: &Path, flags: &str) -> Result<Answer, String> {
    judge_path_within(path, flags, u64::MAX)
}

fn judge_path_within(path: &Path, flags: &str, steps: u64) -> Result<Answer, String> {
    let words = ["check", path.to_str().unwrap()]
        .into_iter()
        .chain(flags.split_whitespace());
    run_with_steps(
        &VerdictArguments::try_parse_from(words).unwrap().check,
        steps,
    )
}

/// Judges a file with this text.
fn judge(text: &str, flags: &str) -> Result<Answer, String> {
    judge_within(text, flags, u64::MAX)
}

/// Does the same with so many steps for the search. With none, only the method of the workload can decide.
fn judge_within(text: &str, flags: &str, steps: u64) -> Result<Answer, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    judge_path_within(file.path(), flags, steps)
}

#[track_caller]
fn assert_code(code: u8, text: &str, flags: &str) {
    let answer = judge(text, flags).unwrap_or_else(|problem| panic!("{problem}\n{text}"));
    assert_eq!(answer.code, code, "{flags}\n{text}\n{}", answer.text);
}

#[track_caller]
fn assert_refused(cause: &str, text: &str, flags: &str) {
    let problem = judge(text, flags).expect_err(text);
    assert!(problem.contains(cause), "{problem}\n{text}");
}

/// Writes operations that follow each other in EDN. Each is `function argument`, then ` -> answer` unless it repeats the
/// argument. The answer `?` is an unknown outcome, `!` a failure.
fn script(operations: &str) -> String {
    let operations = operations
        .split("; ")
        .enumerate()
        .map(|(process, operation)| {
            let (function, rest) = operation.split_once(' ').unwrap();
            let (argument, answer) = rest.split_once(" -> ").unwrap_or((rest, rest));
            let event = |kind, value| {
                format!("{{:process {process} :type :{kind} :f :{function} :value {value}}}\n")
            };
            event("invoke", argument)
                + &match answer {
                    "?" => event("info", argument),
                    "!" => event("fail", argument),
                    answer => event("ok", answer),
                }
        });
    operations.collect()
}
