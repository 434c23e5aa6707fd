//! The disk interface: the few operations that a database needs, with the guarantees that real disks keep.

use std::{io, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use thiserror::Error;

/// The usual unit in which the page cache reads and writes, in bytes.
pub const PAGE_BYTES: u64 = 4 << 10;

/// A failed disk operation with its path and cause.
#[derive(Clone, Debug, Error)]
#[error("{op} of {path}: {reason}")]
pub struct DiskError {
    /// The operation in one word: `open`, `append`, `sync`, …
    pub op: &'static str,
    /// The path, relative to the root of the disk.
    pub path: String,
    /// The kind, for callers that handle some errors (`NotFound`, `StorageFull`, …).
    pub kind: io::ErrorKind,
    /// The cause as text.
    pub reason: String,
}

/// The result of a disk operation.
pub type DiskResult<T> = Result<T, DiskError>;

impl DiskError {
    /// Creates the error of `op` on `path` from an error of the operating system.
    pub fn new(op: &'static str, path: &str, error: &io::Error) -> Self {
        DiskError {
            op,
            path: path.to_owned(),
            kind: error.kind(),
            reason: error.to_string(),
        }
    }

    /// Returns true if the operation failed because there is no space, so that it may succeed later.
    pub fn is_full(&self) -> bool {
        matches!(
            self.kind,
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        )
    }

    /// Returns true if a part of a file cannot be read, although the device works.
    #[doc(hidden)]
    pub fn is_bad_sector(&self) -> bool {
        self.op == "read" && self.kind == io::ErrorKind::InvalidData
    }

    /// Creates an error that does not come from the operating system.
    pub fn because(op: &'static str, path: &str, kind: io::ErrorKind, reason: &str) -> Self {
        DiskError {
            op,
            path: path.to_owned(),
            kind,
            reason: reason.to_owned(),
        }
    }
}

/// The space of the file system that a disk is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Bytes that this process can still write.
    pub free_bytes: u64,
    /// The size of the file system in bytes.
    pub total_bytes: u64,
}

/// Rejects a path that is not a plain sequence of names below the root, so that no external name can refer to
/// a place outside the data directory.
pub(super) fn check_path(op: &'static str, path: &str) -> DiskResult<()> {
    let plain = |name: &str| !matches!(name, "" | "." | "..") && !name.contains('\0');
    if path.split('/').all(plain) {
        return Ok(());
    }
    Err(DiskError::because(
        op,
        path,
        io::ErrorKind::InvalidInput,
        "a path consists of names below the root, separated by /",
    ))
}

/// Does the same as [`check_path`] for a directory. The empty path is the root.
pub(super) fn check_dir(op: &'static str, dir: &str) -> DiskResult<()> {
    if dir.is_empty() {
        return Ok(());
    }
    check_path(op, dir)
}

