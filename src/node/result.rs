//! The results of requests that the leader executes, for the callers of a [`Node`](super::Node).

use crate::{
    cluster::AdminError,
    machine::Outcome,
    rpc::{LeaderResult, LeaseTime},
    types::{LogPosition, NodeId},
};

/// The result of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteResult {
    /// The write was committed and applied.
    Done {
        /// The position of its entry.
        at: LogPosition,
        /// The reply of the state machine.
        outcome: Outcome,
    },
    /// The write had no effect and never will, for this reason.
    NotDone(String),
    /// The write may take effect, now or later, or never, for this reason.
    Unknown(String),
    /// The write had no effect and never will, because the disks of the cluster are nearly full.
    NoSpace,
}

/// The result of an administrative command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminResult {
    /// The membership was changed by the entry at this position.
    Done(LogPosition),
    /// A transfer of leadership to this node has begun.
    Transferring(NodeId),
    /// The command was rejected. Another leader would reject it as well.
    Rejected(AdminError),
    /// The command had no effect and never will, for this reason.
    NotDone(String),
    /// The command may take effect, now or later, or never, for this reason.
    Unknown(String),
}

/// The result of a request about leases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseResult {
    /// The times of the lease; `None` if it does not exist or has ended.
    Lease(Option<LeaseTime>),
    /// The ids of all leases.
    All(Vec<i64>),
    /// The request was not answered, for this reason. It can be repeated.
    Retry(String),
}

impl From<LeaderResult> for LeaseResult {
    fn from(result: LeaderResult) -> Self {
        match result {
            LeaderResult::Lease(time) => LeaseResult::Lease(time),
            LeaderResult::Leases(ids) => LeaseResult::All(ids),
            LeaderResult::NotDone(reason) | LeaderResult::Unknown(reason) => {
                LeaseResult::Retry(reason.to_string())
            }
            // The leader has recorded that the lease has all of its time again, and can now renew it.
            LeaderResult::Applied { .. } => LeaseResult::Retry("the lease was reset".to_owned()),
            LeaderResult::Transferring(_) | LeaderResult::Rejected(_) | LeaderResult::NoSpace => {
                LeaseResult::Retry("received the reply to another kind of request".to_owned())
            }
        }
    }
}

impl From<LeaderResult> for WriteResult {
    fn from(result: LeaderResult) -> Self {
        match result {
            LeaderResult::Applied { at, outcome } => WriteResult::Done { at, outcome },
            LeaderResult::NotDone(reason) => WriteResult::NotDone(reason.to_string()),
            LeaderResult::Unknown(reason) => WriteResult::Unknown(reason.to_string()),
            LeaderResult::NoSpace => WriteResult::NoSpace,
            LeaderResult::Transferring(_)
            | LeaderResult::Rejected(_)
            | LeaderResult::Lease(_)
            | LeaderResult::Leases(_) => {
                WriteResult::Unknown("received the reply to another kind of request".to_owned())
            }
        }
    }
}

impl From<LeaderResult> for AdminResult {
    fn from(result: LeaderResult) -> Self {
        match result {
            LeaderResult::Applied { at, .. } => AdminResult::Done(at),
            LeaderResult::Transferring(to) => AdminResult::Transferring(to),
            LeaderResult::Rejected(error) => AdminResult::Rejected(error),
            LeaderResult::NotDone(reason) => AdminResult::NotDone(reason.to_string()),
            LeaderResult::Unknown(reason) => AdminResult::Unknown(reason.to_string()),
            LeaderResult::NoSpace => AdminResult::NotDone("the disks are nearly full".to_owned()),
            LeaderResult::Lease(_) | LeaderResult::Leases(_) => {
                AdminResult::Unknown("received the reply to another kind of request".to_owned())
            }
        }
    }
}
