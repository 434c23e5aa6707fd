//! The errors of the log store.

use thiserror::Error;

use crate::{
    types::ShardId,
    wal::{LocatedRecord, WalError},
};

/// An error of the log store. The replica must stop.
#[derive(Clone, Debug, Error)]
pub enum LogStoreError {
    /// The write-ahead log returned an error.
    #[error(transparent)]
    Wal(#[from] WalError),
    /// The records are intact but contradict each other. The data must be restored from the other replicas.
    #[error("the log of {shard} is corrupt in {file} at byte {offset}: {what}")]
    Corrupt {
        /// The shard.
        shard: ShardId,
        /// The segment, relative to the root of the disk.
        file: String,
        /// The offset in the file.
        offset: u64,
        /// The contradiction.
        what: &'static str,
    },
    /// The log lost entries while the node was running. They are restored after a restart.
    #[error("the log was damaged while the node was running: restart it")]
    Damaged {
        /// The system group, which stands for all shards, since they share the files.
        shard: ShardId,
    },
    /// The log is corrupt, and the lost records cannot be restored from other replicas.
    #[error(
        "{damage}; {what}, so this node cannot know what it promised: replace it \
         (move its data directory away and start it on an empty one with --join), or restore a backup \
         if no majority is left without it"
    )]
    Lost {
        /// The first corrupt record.
        damage: WalError,
        /// The contents that may be lost.
        what: &'static str,
    },
}

impl LogStoreError {
    /// Returns true if the disk was full.
    pub(super) fn is_full(&self) -> bool {
        matches!(self, LogStoreError::Wal(error) if error.is_full())
    }

    /// Returns the error for an impossible record in `dir`.
    pub(super) fn corrupt(dir: &str, placed: &LocatedRecord, what: &'static str) -> LogStoreError {
        LogStoreError::Corrupt {
            shard: placed.record.shard,
            file: format!("{dir}/{}", placed.segment),
            offset: placed.offset,
            what,
        }
    }
}
