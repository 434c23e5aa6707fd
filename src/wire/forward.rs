//! Requests that only the leader can execute, and the results that it returns.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    cluster::{AdminCommand, AdminError, Reason},
    machine::{AuthenticatedUser, Outcome},
    types::{LogPosition, NodeId, Term},
};

/// A request that a follower forwards to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forward {
    /// The number of the request, assigned by the sender.
    pub number: u64,
    /// The incarnation of the sending process. A process that restarted ignores replies to the previous one.
    pub origin: u64,
    /// The term in which the receiver leads, as far as the sender knows. The request is proposed in this term
    /// or not at all.
    pub term: Term,
    /// The request.
    pub request: LeaderRequest,
}

/// A request that only the leader can execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderRequest {
    /// Commits an encoded command of the state machine; not empty.
    Write(Bytes),
    /// Changes members or leadership.
    Admin(AdminCommand),
    /// Does the same if this client is an administrator. `None` stands for a client without a login.
    ClientAdmin(Option<Arc<AuthenticatedUser>>, AdminCommand),
    /// Renews a lease, or reads the leases.
    Lease(LeaseRequest),
}

/// A request about leases that needs no log entry: only the leader knows when they expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseRequest {
    /// Renews the lease with this id for its whole duration.
    KeepAlive(i64),
    /// Reads the remaining time of the lease with this id.
    TimeToLive(i64),
    /// Lists all leases.
    List,
}

/// The times of a lease, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseTime {
    /// The duration for which it was granted.
    pub granted_s: u64,
    /// The remaining time, rounded down.
    pub remaining_s: u64,
}

/// The reply to a forwarded request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardReply {
    /// The number of the request.
    pub number: u64,
    /// The incarnation of the process that sent the request.
    pub origin: u64,
    /// The result.
    pub result: LeaderResult,
}

/// The result of a request to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderResult {
    /// The entry of the request was committed and applied.
    Applied {
        /// The position of the entry.
        at: LogPosition,
        /// The reply of the state machine.
        outcome: Outcome,
    },
    /// A transfer of leadership to this node has begun.
    Transferring(NodeId),
    /// An administrative command was rejected. Another leader would reject it as well.
    Rejected(AdminError),
    /// The request did not take effect and never will, for this reason.
    NotDone(Reason),
    /// The request may take effect, now or later, or never, for this reason.
    Unknown(Reason),
    /// The request did not take effect and never will, because the disks of the cluster are nearly full.
    NoSpace,
    /// The times of the lease; `None` if it does not exist or has ended.
    Lease(Option<LeaseTime>),
    /// The ids of all leases.
    Leases(Vec<i64>),
}
