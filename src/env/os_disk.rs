//! The real disk: a directory of the operating system's file system.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env is the access to the environment"
)]

use std::{
    fs,
    io::{self, ErrorKind},
    os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use async_trait::async_trait;
use bytes::Bytes;
use rustix::{buffer::spare_capacity, fs::FlockOperation, io::Errno};

use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::Semaphore,
};

use super::{
    Disk, DiskError, DiskResult, DiskSpace, File,
    disk::{check_dir, check_path},
    os_bad_sectors, platform,
};

/// The file in the root whose lock marks the directory as in use. Hidden from `list`.
const LOCK: &str = "LOCK";

/// The largest read that allocates its buffer without asking for the file's length first.
const READ_UNCHECKED_BYTES_MAX: usize = 1 << 20;

/// The number of reads on blocking threads at a time. Further ones wait, so that syncs find a thread.
const COLD_READS_MAX: usize = 64;

/// A large read counts once for each so many bytes. That bounds the memory of values that no request has been charged for yet.
const COLD_READ_BYTES: usize = 256 << 10;

static COLD_READS: Semaphore = Semaphore::const_new(COLD_READS_MAX);

/// The longest duration of a sync that counts as fast, in microseconds. A read that the device must answer
/// takes about as long.
const FAST_SYNC_US_MAX: u64 = 500;

/// The largest write at an offset, in bytes. Linux caches a larger one in folios of its size, and ext4 then visits
/// every block of a folio for each small write and sync within it.
const WRITE_BYTES_MAX: usize = 16 << 10;

/// The bytes after which a write at an offset lets other tasks run. Megabytes of fresh pages can take tens of milliseconds.
const TURN_BYTES: usize = 256 << 10;

/// The files below one directory, which is locked for this process as long as the value exists.
///
/// Writes, and reads that the page cache answers, run on the calling thread: a switch to another thread
/// would cost more than they do. Operations that may wait for the device (other reads, syncs, and everything
/// that changes or reads directories) run on a blocking thread. On a fast drive that switch costs as much as a
/// third of the sync itself. [`File::write_synced_now`] avoids it as long as syncs are fast and the runtime
/// has other threads for other tasks.
#[derive(Debug)]
pub struct OsDisk {
    root: PathBuf,
    /// Kept open for its lock.
    _lock: fs::File,
}

#[derive(Debug)]
struct OsFile {
    file: Arc<TimedFile>,
    path: String,
}

/// A file with the duration of its last sync.
#[derive(Debug)]
struct TimedFile {
    file: fs::File,
    /// The duration of the last sync in microseconds. At first it is unknown, which counts as the longest.
    sync_us: AtomicU64,
}

impl OsDisk {
    /// Creates the directory `root` if needed and locks it. Errors: `ResourceBusy` if another process holds
    /// the lock.
    pub fn open(root: &Path) -> DiskResult<OsDisk> {
        let shown = root.to_string_lossy();
        let named = |error: &io::Error| {
            let remedy = match error.kind() {
                ErrorKind::AlreadyExists | ErrorKind::NotADirectory => {
                    "a file is in the way; choose another directory"
                }
                ErrorKind::PermissionDenied => {
                    "run as the owner of the directory, change its owner, or choose another one"
                }
                _ => return DiskError::new("open", &shown, error),
            };
            DiskError::because("open", &shown, error.kind(), &format!("{error}: {remedy}"))
        };
        create_dir(root).map_err(|error| named(&error))?;
        warn_if_accessible(root);
        let lock = open_options()
            .create(true)
            .open(root.join(LOCK))
            .map_err(|error| named(&error))?;
        match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(OsDisk {
                root: root.to_owned(),
                _lock: lock,
            }),
            Err(Errno::WOULDBLOCK) => Err(DiskError::because(
                "open",
                &shown,
                ErrorKind::ResourceBusy,
                "another process uses this directory: stop it, or choose another directory",
            )),
            Err(error) => Err(named(&error.into())),
        }
    }

    /// Returns the file's path in the operating system.
    fn file_path(&self, op: &'static str, path: &str) -> DiskResult<PathBuf> {
        check_path(op, path)?;
        if path == LOCK {
            let reason = "the lock of the data directory";
            return Err(DiskError::because(
                op,
                path,
                ErrorKind::InvalidInput,
                reason,
            ));
        }
        Ok(self.root.join(path))
    }

    /// Returns the directory's path in the operating system.
    fn dir_path(&self, op: &'static str, dir: &str) -> DiskResult<PathBuf> {
        check_dir(op, dir)?;
        Ok(self.root.join(dir))
    }
}

