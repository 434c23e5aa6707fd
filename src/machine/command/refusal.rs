//! The reasons why a committed request changed nothing.

use bytes::Bytes;

use super::Reply;
use crate::{
    machine::{
        AuthError,
        bounds::{copied_bytes_max, kept_bytes_max},
        decision_bytes_max,
    },
    types::{RequestId, Revision},
};

/// The result of a committed command. Part of the replicated state: all replicas compute the same.
pub type Outcome = Result<Reply, Refusal>;

/// The reason why a committed command changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A later request of the same session was applied before this one, which may or may not have
    /// been applied in its time: its outcome is no longer kept.
    #[error("request {} of client {:x} is older than the last one applied in its session", .0.sequence, .0.client)]
    StaleRequest(RequestId),
    /// The session is unknown (expired or never begun), so a repetition could not be told from a first time.
    #[error(
        "the session of request {} of client {:x} has expired; its outcome is unknown: read before writing again", .0.sequence, .0.client
    )]
    SessionExpired(RequestId),
    /// The request repeats one that was applied, with an answer that was too large to be kept, or that its caller may not
    /// see.
    #[error("request {} of client {:x} was applied at revision {revision}; its answer is not available", .request.sequence, .request.client)]
    ReplyNotKept {
        /// The request.
        request: RequestId,
        /// The shard's revision after the request was applied.
        revision: Revision,
    },
    /// A read or a compaction names a revision that is compacted or does not exist yet.
    #[error("revision {asked} is not readable: the store holds {compacted} to {latest}")]
    BadRevision {
        /// The revision that was asked for.
        asked: Revision,
        /// The oldest readable revision.
        compacted: Revision,
        /// The latest revision.
        latest: Revision,
    },
    /// The same key is written twice in one transaction.
    #[error("key {0:?} is written twice in one transaction")]
    DuplicateKey(Bytes),
    /// The answer would hold more bytes than one answer may, or the decision of a transaction over several slots more than it
    /// may. The bound tells which.
    #[error("{}", too_large(*.bytes_max))]
    ReplyTooLarge {
        /// The bound.
        bytes_max: u64,
    },
    /// The transaction would change more keys than one may.
    #[error("more than {keys_max} keys would change in one transaction: change fewer at a time")]
    TooManyChanges {
        /// The bound.
        keys_max: u64,
    },
    /// The transaction would read more keys than one that writes may, because all writes wait for it.
    #[error(
        "more than {keys_max} keys would be read in one transaction that writes: read them before it"
    )]
    TooManyReads {
        /// The bound.
        keys_max: u64,
    },
    /// The lease does not exist, or has ended.
    #[error("requested lease not found")]
    LeaseNotFound(i64),
    /// A lease with this id exists already.
    #[error("lease already exists")]
    LeaseExists(i64),
    /// The key whose value or lease was to be kept does not exist.
    #[error("key not found")]
    KeyNotFound(Bytes),
    /// There are as many leases as there may be.
    #[error("more than {leases_max} leases would exist: revoke some, or attach more keys to one")]
    TooManyLeases {
        /// The bound.
        leases_max: u64,
    },
    /// The client has not authenticated, or may not do this.
    #[error(transparent)]
    Auth(#[from] AuthError),
    /// An operator has raised the alarm that there is no space, and the request would store a value.
    #[error("mvcc: database space exceeded")]
    NoSpace,
    /// The request belongs to a cluster version that not all members support yet.
    #[error(
        "the request needs cluster version {needed}, and the cluster runs at {version}: upgrade all members first"
    )]
    VersionTooLow {
        /// The version that introduces the request.
        needed: u32,
        /// The cluster version when the request was applied.
        version: u32,
    },
}

/// Returns the cause and the remedy for exceeding a bound on bytes.
fn too_large(bytes_max: u64) -> String {
    if bytes_max == copied_bytes_max() as u64 {
        format!(
            "more than {bytes_max} bytes of deleted ranges would be copied for the shards of one transaction: use fewer \
             operations, or shorter bounds"
        )
    } else if bytes_max == kept_bytes_max() as u64 {
        format!(
            "more than {bytes_max} bytes of values would be kept by one transaction: change the leases of fewer keys at a time"
        )
    } else if bytes_max == decision_bytes_max() as u64 {
        format!(
            "more than {bytes_max} bytes would be logged for one transaction: write less at a time"
        )
    } else {
        format!("the answer would be larger than {bytes_max} bytes: ask for less at a time")
    }
}
