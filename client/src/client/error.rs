//! Errors, classified by the effect of the request.

use tonic::{Code, Status};

use crate::rpc::etcd::{TOO_MANY_REQUESTS, is_not_done, reason_of};

/// The error of a call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The request is invalid and had no effect. Change it.
    #[error("{endpoint} rejected the request: {reason}")]
    Refused {
        /// The endpoint that rejected it.
        endpoint: String,
        /// The reason.
        reason: String,
    },
    /// No endpoint could execute the request before the deadline. It has no effect, now or later. Retry it.
    #[error(
        "{failures}; the request had no effect: check that the servers are running and --endpoints is correct"
    )]
    Unavailable {
        /// All endpoints tried, each with its last error.
        failures: String,
    },
    /// The outcome is unknown: the write may have been applied, or may still be. Read before retrying it.
    #[error("{failures}; the outcome is unknown: read the key before writing again")]
    Unknown {
        /// All endpoints tried, each with its last error.
        failures: String,
    },
}

/// The effect of a failed attempt.
#[derive(Debug)]
pub(super) enum Fate {
    /// No effect; every endpoint will reject the request.
    Refused,
    /// No effect; another endpoint may execute the request.
    NotDone,
    /// Unknown: the request may be executed now or later.
    Unknown,
}

/// Classifies an error status.
pub(super) fn fate(status: &Status) -> Fate {
    match status.code() {
        Code::Unavailable if is_not_done(status) => Fate::NotDone,
        Code::ResourceExhausted if status.message() == TOO_MANY_REQUESTS => Fate::NotDone,
        _ if is_not_done(status) => Fate::Refused,
        // Servers that do not mark their errors (etcd) return these codes before executing a request.
        Code::InvalidArgument | Code::Unimplemented => Fate::Refused,
        _ => Fate::Unknown,
    }
}

/// Returns the message of a status, or the cause of a broken connection.
pub fn reason(status: &Status) -> String {
    match std::error::Error::source(status) {
        Some(source) => root(source),
        None if status.message().is_empty() => status.code().to_string(),
        None => match reason_of(status).filter(|it| !status.message().ends_with(it)) {
            Some(reason) => format!("{} ({reason})", status.message()),
            None => status.message().to_owned(),
        },
    }
}

/// Returns the innermost cause of an error. The outer ones of a connection are only "transport error".
pub(super) fn root(error: &(dyn std::error::Error + 'static)) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
