//! The errors of requests, by remedy.

use thiserror::Error;

use crate::{cluster::AdminError, machine::Refusal};

/// An error that prevents a request from being executed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RequestError {
    /// The request is invalid. It must be corrected.
    #[error("{0}")]
    Invalid(String),
    /// The command was committed and rejected by the state machine.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// An administrative command was rejected. Another node would reject it as well.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// The request had no effect. It can be retried on any node.
    #[error("{0}")]
    Unavailable(String),
    /// The disks of the cluster are nearly full, and the request would store a value. It had no effect. Requests
    /// that delete keys or compact old revisions free space.
    #[error("mvcc: database space exceeded")]
    NoSpace,
    /// The reply would be too large. Ask for less at a time.
    #[error("{0}")]
    TooLarge(String),
    /// The request may have an effect, now or later. The client must read before it writes again.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// This node has failed, and does not recover without an operator.
    #[error("this node has failed: {0}")]
    Failed(String),
}

/// Returns the error of a request that a stopping node has not begun.
pub(super) fn stopping() -> RequestError {
    RequestError::Unavailable("this node is stopping".into())
}

/// Returns the error of a request that it has begun.
pub(super) fn interrupted() -> RequestError {
    RequestError::Unknown("this node is stopping".into())
}
