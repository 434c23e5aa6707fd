//! Reading of recorded histories, in any of these formats:
//!
//! * JSON, one event on each line or a list of events, with our names of the fields or Jepsen's (`fields.rs`);
//! * EDN, which Jepsen writes: a vector or one map on each line, also with the keys of `jepsen.independent`, and the
//!   files that Porcupine's tests use;
//! * Jepsen's `history.txt`, and the log of a test (`log.rs`);
//! * CSV with a header (`csv.rs`);
//! * the operation records of etcd's robustness tests (`records.rs`);
//! * each of them compressed with gzip.
//!
//! The format is recognised by the first bytes, and lines may end in any way. All models share one reader. A file with one
//! event on each line is read in blocks, which several threads parse:
//!
//! ```text
//!   source ──► layout, scanner, fields ──► roles ──────────► registers ──► history
//!   blocks     events as their fields      client and key └► actions   ──► operations of other models
//! ```
//!
//! Values are compared by their canonical form (`canonical.rs`).
//!
//! # Invariants
//!
//! * Any bytes give a history or an error that names the line, the column and the problem. Input that was not understood
//!   is never an empty history.
//! * Only an incomplete last event is left out, as a recorder leaves it when it is killed, and the history says so.
//! * Every event is part of an operation, or is counted as ignored. Fields that are not read are named.
//! * Memory is limited: an input that needs more is refused.
//!
//! # Several logs in one file
//!
//! If each client wrote its own log and the file joins them, the order of the lines is wrong. The reader then finds
//! an operation that, by its timestamps, ended before another one began, though its lines come later, and refuses the
//! file. With [`ReadOptions::clock_error_us`] it orders the events by time instead. Every operation is extended by
//! the greatest error of the clocks, so that no two operations are ordered that may have overlapped.

mod actions;
mod batch;
mod canonical;
mod csv;
mod datum;
mod fields;
mod layout;
mod log;
mod packed;
mod records;
mod registers;
mod roles;
mod scanner;
mod source;
mod survey;
mod table;
mod unrecorded;

#[cfg(test)]
mod recordings;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    io::{self, BufRead},
};

pub use actions::{Actions, RecordedAction};
pub use datum::Datum;

pub(crate) use batch::FileFacts;
pub(crate) use table::{ActionTable, ActionView, returns_value};

use self::{
    layout::Layout,
    source::{Source, TextBlock},
    survey::FirstEvents,
};
use crate::history::{History, InitialState, PairError};

/// Facts about a history that its file does not contain, and limits for reading it.
#[derive(Clone, Debug)]
pub struct ReadOptions {
    /// The state of the keys before the first event. `None` if the file states it.
    pub initial: Option<InitialState>,
    /// The greatest difference between the clocks that made the timestamps, 0 for a single clock. The events are
    /// ordered by time. `None` if the order of the lines is right.
    pub clock_error_us: Option<u64>,
    /// The meaning of Jepsen's `:fail :cas`.
    pub failed_cas: FailedCas,
    /// The meaning of a read of `nil` in Jepsen's files. `None`: the key is absent, unless it has an initial value.
    pub nil_read: Option<NilRead>,
    /// The memory for the history.
    pub memory_bytes: usize,
    /// The number of threads that parse.
    pub threads: usize,
}

/// A meaning of Jepsen's `:fail :cas`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailedCas {
    /// The request had no effect for any reason, which is all that Jepsen promises.
    #[default]
    Refused,
    /// The key did not have the expected value, unless the event has an error.
    Compared,
}

/// A meaning of a read of `nil`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NilRead {
    /// The key is absent.
    Absent,
    /// The client did not say what it read.
    Nothing,
}

impl Default for ReadOptions {
    fn default() -> ReadOptions {
        ReadOptions {
            initial: None,
            clock_error_us: None,
            failed_cas: FailedCas::default(),
            nil_read: None,
            memory_bytes: usize::MAX,
            threads: 1,
        }
    }
}

impl ReadOptions {
    /// Returns whether a read of `nil` says nothing. An initial value implies that in Jepsen's files only.
    pub(crate) fn skips_nil(&self, is_jepsen: bool) -> bool {
        match self.nil_read {
            Some(meaning) => meaning == NilRead::Nothing,
            None => is_jepsen && matches!(self.initial, Some(InitialState::Value(_))),
        }
    }
}

