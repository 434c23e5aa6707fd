//! The calls of the whole API, as the oracles see them.

use bytes::Bytes;
use sisyphus::{cluster::Roster, config::Limits, types::NodeId};
use tonic::Status;

pub use crate::api::CallId;
use crate::api::{ApiRequest, ApiResponse, Credential};

/// The circumstances of a call at the moment when its handler begins.
#[derive(Clone, Debug)]
pub struct CallFacts {
    /// The node that executes it.
    pub node: NodeId,
    /// The id of the node's cluster.
    pub cluster: u64,
    /// The limits of the node.
    pub limits: Limits,
    /// The request; for a stream, its first message.
    pub request: ApiRequest,
    /// The proof of the caller's identity.
    pub credential: Credential,
    /// The deadline that the client has sent, in milliseconds.
    pub timeout_ms: Option<u64>,
    /// True if the client requires a leader.
    pub requires_leader: bool,
    /// True if the node knows a leader.
    pub has_leader: bool,
    /// True if the node has known no leader for longer than an election takes.
    pub is_leader_absent: bool,
    /// True if the node knows that all members can sort the ranges of a transaction, and keep replies private.
    pub has_whole_ranges: bool,
    /// True if the cluster may be split during the run.
    pub may_have_shards: bool,
}

/// A step of a call, at the server's end of the connection.
#[derive(Clone, Debug)]
pub enum CallEvent {
    /// The handler begins.
    Began(Box<CallFacts>),
    /// A message arrives on the stream of the call.
    Received(Box<ApiRequest>),
    /// The handler, or a task that it has started, asks its node to commit a command.
    Submitted(Bytes),
    /// A response or an error leaves the node.
    Answered {
        /// The response or the error.
        result: Box<Result<ApiResponse, Status>>,
        /// The members as the node knows them, for requests about members.
        roster: Option<Box<Roster>>,
    },
    /// The client has read all responses of its stream, and waits for the next.
    Waits,
    /// It has since waited for longer than any response takes, and no fault can explain that.
    Silent,
    /// The call is over: it is complete, or its client has gone.
    Ended,
    /// The process has ended during the call.
    Broken,
}

/// A lease of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LiveLease {
    /// Its id.
    pub id: i64,
    /// True if it is short and no server renews it, so that it has to expire soon after the clients have stopped.
    pub must_expire: bool,
}
