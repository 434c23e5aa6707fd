//! Errors of the storage engine, by what the caller should do about them.

use thiserror::Error;

use crate::{codec::DecodeError, env::DiskError};

/// An error of the storage engine.
#[derive(Clone, Debug, Error)]
pub enum LsmError {
    /// The disk failed. Replace it, or free space on it, and start again.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A file does not contain what was written to it. Restore the directory from a copy.
    #[error("{file} is corrupt at byte {offset}: expected {what}")]
    Corrupt {
        /// The file, as a path on its disk.
        file: String,
        /// The offset of the corruption in the file, in bytes.
        offset: u64,
        /// The data that was expected there.
        what: &'static str,
    },
    /// A table is missing, or the manifest has lost the edits that removed it. Restore the
    /// directory from a copy.
    #[error("{table} is missing, but {manifest} lists it: one of the two was lost or damaged")]
    Missing {
        /// The table's file.
        table: String,
        /// The manifest's file.
        manifest: String,
    },
    /// A file was written by another version of this software. Use that version, or migrate the
    /// directory.
    #[error("{file} has format version {found}, this software reads version {supported}: {remedy}", remedy = remedy(*.found))]
    Version {
        /// The file.
        file: String,
        /// The format version of the file.
        found: u32,
        /// The only format version that can be read.
        supported: u32,
    },
    /// The directory contains a file that the engine did not create. It is left unchanged.
    #[error("{file} does not belong to this database: move it out of the directory")]
    Foreign {
        /// The file.
        file: String,
    },
    /// A checkpoint cannot be made in this directory: it contains a database, or lies inside the
    /// one that is copied. Choose another one.
    #[error(
        "{dir} contains a database or lies inside the one to be copied: choose another directory"
    )]
    Occupied {
        /// The directory.
        dir: String,
    },
    /// Restored versions are not in ascending order, or exceed a limit.
    #[error("version {number} of the restored data is invalid: {what}")]
    Unordered {
        /// The place of the version, counted from 0.
        number: u64,
        /// The rule that it violates.
        what: &'static str,
    },
    /// A background task panicked. This is a bug of this software; report it.
    #[error("a background task of the storage engine panicked")]
    Panicked,
    /// The database was closed during the operation.
    #[error("the database is closed")]
    Closed,
}

/// The result of an operation of the engine.
pub(crate) type Result<T> = std::result::Result<T, LsmError>;

/// Returns the remedy for a file of another format version.
fn remedy(version: u32) -> &'static str {
    match version {
        1 => {
            "release 0.1 wrote it; for a store, run `sisyphus migrate --from DIR --to NEW_DIR` on the directory \
             that contains `tables` and `log`, or call `sisyphus::migration::migrate`"
        }
        _ => "use the version that wrote it",
    }
}

impl LsmError {
    /// Returns true if a file is missing or does not contain what was written to it.
    pub fn is_damage(&self) -> bool {
        matches!(self, LsmError::Corrupt { .. } | LsmError::Missing { .. })
    }

    /// A corruption at `offset` of `file`, where `what` was expected.
    #[doc(hidden)]
    pub fn corrupt(file: &str, offset: u64, what: &'static str) -> Self {
        LsmError::Corrupt {
            file: file.to_owned(),
            offset,
            what,
        }
    }

    /// A piece at `offset` of `file` that cannot be decoded.
    pub(crate) fn decode(file: &str, offset: u64, error: DecodeError) -> Self {
        LsmError::corrupt(file, offset + error.offset as u64, error.what)
    }
}
