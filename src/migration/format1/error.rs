//! Errors of a migration, by remedy.

use std::{fmt::Display, path::PathBuf};

use crate::{codec::DecodeError, env::DiskError};

/// The reason why a directory of release 0.1 was not migrated. The source is unchanged in every case.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MigrateError {
    /// The source is neither the directory of a node nor that of an embedded store.
    #[error(
        "the source has neither the file `IDENTITY` of a node nor the directory `tables` of an embedded store: \
         name the node's `data_dir`, or the directory that contains `tables` and `log`"
    )]
    Unrecognised,
    /// The source has a later format.
    #[error(
        "the source has format version {0} and was not written by release 0.1: it needs no migration, use it as it is"
    )]
    LaterFormat(u32),
    /// Another process has locked the source.
    #[error("the source is in use, because a process has locked {0}: stop that process first")]
    InUse(String),
    /// The target would change the source.
    #[error(
        "the target {} lies inside the source, which must stay unchanged: choose a directory outside it",
        .0.display()
    )]
    TargetInSource(PathBuf),
    /// The target contains something other than an unfinished migration.
    #[error(
        "the target is not empty, it contains `{0}`: if an earlier migration has completed there, use it; \
         otherwise choose an empty or new directory"
    )]
    TargetNotEmpty(String),
    /// Release 0.1 has found that the state of the node differs from that of the others.
    #[error(
        "the source is marked as `FENCED`, because its state differs from that of the other members: migrate those, \
         and start this node on an empty data directory with --join"
    )]
    Quarantined,
    /// A file of the source does not contain what was written to it, or is missing.
    #[error(
        "{file} in the source is damaged at byte {offset} ({what}): migrate an intact copy; or, for a member of a \
         cluster, migrate the others and start this one on an empty data directory with --join"
    )]
    Damaged {
        /// The file, as a path below the source.
        file: String,
        /// The offset of the damaged piece in the file, in bytes.
        offset: u64,
        /// The violated rule.
        what: &'static str,
    },
    /// The disk of the target is too small.
    #[error(
        "the disk of the target has {free_bytes} free bytes, and the migration needs at least {needed_bytes}: \
         free space or choose another disk"
    )]
    NoSpace {
        /// The free space.
        free_bytes: u64,
        /// The least space with which the migration can succeed.
        needed_bytes: u64,
    },
    /// The source cannot be read.
    #[error("the source cannot be read: {0}; check its path and its permissions")]
    Read(DiskError),
    /// The target cannot be written.
    #[error("the target cannot be written: {0}; remove the cause and repeat the migration")]
    Write(String),
}

/// The result of a step of a migration.
pub(super) type Result<T> = std::result::Result<T, MigrateError>;

/// Returns the error of a damaged file.
pub(super) fn damaged(file: &str, offset: u64, what: &'static str) -> MigrateError {
    MigrateError::Damaged {
        file: file.to_owned(),
        offset,
        what,
    }
}

/// Returns the conversion of an error in the piece at `offset` of `file`.
pub(super) fn undecodable(file: &str, offset: u64) -> impl Fn(DecodeError) -> MigrateError {
    move |error| damaged(file, offset, error.what)
}

/// Returns the error of a file or directory of the source. A missing one is damage.
pub(super) fn unreadable(error: DiskError) -> MigrateError {
    match error.kind {
        std::io::ErrorKind::NotFound => damaged(&error.path, 0, "it is missing"),
        _ => MigrateError::Read(error),
    }
}

/// Returns the error of the target, whichever layer has met it.
pub(super) fn unwritable(error: impl Display) -> MigrateError {
    MigrateError::Write(error.to_string())
}
