//! Errors of backups.

use super::{StoreError, explain};
use crate::{env::DiskError, machine::MachineError, node::StartError, types::Revision};

/// The name of the store in errors whose text needs no explanation.
pub(super) const PLAIN: &str = "backup";

/// The reason why a backup cannot be saved, read or restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The place of the backups is invalid.
    #[error("{place:?} is not a backup destination: {reason}; use a directory or s3://BUCKET/PATH")]
    Place {
        /// The place.
        place: String,
        /// The reason.
        reason: String,
    },
    /// The object store or the file system returned an error.
    #[error("{file}: {}", explain(.error))]
    Store {
        /// The file or folder.
        file: String,
        /// The error.
        error: StoreError,
    },
    /// A file is damaged.
    #[error("{file} is damaged: {what}; use another backup")]
    Damaged {
        /// The file.
        file: String,
        /// The violated rule.
        what: String,
    },
    /// A backup has no manifest.
    #[error(
        "{0} does not exist: the name is wrong, or the backup was interrupted or deleted; `sicli backup list` shows the others"
    )]
    Incomplete(String),
    /// There is no complete backup.
    #[error("{0} contains no complete backup")]
    Nothing(String),
    /// No node has sent its state.
    #[error("the cluster has not sent its state: {0}")]
    Unavailable(String),
    /// The snapshot that a node has sent is invalid.
    #[error("the snapshot from the cluster cannot be used: {0}")]
    Snapshot(#[source] MachineError),
    /// The keys in the snapshot are not those that the cluster has.
    #[error(
        "the keys in the snapshot have the checksum {found:08x}, and the cluster computes {expected:08x} for revision \
         {revision}: a node is damaged; compare `etcdctl endpoint hashkv --cluster`"
    )]
    Differs {
        /// The revision.
        revision: Revision,
        /// The checksum of the keys in the snapshot.
        found: u32,
        /// The checksum that the cluster computes.
        expected: u32,
    },
    /// The restored keys are not those of the backup.
    #[error(
        "the restored keys have the checksum {found:08x}, and the backup has {expected:08x}: memory or disk of this machine \
         are suspect"
    )]
    NotRestored {
        /// The checksum of the restored keys.
        found: u32,
        /// The checksum in the manifest.
        expected: u32,
    },
    /// The backup has later data than the moment to be restored.
    #[error("{0} is later than that timestamp or revision: name an earlier backup, or none")]
    Later(String),
    /// The backup has no archived log.
    #[error("{0} is a single file without a log: only its own revision can be restored")]
    NoLog(String),
    /// The archived log ends before the revision to be restored.
    #[error("revision {revision} is not archived: the log of the backup ends at revision {last}")]
    NotArchived {
        /// The wanted revision.
        revision: Revision,
        /// The last one.
        last: Revision,
    },
    /// A file of the operator cannot be read.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The data directory cannot be written.
    #[error(transparent)]
    Node(#[from] StartError),
    /// The process is ending.
    #[error("the process is ending")]
    Stopped,
    /// Nothing proves that the archived log has all writes up to the time to be restored.
    #[error(
        "{backup} does not reach {until}, so writes may be missing: use {}`--until latest` for everything that was archived",
        .last.as_ref().map_or_else(String::new, |last| format!("`--until {last}`, the last time that can be restored, or "))
    )]
    NotCovered {
        /// The backup.
        backup: String,
        /// The wanted time, in UTC.
        until: String,
        /// The last time that can be restored; `None` if the backup is that of a survivor.
        last: Option<String>,
    },
}

impl From<MachineError> for BackupError {
    fn from(error: MachineError) -> BackupError {
        match error {
            MachineError::Storage(cause) if error.is_interrupted() => {
                BackupError::Unavailable(cause.to_string())
            }
            invalid => BackupError::Snapshot(invalid),
        }
    }
}

impl BackupError {
    /// Creates the error about something that has failed.
    pub(super) fn plain(file: String, what: String) -> BackupError {
        let (store, source) = (PLAIN, what.into());
        let error = StoreError::Generic { store, source };
        BackupError::Store { file, error }
    }

    /// Returns true if a file does not exist.
    pub(super) fn is_absent(&self) -> bool {
        use StoreError::NotFound;
        matches!(
            self,
            BackupError::Store {
                error: NotFound { .. },
                ..
            }
        )
    }
}
