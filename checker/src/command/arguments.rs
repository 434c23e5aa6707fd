//! The arguments of the checker.

use std::{path::PathBuf, time::Duration};

use bytes::Bytes;
use clap::{Args, ValueEnum};

use crate::{
    history::InitialState,
    input::{FailedCas, NilRead},
    models::{StandardModel, SystemKind},
};

/// The longest duration. Its microseconds fit into 64 bits, also when they are added to a time.
const DURATION_MAX: Duration = Duration::from_secs(9_000 * 365 * 86_400);

/// The smallest limit of memory. A lower one lacks its unit.
const SIZE_MIN: u64 = 1_000_000;

/// The arguments of the checker.
#[derive(Clone, Debug, Args)]
pub struct CheckArgs {
    /// History: events as JSON, EDN or CSV, Jepsen's history.txt or log, also with gzip, or the directory of a report of
    /// etcd's robustness tests; - for standard input
    pub file: PathBuf,
    /// State of all keys before the recording: absent, unknown, or a value; by default as the file states, or else absent
    #[arg(long, value_name = "STATE", value_parser = initial_state)]
    pub initial: Option<InitialState>,
    /// Order the events by time, because the file joins several logs: the greatest difference of their clocks, or 0 if
    /// they used the same one
    #[arg(long, value_name = "DURATION", value_parser = clock_error)]
    pub clock_error: Option<Duration>,
    /// Meaning of Jepsen's `:fail :cas` without an error
    #[arg(long, value_name = "MEANING", default_value = "refused")]
    pub failed_cas: FailedCasArg,
    /// Meaning of a read of nil; by default `absent`, or `nothing` in Jepsen's files if --initial is a value
    #[arg(long, value_name = "MEANING")]
    pub nil_read: Option<NilReadArg>,
    /// System that the history is about; by default recognised by its functions
    #[arg(long, value_name = "MODEL")]
    pub model: Option<ModelArg>,
    /// Write a page that shows the clients over time, and the contradiction
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Time for the whole check, with the reading of the history
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration)]
    pub timeout: Duration,
    /// Memory of the whole process
    #[arg(long, value_name = "SIZE", default_value = "4G", value_parser = size)]
    pub memory: usize,
}

impl CheckArgs {
    /// Returns the arguments for a file of our own format, with a page.
    pub fn of_file(file: PathBuf, html: PathBuf) -> CheckArgs {
        CheckArgs {
            file,
            html: Some(html),
            initial: None,
            clock_error: None,
            failed_cas: FailedCasArg::Refused,
            nil_read: None,
            model: None,
            timeout: Duration::from_secs(60),
            memory: 4 << 30,
        }
    }
}

/// A system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ModelArg {
    /// Keys with get, put, delete and compare-and-set
    Registers,
    /// Strings with get, put and append
    Text,
    /// Transactions that read, write and append
    Transactions,
    /// Sets with add, remove and read
    Set,
    /// Queues that may change the order of their elements
    Queue,
    /// Queues that keep the order
    FifoQueue,
    /// Locks
    Mutex,
    /// Accounts with transfer and read
    Bank,
    /// Counters with add and read
    Counter,
}

impl ModelArg {
    /// Returns the system that the argument selects.
    pub(super) fn system(self) -> SystemKind {
        match self {
            ModelArg::Counter => SystemKind::Counter,
            other => SystemKind::Standard(other.into()),
        }
    }
}

impl From<ModelArg> for StandardModel {
    fn from(model: ModelArg) -> StandardModel {
        match model {
            ModelArg::Registers => StandardModel::Registers,
            ModelArg::Text => StandardModel::Text,
            ModelArg::Transactions => StandardModel::Transactions,
            // Counters have the functions of sets.
            ModelArg::Set | ModelArg::Counter => StandardModel::Set,
            ModelArg::Queue => StandardModel::Queue,
            ModelArg::FifoQueue => StandardModel::FifoQueue,
            ModelArg::Mutex => StandardModel::Mutex,
            ModelArg::Bank => StandardModel::Bank,
        }
    }
}

/// A meaning of `:fail :cas`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum FailedCasArg {
    /// The request had no effect for any reason
    Refused,
    /// The key did not have the expected value
    Compared,
}

impl From<FailedCasArg> for FailedCas {
    fn from(meaning: FailedCasArg) -> FailedCas {
        match meaning {
            FailedCasArg::Compared => FailedCas::Compared,
            FailedCasArg::Refused => FailedCas::Refused,
        }
    }
}

/// A meaning of a read of nil.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum NilReadArg {
    /// The key is absent
    Absent,
    /// The client did not say what it read
    Nothing,
}

impl From<NilReadArg> for NilRead {
    fn from(meaning: NilReadArg) -> NilRead {
        match meaning {
            NilReadArg::Absent => NilRead::Absent,
            NilReadArg::Nothing => NilRead::Nothing,
        }
    }
}

fn initial_state(text: &str) -> Result<InitialState, String> {
    Ok(match text {
        "absent" => InitialState::Absent,
        "unknown" => InitialState::Unknown,
        value => InitialState::Value(Bytes::copy_from_slice(value.as_bytes())),
    })
}

fn clock_error(text: &str) -> Result<Duration, String> {
    match sisyphus_input::duration(text).map_err(|error| error.to_string())? {
        duration if duration > DURATION_MAX => Err("must be at most 9000 years".to_owned()),
        duration => Ok(duration),
    }
}

/// Parses a positive duration with its units, for example `500us`, `1.5s` or `1h30m`.
pub fn duration(text: &str) -> Result<Duration, String> {
    match clock_error(text)? {
        Duration::ZERO => Err("must be greater than zero".to_owned()),
        duration => Ok(duration),
    }
}

fn size(text: &str) -> Result<usize, String> {
    match sisyphus_input::size(text).map_err(|error| error.to_string())? {
        0..SIZE_MIN => Err("must be at least 1MB".to_owned()),
        bytes => Ok(usize::try_from(bytes).unwrap_or(usize::MAX)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_sizes_have_units() {
        assert_eq!(duration("1m0.005s"), Ok(Duration::from_millis(60_005)));
        assert_eq!(clock_error("0"), Ok(Duration::ZERO));
        assert_eq!(["2G", "2GiB"].map(size), [2 << 30; 2].map(Ok));
        for wrong in ["", "5", "s", "-1s", "0s", "999999999999999s", "5ß"] {
            assert!(duration(wrong).is_err() && size(wrong).is_err(), "{wrong}");
        }
    }
}
