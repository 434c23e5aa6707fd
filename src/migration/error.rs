//! Errors of an import.

use super::BboltError;
use crate::{env::DiskError, machine::Refusal, node::StartError};

/// The reason why a file was not imported.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ImportError {
    /// The file does not end with a checksum.
    #[error(
        "the snapshot has no checksum at its end: it is incomplete, or was not written by `etcdctl snapshot save`; \
         a copy of etcd's file member/snap/db needs --skip-hash-check"
    )]
    NoChecksum,
    /// The checksum does not fit the file.
    #[error("the snapshot is damaged (checksum mismatch): copy it again")]
    WrongChecksum,
    /// The file violates the format of bbolt.
    #[error("the snapshot cannot be read: {0}")]
    Database(#[from] BboltError),
    /// A record violates the format of etcd.
    #[error("the snapshot has an invalid record {key:?} in the bucket `{bucket}`: {what}")]
    Record {
        /// The bucket.
        bucket: &'static str,
        /// The key of the record, with escapes.
        key: String,
        /// The violated rule.
        what: String,
    },
    /// The state cannot contain something.
    #[error("the snapshot cannot be imported: {0}")]
    Refused(#[from] Refusal),
    /// The disk is too small.
    #[error(
        "the disk of the data directory has {free_bytes} free bytes, and the import may need {needed_bytes}"
    )]
    NoSpace {
        /// The free space.
        free_bytes: u64,
        /// The size of the snapshot.
        needed_bytes: u64,
    },
    /// The file cannot be read.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The data directory cannot be written.
    #[error(transparent)]
    Node(#[from] StartError),
}

impl ImportError {
    /// Creates the error of a record.
    pub(super) fn record(bucket: &'static str, key: &[u8], what: impl ToString) -> ImportError {
        ImportError::Record {
            bucket,
            key: key.escape_ascii().to_string(),
            what: what.to_string(),
        }
    }
}
