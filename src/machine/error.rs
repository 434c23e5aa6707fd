//! Errors, classified by what the caller must do.

use std::io::ErrorKind;

use crate::{
    codec::DecodeError,
    lsm::LsmError,
    machine::{Refusal, kv::txn::Stop},
    types::{LogPosition, Revision},
};

/// The machine cannot go on, or (`BadChunk`, `BadSnapshot`) a snapshot cannot be used.
#[derive(Clone, Debug, thiserror::Error)]
pub enum MachineError {
    /// The storage engine failed: the replica must stop; its disk needs a look.
    #[error("the state machine's storage failed: {0}")]
    Storage(#[from] LsmError),
    /// The cluster runs at a version that this software does not support: the node must be upgraded.
    #[error(
        "the cluster runs at version {cluster}, and this software supports {supported}: install a newer one"
    )]
    VersionTooOld {
        /// The cluster version.
        cluster: u32,
        /// The newest version that this software supports.
        supported: u32,
    },
    /// A committed entry does not decode. Every replica finds the same: software of two formats is mixed.
    #[error("the command at {at} does not decode: {error}")]
    Command {
        /// The entry.
        at: LogPosition,
        /// The decoding error.
        error: DecodeError,
    },
    /// A stored record passed its checksums and still is not one: written by other software.
    #[error("the stored {what} does not decode: {error}")]
    Record {
        /// The record: its kind, and its key and revision if it has them.
        what: String,
        /// The decoding error.
        error: DecodeError,
    },
    /// A chunk of a snapshot is not as it was sent. Nothing was changed, and it may be sent again.
    #[error("chunk {chunk} of a snapshot arrived damaged: {what}")]
    BadChunk {
        /// The number of the chunk that was expected, from 0.
        chunk: u64,
        /// The reason.
        what: String,
    },
    /// A snapshot is wrong or incomplete. Nothing was changed: fetch it again.
    #[error("chunk {chunk} of a snapshot: {what}")]
    BadSnapshot {
        /// The number of the chunk, from 0.
        chunk: u64,
        /// The reason.
        what: String,
    },
}

/// The reason why a read failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum QueryError {
    /// The query is rejected, for example because its revision is not readable.
    #[error(transparent)]
    Refused(Refusal),
    /// The store failed.
    #[error(transparent)]
    Machine(#[from] MachineError),
}

impl From<Stop> for QueryError {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Refused(refusal) => QueryError::Refused(refusal),
            Stop::Failed(error) => QueryError::Machine(error),
        }
    }
}

impl MachineError {
    /// Returns true if the input is at fault. The machine is unchanged then.
    pub fn is_about_the_input(&self) -> bool {
        matches!(self, MachineError::BadSnapshot { .. }) || self.is_damage()
    }

    /// Returns true if the disk was full. A snapshot that was being installed is discarded, and the machine is
    /// unchanged.
    pub fn is_full(&self) -> bool {
        matches!(self, MachineError::Storage(LsmError::Disk(error)) if error.is_full())
    }

    /// Returns true if the replicas of a shard on other nodes did not answer, or have compacted what was being read. Another attempt
    /// may succeed.
    #[doc(hidden)]
    pub fn is_interrupted(&self) -> bool {
        matches!(self, MachineError::Storage(LsmError::Disk(error)) if error.kind == ErrorKind::Interrupted)
    }

    /// Returns true if a file of the state machine is damaged. A snapshot from another replica repairs it.
    pub fn is_damaged_file(&self) -> bool {
        matches!(self, MachineError::Storage(error) if error.is_damage())
    }

    /// Returns true if a chunk was damaged in transit. The snapshot continues when it is sent again.
    pub fn is_damage(&self) -> bool {
        matches!(self, MachineError::BadChunk { .. })
    }

    /// The version of `key` written at `revision` is not a record.
    pub(super) fn record(key: &[u8], revision: Revision, error: DecodeError) -> Self {
        MachineError::Record {
            what: format!(
                "version {revision} of key {:?}",
                key.escape_ascii().to_string()
            ),
            error,
        }
    }
}
