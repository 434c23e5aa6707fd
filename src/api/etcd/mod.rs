//! Conversion between etcd's messages and the types of the state machine.
//!
//! A request is *parsed* ([`range`], [`put`], [`delete_range`], [`txn`]) into a query or a transaction, or
//! rejected as an [`InvalidRequest`]. The gateway executes it. The result is *post-processed* and
//! *encoded* ([`range_response`] and the other response functions). The server delegates sorting and
//! filtering to the reader of the keys, unless the cluster has members of release 0.2.
//!
//! ```text
//!  RangeRequest ──► Query ────────► gateway ──► Page ──┐
//!        └────────► PostProcessing ────────────────────┴──► RangeResponse
//! ```
//!
//! Invariants:
//! * A result differs from etcd's only as `docs/clients.md` lists it. A request for an unsupported feature is rejected with an error that names it.
//! * A negative number is rejected where the protocol's signed type stands for an unsigned value, unless
//!   etcd defines its meaning (a revision or limit of 0 or less is "latest" or "all"; a condition may compare with one).
//! * A reply has one result per operation, of the operation's kind. A mismatch means that a client has
//!   reused an exactly-once identity for a different request. That is the client's error
//!   ([`InvalidRequest::ReusedIdentity`]), not a panic.

mod encoded_keys;
mod overlap;
mod post_process;
mod request;
mod response;
#[cfg(test)]
mod tests;
mod watch;

pub use encoded_keys::EncodedKeys;
pub use post_process::PostProcessing;
pub use request::{
    BranchSteps, RangeRead, ResultStep, Transaction, delete_range, or_zero, put, range, txn,
    txn_weight, txn_within,
};
pub use response::{
    HeaderFields, delete_range_response, key_value, put_response, range_response, txn_response,
};
pub use sisyphus_proto::{
    fields::{corruption_alarm, is_alarm, signed, space_alarm},
    metadata::{
        BEHIND_ENTRIES, CLIENT_ID, LEADER_HEARD_MS, MIN_REVISION, SEQUENCE, SESSION_START,
        SKIP_COUNT, TOO_MANY_REQUESTS, WALL_MS, is_not_done, not_done, reason_of, with_reason,
    },
};
pub use watch::{WatchRange, event, watch};

use thiserror::Error;

/// The version of etcd whose API this server has.
pub const ETCD_VERSION: &str = "3.6.13";

/// The version that such an etcd states for its cluster and its files.
pub const ETCD_CLUSTER_VERSION: &str = "3.6.0";

/// The checksum that etcd reports for a store without keys.
pub const EMPTY_HASH: u32 = 1_084_519_789;

/// A request that is invalid or unsupported. The client must change it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidRequest {
    /// A key is missing or empty.
    #[error("key is not provided")]
    EmptyKey,
    /// A list of operations or conditions in a transaction is too long.
    #[error("too many operations in txn request")]
    TooManyOperations,
    /// A transaction changes a key twice.
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// The exactly-once identity was used for an earlier, different request.
    #[error(
        "this client id and sequence were used for a different request: increment the sequence"
    )]
    ReusedIdentity,
    /// A field has an invalid value.
    #[error("{0}")]
    InvalidField(&'static str),
    /// A feature of etcd's protocol that is not supported.
    #[error("{0} is not supported")]
    Unsupported(&'static str),
    /// A range that must be sorted or filtered has more keys than fit into one response.
    #[error("the range has too many keys to sort or filter: request a smaller one")]
    TooManyKeys,
}
