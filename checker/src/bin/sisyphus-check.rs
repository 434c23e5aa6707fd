//! `sisyphus-check`: judges a recorded history of any system.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use clap::{Parser, ValueEnum};
use sisyphus_checker::command::{CheckArgs, run};

/// Checks whether a recorded history is linearizable
#[derive(Debug, Parser)]
#[command(
    version,
    after_help = "Exit codes: 0 linearizable, 1 not linearizable, 2 history or arguments not understood, 3 undecided"
)]
struct Arguments {
    #[command(flatten)]
    check: CheckArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = AnswerFormat::Text)]
    output: AnswerFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum AnswerFormat {
    Text,
    Json,
}

fn main() -> ExitCode {
    let args = Arguments::parse();
    let answer = match run(&args.check) {
        Ok(answer) => answer,
        Err(problem) => {
            eprintln!("sisyphus-check: {problem}");
            return ExitCode::from(2);
        }
    };
    let mut out = io::stdout().lock();
    // A closed pipe does not change the verdict.
    let _ = match args.output {
        AnswerFormat::Text => writeln!(out, "{}\n{}", answer.text, answer.reading()),
        AnswerFormat::Json => writeln!(out, "{}", answer.json),
    };
    ExitCode::from(answer.code)
}