/// Opens a file outside the data directory for reading, such as a snapshot that an operator names.
pub async fn open_file(path: &Path) -> DiskResult<Arc<dyn File>> {
    let (shown, place) = (path.to_string_lossy(), path.to_owned());
    let file = blocking("open", &shown, move || fs::File::open(place)).await?;
    Ok(OsFile::share(&shown, file))
}

#[async_trait]
impl Disk for OsDisk {
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        let place = self.file_path("open", path)?;
        let file = blocking("open", path, move || open_options().open(place)).await?;
        Ok(OsFile::share(path, file))
    }

    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        let place = self.file_path("create", path)?;
        let create = move || open_options().create_new(true).open(place);
        let file = blocking("create", path, create).await?;
        Ok(OsFile::share(path, file))
    }

    async fn create_dir(&self, path: &str) -> DiskResult<()> {
        let place = self.dir_path("create_dir", path)?;
        blocking("create_dir", path, move || create_dir(&place)).await
    }

    async fn list(&self, dir: &str) -> DiskResult<Vec<String>> {
        let place = self.dir_path("list", dir)?;
        let mut names = blocking("list", dir, move || read_names(&place)).await?;
        names.retain(|name| !(dir.is_empty() && name == LOCK));
        Ok(names)
    }

    async fn link(&self, from: &str, to: &str) -> DiskResult<()> {
        let (old, new) = (self.file_path("link", from)?, self.file_path("link", to)?);
        blocking("link", to, move || fs::hard_link(old, new)).await
    }

    async fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        let (old, new) = (
            self.file_path("rename", from)?,
            self.file_path("rename", to)?,
        );
        blocking("rename", from, move || fs::rename(old, new)).await
    }

    async fn remove(&self, path: &str) -> DiskResult<()> {
        let place = self.file_path("remove", path)?;
        blocking("remove", path, move || fs::remove_file(place)).await
    }

    async fn sync_dir(&self, dir: &str) -> DiskResult<()> {
        let place = self.dir_path("sync_dir", dir)?;
        blocking("sync_dir", dir, move || {
            platform::sync_dir(&fs::File::open(place)?)
        })
        .await
    }

    async fn space(&self) -> Option<DiskSpace> {
        let root = self.root.clone();
        let asked = blocking("space", "", move || Ok(rustix::fs::statvfs(&root)?)).await;
        let system = asked.ok()?;
        // Some file systems do not report their size.
        (system.f_blocks > 0).then(|| DiskSpace {
            free_bytes: system.f_bavail.saturating_mul(system.f_frsize),
            total_bytes: system.f_blocks.saturating_mul(system.f_frsize),
        })
    }
}

impl OsFile {
    fn share(path: &str, file: fs::File) -> Arc<dyn File> {
        Arc::new(OsFile {
            file: Arc::new(TimedFile {
                file,
                sync_us: AtomicU64::new(u64::MAX),
            }),
            path: path.to_owned(),
        })
    }

    fn named<T>(&self, op: &'static str, result: io::Result<T>) -> DiskResult<T> {
        result.map_err(|error| DiskError::new(op, &self.path, &error))
    }

    /// Appends. The file system is asked for the length each time: a stored one would be wrong for a file
    /// that is open twice, and after a write that failed half-way.
    fn write_at_end(&self, bytes: &[u8]) -> io::Result<u64> {
        let offset = self.length()?;
        self.file.file.write_all_at(bytes, offset)?;
        Ok(offset)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let offsets = (offset..=u64::MAX).step_by(WRITE_BYTES_MAX);
        let mut pieces = bytes.chunks(WRITE_BYTES_MAX).zip(offsets);
        pieces.try_for_each(|(piece, at)| self.file.file.write_all_at(piece, at))
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.file.file.metadata()?.len())
    }
}

impl TimedFile {
    /// Reads up to the end of the file, into memory that is not cleared first.
    fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        let mut length = length;
        if length > READ_UNCHECKED_BYTES_MAX {
            let rest = self.file.metadata()?.len().saturating_sub(offset);
            length = length.min(rest as usize);
        }
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let at = offset + bytes.len() as u64;
            match rustix::io::pread(&self.file, spare_capacity(&mut bytes), at) {
                Ok(0) => break,
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        bytes.truncate(length);
        Ok(bytes.into())
    }

    /// Syncs the data and length.
    fn sync(&self) -> io::Result<()> {
        let begin = Instant::now();
        let synced = platform::sync(&self.file);
        let took_us = begin.elapsed().as_micros() as u64;
        self.sync_us.store(took_us, Ordering::Relaxed);
        synced
    }

    fn is_fast(&self) -> bool {
        self.sync_us.load(Ordering::Relaxed) <= FAST_SYNC_US_MAX
    }
}

