//! The reader of release 0.1.

use std::io;

use sisyphus_checker::{
    history::InitialState,
    input::{self, ReadError, ReadOptions},
};

use super::{History, PairError};

/// The reason why a history cannot be read. Lines count from 1; 0 stands for the whole input.
#[derive(Debug, thiserror::Error)]
pub enum FormerReadError {
    /// Reading the input failed.
    #[error("line {line}: cannot be read: {source}")]
    Input {
        /// The line's number.
        line: usize,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The line is longer than any recorder writes.
    #[error("line {line}: longer than 64 MiB")]
    TooLong {
        /// The line's number.
        line: usize,
    },
    /// The line is not a valid event.
    #[error("line {line}: field `{field}`: {problem}")]
    Field {
        /// The line's number.
        line: usize,
        /// Always `(line)`: `problem` names the field.
        field: &'static str,
        /// The problem.
        problem: String,
    },
    /// The event contradicts those before it.
    #[error("line {line}: field `op`: {problem}")]
    Pair {
        /// The line's number.
        line: usize,
        /// The contradiction.
        problem: PairError,
    },
}

/// Reads a history. An incomplete last line, which a killed recorder leaves, is left out. Errors: the input is invalid, or
/// says that keys may have existed before it, which [`History`] cannot express.
pub fn read(input: impl io::BufRead) -> Result<History, FormerReadError> {
    let invalid = |line, problem| FormerReadError::Field {
        line,
        field: "(line)",
        problem,
    };
    match input::read(input, &ReadOptions::default()) {
        Ok(history) if history.initial == InitialState::Absent => Ok(History::of(&history)),
        Ok(_) => {
            let problem =
                "keys may have existed before the recording: use sisyphus_checker::input::read";
            Err(invalid(1, problem.to_owned()))
        }
        Err(ReadError::Empty) => Ok(History::default()),
        Err(ReadError::Input(source)) => Err(FormerReadError::Input { line: 0, source }),
        Err(ReadError::TooLong { line }) => Err(FormerReadError::TooLong { line }),
        Err(ReadError::Pair { line, problem }) => Err(FormerReadError::Pair { line, problem }),
        Err(ReadError::Syntax { line, problem, .. }) => Err(invalid(line, problem)),
        Err(other) => Err(invalid(0, other.to_string())),
    }
}
