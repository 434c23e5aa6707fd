//! The messages of a snapshot transfer (§7). The sender offers a snapshot, the receiver replies with the end of
//! its partial snapshot, and the chunks follow, each of them acknowledged.

use bytes::Bytes;

use crate::{
    machine::ResumePoint,
    types::{LogPosition, Revision, Term},
};

/// An offer to send a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotOffer {
    /// The number of the transfer, assigned by the leader. Later transfers of the same term have higher numbers.
    pub transfer: u64,
    /// The leader's term.
    pub term: Term,
    /// The last entry in the snapshot.
    pub at: LogPosition,
}

/// A part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotChunk {
    /// The number of the transfer.
    pub transfer: u64,
    /// The leader's term.
    pub term: Term,
    /// The last entry in the snapshot.
    pub at: LogPosition,
    /// The number of the chunk within the transfer, from 0.
    pub sequence: u32,
    /// True if the transfer continues where the receiver's partial snapshot ends.
    pub resumed: bool,
    /// The transfer contains only the changes after this revision; 0 if it contains the whole state.
    pub since: Revision,
    /// True in the last chunk.
    pub last: bool,
    /// The data with a checksum of its own; not empty.
    pub bytes: Bytes,
}

/// The reply to an offer or a chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotAck {
    /// The number of the transfer.
    pub transfer: u64,
    /// The reply.
    pub word: SnapshotWord,
}

/// The replies of a receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotWord {
    /// Accepts an offer.
    Welcome {
        /// The end of the partial snapshot that the receiver has; `None` if there is none to continue.
        resume_point: Option<ResumePoint>,
        /// The receiver's state contains all changes up to this revision; 0 if it has no state.
        known: Revision,
    },
    /// Acknowledges all chunks before this one.
    Next {
        /// The next expected chunk.
        sequence: u32,
        /// True if it was lost or corrupt, and must be sent again.
        missing: bool,
    },
    /// Ends the transfer: the receiver cannot use the snapshot.
    Refused,
    /// Ends the transfer: the receiver has applied the last entry in the snapshot.
    Installed,
}