/// The reason why a history cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// Reading the input failed.
    #[error("cannot be read: {0}")]
    Input(#[source] io::Error),
    /// The input is in no known format.
    #[error(
        "begins with `{start}`, which is no known format; expected events as JSON or EDN (`{{…}}` on each line or a list), \
         CSV whose header has `process` and `type`, Jepsen's history.txt or log, or etcd's operations.json"
    )]
    UnknownFormat {
        /// The first bytes.
        start: String,
    },
    /// The input has an error at this position.
    #[error("line {line}, column {column}: {problem}")]
    Syntax {
        /// The line's number, from 1.
        line: usize,
        /// The number of the character in the line, from 1.
        column: usize,
        /// The problem.
        problem: String,
    },
    /// The line is longer than any recorder writes.
    #[error("line {line}: longer than 64 MiB")]
    TooLong {
        /// The line's number, from 1.
        line: usize,
    },
    /// The history does not fit into the memory.
    #[error("needs more memory than allowed; use a greater --memory, and one event per line")]
    TooLarge,
    /// The event is well-formed but contradicts the events before it.
    #[error("line {line}: {problem}")]
    Pair {
        /// The line's number, from 1.
        line: usize,
        /// The contradiction.
        problem: PairError,
    },
    /// The input contains no operation, so there is nothing to judge.
    #[error("contains no operations")]
    Empty,
    /// The timestamps contradict the order of the events.
    #[error(
        "the events are not in the order of time: {operations} operations ended before others began that an earlier \
         line completes. If the file joins the logs of several clients, use --clock-error 0 if one clock made all \
         timestamps, and otherwise the greatest difference of the clocks, for example --clock-error 5ms"
    )]
    Misplaced {
        /// The number of contradicting operations.
        operations: usize,
    },
    /// The events cannot be ordered by time.
    #[error(
        "--clock-error orders the events by time, but some have no timestamps; add them, or omit the option"
    )]
    NoTimes,
}

impl ReadError {
    fn syntax((line, column): (usize, usize), problem: String) -> ReadError {
        ReadError::Syntax {
            line,
            column,
            problem,
        }
    }

    /// An event continues on the next line, in a file whose first event did not.
    fn split_event(position: (usize, usize)) -> ReadError {
        ReadError::syntax(
            position,
            "the event is incomplete; write each on one line, or all as a list".to_owned(),
        )
    }
}

/// A file whose format was recognised.
pub struct HistoryFile<'a> {
    source: Source<'a>,
    layout: Layout,
    first: TextBlock,
    survey: FirstEvents,
}

impl<'a> HistoryFile<'a> {
    /// Reads the beginning of an input.
    pub fn open(
        input: impl BufRead + 'a,
        options: &ReadOptions,
    ) -> Result<HistoryFile<'a>, ReadError> {
        let (source, layout, first) = Source::open(input, options.memory_bytes)?;
        Ok(HistoryFile {
            survey: FirstEvents::of(&first, layout),
            source,
            layout,
            first,
        })
    }

    /// Returns the functions that the first events call.
    pub fn functions(&self) -> BTreeSet<String> {
        self.survey.functions.clone()
    }

    /// Returns true if the first events have answers, but no invocation.
    pub(crate) fn lacks_invocations(&self) -> bool {
        self.survey.lacks_invocations()
    }

    /// Reads the history of a key-value store.
    pub fn registers(self, options: &ReadOptions) -> Result<History, ReadError> {
        Ok(self.registers_with_facts(options)?.0)
    }

    /// Reads the history of another system.
    pub fn actions(self, options: &ReadOptions) -> Result<Actions, ReadError> {
        let (table, facts) = self.actions_with_facts(options)?;
        Ok(Actions {
            all: table.iter().map(RecordedAction::from).collect(),
            faults: facts.faults,
            truncated: facts.truncated,
        })
    }
}

/// Reads the history of a key-value store.
pub fn read(input: impl BufRead, options: &ReadOptions) -> Result<History, ReadError> {
    HistoryFile::open(input, options)?.registers(options)
}