/// A tree of directories and files. Paths are relative to the disk's root, with `/` between names.
///
/// The guarantees:
///
/// * Bytes written to a file are durable once a later [`File::sync`] has returned, not before.
/// * Creations, renames and removals are durable once a later [`Disk::sync_dir`] of the directory has
///   returned. Without it, a power failure may keep or undo them in any combination.
/// * After a failed sync the state of all bytes written since the last successful one is unknown. The caller
///   must not acknowledge anything on that file again.
#[async_trait]
pub trait Disk: Send + Sync + 'static {
    /// Opens an existing file for reading and writing.
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>>;
    /// Creates an empty file. Errors: `AlreadyExists` if the name is taken.
    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>>;
    /// Creates a directory and its parents. It is no error if the directory exists.
    async fn create_dir(&self, path: &str) -> DiskResult<()>;
    /// Returns the sorted names in a directory; those of directories end in `/`. The root is the empty path.
    async fn list(&self, dir: &str) -> DiskResult<Vec<String>>;
    /// Creates a hard link: a second, equal name of a file, which exists as long as it has a name. As with
    /// [`Self::create`], the new name is durable after [`Self::sync_dir`] of its directory. Between two file systems
    /// it is a durable copy. Errors: `AlreadyExists` if the name is taken.
    async fn link(&self, from: &str, to: &str) -> DiskResult<()>;
    /// Renames a file and replaces an existing file of that name.
    async fn rename(&self, from: &str, to: &str) -> DiskResult<()>;
    /// Removes a file. It stays readable for those who have it open.
    async fn remove(&self, path: &str) -> DiskResult<()>;
    /// Makes the entries of a directory durable.
    async fn sync_dir(&self, dir: &str) -> DiskResult<()>;
    /// Returns the free space; `None` if it is unknown. Other users of the file system may change it at any
    /// time.
    async fn space(&self) -> Option<DiskSpace> {
        None
    }
    /// Returns the space for a directory on another file system than the root. `None` for any other one.
    #[doc(hidden)]
    async fn separate_space(&self, _dir: &str) -> Option<DiskSpace> {
        None
    }
    /// Returns the first epoch of a new log or manifest, from 1 to 2^48. It differs from those of removed ones, whose
    /// blocks a power loss may expose at the end of a new file, with valid checksums.
    #[doc(hidden)]
    fn first_epoch(&self) -> u64 {
        super::machine_rng().between(1, 1 << 48)
    }
}

/// Returns the space for the files in a directory; `None` if it is unknown.
#[doc(hidden)]
pub async fn space_of(disk: &dyn Disk, dir: &str) -> Option<DiskSpace> {
    match disk.separate_space(dir).await {
        None => disk.space().await,
        separate => separate,
    }
}

/// An open file. Reads need no lock against appends, because readers only read what was appended before.
#[async_trait]
pub trait File: Send + Sync + 'static {
    /// Reads up to `length` bytes from `offset`; fewer only at the end of the file.
    async fn read_at(&self, offset: u64, length: usize) -> DiskResult<Bytes>;
    /// Announces a read, so that the device can work on several at once. Does not wait for it, and may do
    /// nothing.
    fn prefetch(&self, _offset: u64, _length: u64) {}
    /// Writes at the end and returns the offset of the first byte. There may be one writer at a time.
    async fn append(&self, bytes: &[u8]) -> DiskResult<u64>;
    /// Writes in place. The file grows if the bytes reach beyond its end.
    async fn write_at(&self, offset: u64, bytes: &[u8]) -> DiskResult<()>;
    /// Does the same as [`Self::write_at`] followed by [`Self::sync`]. The bytes stay as they are, but may be lent to another
    /// thread meanwhile. Nobody else may write to the file while this value has it open, because it may keep the last page.
    #[doc(hidden)]
    async fn write_synced(&self, offset: u64, bytes: &mut Vec<u8>) -> DiskResult<()> {
        self.write_at(offset, bytes).await?;
        let synced = self.sync().await;
        synced.map_err(|error| DiskError {
            op: "sync",
            ..error
        })
    }
    /// Does the same as [`Self::write_at`] on the calling thread, without a future: for writers whose latency
    /// matters. `None` if the disk does not support it: then nothing was written, and `write_at` must be
    /// awaited.
    fn write_now(&self, _offset: u64, _bytes: &[u8]) -> Option<DiskResult<()>> {
        None
    }
    /// Does the same as [`Self::write_at`] followed by [`Self::sync`] on the calling thread, without a
    /// future: for a writer that no other one joins. `None` if the disk does not support it or other tasks
    /// might be blocked for long; then nothing was written.
    fn write_synced_now(&self, _offset: u64, _bytes: &[u8]) -> Option<DiskResult<()>> {
        None
    }
    /// Truncates the file to `length` bytes, or extends it with zeros.
    async fn truncate(&self, length: u64) -> DiskResult<()>;
    /// Makes everything written so far durable, including the length.
    async fn sync(&self) -> DiskResult<()>;
    /// Returns the file's length in bytes.
    async fn length(&self) -> DiskResult<u64>;
}
