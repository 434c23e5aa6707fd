//! `sisyphus-check`: judges a recorded history of any system.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use clap::{Parser, ValueEnum};
use sisyphus_checker::command::{CheckArgs, run_bounded};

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
    // A closed pipe does not change the verdict.
    let print = |format, text: &str| {
        if args.output == format {
            let _ = writeln!(io::stdout(), "{text}");
        }
    };
    let answer = match run_bounded(&args.check, u64::MAX, |text| {
        print(AnswerFormat::Text, text)
    }) {
        Ok(answer) => answer,
        Err(problem) => {
            eprintln!("sisyphus-check: {problem}");
            return ExitCode::from(2);
        }
    };
    if !answer.reading().is_empty() {
        print(AnswerFormat::Text, answer.reading());
    }
    print(AnswerFormat::Json, &answer.json.to_string());
    ExitCode::from(answer.code)
}