#[async_trait]
impl File for OsFile {
    async fn read_at(&self, offset: u64, length: usize) -> DiskResult<Bytes> {
        // A read that waits for the device, or copies much, would stop all tasks of this thread.
        if length <= READ_UNCHECKED_BYTES_MAX {
            let mut bytes = vec![0; length];
            // The offset with all bits set would stand for the position of the file.
            match platform::read_cached(&self.file.file, &mut bytes, offset.min(u64::MAX - 1)) {
                Some(read) if read == length => return Ok(bytes.into()),
                Some(_) => {}
                None => {
                    if let Ok(read) = self.file.read(offset, length) {
                        return Ok(read);
                    }
                }
            }
        }
        let share = length.div_ceil(COLD_READ_BYTES).clamp(1, COLD_READS_MAX);
        let share = COLD_READS.acquire_many(share as u32).await;
        let (file, path) = (self.file.clone(), self.path.clone());
        let read =
            move || os_bad_sectors::classify(&file.file, &path, || file.read(offset, length));
        // The share lasts until this task has the bytes, or until a read that was cancelled has ended.
        let read = move || Ok((read()?, share));
        Ok(blocking("read", &self.path, read).await?.0)
    }

    fn prefetch(&self, offset: u64, length: u64) {
        platform::prefetch(&self.file.file, offset, length);
    }

    async fn append(&self, bytes: &[u8]) -> DiskResult<u64> {
        self.named("append", self.write_at_end(bytes))
    }

    async fn write_at(&self, offset: u64, bytes: &[u8]) -> DiskResult<()> {
        let offsets = (offset..=u64::MAX).step_by(TURN_BYTES);
        for (part, at) in bytes.chunks(TURN_BYTES).zip(offsets) {
            if at > offset {
                tokio::task::yield_now().await;
            }
            self.named("write", self.write(at, part))?;
        }
        Ok(())
    }

    fn write_now(&self, offset: u64, bytes: &[u8]) -> Option<DiskResult<()>> {
        Some(self.named("write", self.write(offset, bytes)))
    }

    fn write_synced_now(&self, offset: u64, bytes: &[u8]) -> Option<DiskResult<()>> {
        if !self.file.is_fast() || !has_other_threads() {
            return None;
        }
        let written = self.named("write", self.write(offset, bytes));
        Some(written.and_then(|()| self.named("sync", self.file.sync())))
    }

    async fn truncate(&self, length: u64) -> DiskResult<()> {
        let file = self.file.clone();
        blocking("truncate", &self.path, move || file.file.set_len(length)).await
    }

    async fn sync(&self) -> DiskResult<()> {
        let file = self.file.clone();
        blocking("sync", &self.path, move || file.sync()).await
    }

    async fn length(&self) -> DiskResult<u64> {
        self.named("length", self.length())
    }
}

/// Returns whether other tasks of the runtime continue while this thread blocks for a moment.
fn has_other_threads() -> bool {
    Handle::try_current().is_ok_and(|runtime| {
        let is_shared = runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
        is_shared && runtime.metrics().num_workers() > 1
    })
}

/// Runs an operation that may wait for the device on a blocking thread.
async fn blocking<T: Send + 'static>(
    op: &'static str,
    path: &str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> DiskResult<T> {
    let result = tokio::task::spawn_blocking(work).await;
    // The task ends without a result only when the runtime is shutting down.
    let result = result.unwrap_or_else(|stopped| Err(io::Error::other(stopped)));
    result.map_err(|error| DiskError::new(op, path, &error))
}

/// Returns options for files that only their owner can access.
fn open_options() -> fs::OpenOptions {
    let mut options = fs::OpenOptions::new();
    options.read(true).write(true).mode(0o600);
    options
}

/// Creates a directory, and those above it, that only its owner can access.
pub fn create_dir(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
}

/// Warns if other users can access the directory. One of another owner, such as the root of a volume in Kubernetes, is not
/// ours to change; all that is created in it is private.
fn warn_if_accessible(root: &Path) {
    let user = rustix::process::geteuid().as_raw();
    let is_open = |found: fs::Metadata| found.uid() == user && found.mode() & 0o007 != 0;
    if fs::metadata(root).is_ok_and(is_open) {
        tracing::warn!(
            "other users can access the data directory: run chmod 700 {}",
            root.display()
        );
    }
}

/// Returns the sorted names in a directory. Errors: a name that is not UTF-8, which cannot be one of ours.
fn read_names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let mut name = entry.file_name().into_string().map_err(|name| {
            io::Error::new(
                ErrorKind::InvalidData,
                format!("a foreign file: {}", name.to_string_lossy()),
            )
        })?;
        if entry.file_type()?.is_dir() {
            name.push('/');
        }
        names.push(name);
    }
    names.sort();
    Ok(names)
}
