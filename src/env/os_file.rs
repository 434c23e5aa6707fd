//! A file of the real disk.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env is the access to the environment"
)]

use std::{
    fs, io, iter, mem,
    os::unix::fs::FileExt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use rustix::{buffer::spare_capacity, io::Errno};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::Semaphore,
};

use super::{
    DiskError, DiskResult, File, PAGE_BYTES, on_drop::OnDrop, os_bad_sectors,
    os_descriptor::Descriptor, platform, threads::is_serving,
};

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

/// An open file, with its path for errors.
#[derive(Debug)]
pub(super) struct OsFile {
    file: Arc<TimedFile>,
    path: String,
}

/// A file with the duration of its last sync.
#[derive(Debug)]
struct TimedFile {
    file: Arc<Descriptor>,
    /// The duration of the last sync in microseconds. At first it is unknown, which counts as the longest.
    sync_us: AtomicU64,
}

impl OsFile {
    /// Returns the file that `open` opens on a blocking thread.
    pub async fn open(
        op: &'static str,
        path: &str,
        open: impl FnOnce() -> io::Result<fs::File> + Send + 'static,
    ) -> DiskResult<Arc<dyn File>> {
        let file = blocking(op, path, move || Descriptor::new(open()?)).await?;
        Ok(Arc::new(OsFile {
            file: Arc::new(TimedFile {
                file: Arc::new(file),
                sync_us: AtomicU64::new(u64::MAX),
            }),
            path: path.to_owned(),
        }))
    }

    fn named<T>(&self, op: &'static str, result: io::Result<T>) -> DiskResult<T> {
        result.map_err(|error| DiskError::new(op, &self.path, &error))
    }

    /// Returns true if a call that can wait for the device may run on the calling thread.
    fn may_block(&self) -> bool {
        !is_serving() || self.file.file.is_in_memory
    }

    /// Writes on the calling thread, unless that serves requests: a write can wait for the device, or for a frozen file system.
    async fn write_with<T: Send + 'static>(
        &self,
        op: &'static str,
        bytes: &[u8],
        write: impl FnOnce(&TimedFile, &[u8]) -> io::Result<T> + Send + 'static,
    ) -> DiskResult<T> {
        if !is_serving() {
            self.file.file.await_cancelled();
            return self.named(op, write(&self.file, bytes));
        }
        self.lend(op, &mut bytes.to_vec(), |file, bytes| write(file, &bytes))
            .await
    }

    /// Lends bytes to a write on a blocking thread. A cancelled call never waits for it, and writes nothing after the
    /// next write or opening of its file.
    async fn lend<T: Send + 'static>(
        &self,
        op: &'static str,
        bytes: &mut Vec<u8>,
        write: impl FnOnce(&TimedFile, MutexGuard<'_, Vec<u8>>) -> io::Result<T> + Send + 'static,
    ) -> DiskResult<T> {
        let file = self.file.clone();
        let lent = Arc::new(Mutex::new(mem::take(bytes)));
        let source = lent.clone();
        let _take_back = OnDrop(|| *bytes = self.file.file.take_back(&lent));
        let write = move || {
            file.file.await_cancelled();
            write(&file, source.lock())
        };
        blocking(op, &self.path, write).await
    }
}

impl TimedFile {
    /// Appends. The file system is asked for the length each time: a stored one would be wrong for a file
    /// that is open twice, and after a write that failed half-way.
    fn write_at_end(&self, bytes: &[u8]) -> io::Result<u64> {
        let offset = self.length()?;
        self.file.direct.forget_page();
        self.file.write_all_at(bytes, offset)?;
        Ok(offset)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    /// Reads up to the end of the file, into memory that is not cleared first.
    fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        let mut length = length;
        if length > READ_UNCHECKED_BYTES_MAX {
            let rest = self.length()?.saturating_sub(offset);
            length = length.min(rest as usize);
        }
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let at = offset + bytes.len() as u64;
            match rustix::io::pread(&**self.file, spare_capacity(&mut bytes), at) {
                Ok(0) => break,
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        bytes.truncate(length);
        Ok(bytes.into())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.direct.forget_page();
        aligned_pieces(offset, bytes).try_for_each(|(at, piece)| self.file.write_all_at(piece, at))
    }

    /// Writes bytes that are about to be synced, past the page cache if possible.
    fn write_direct(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let written = self.file.direct.write(&self.file, offset, bytes);
        written.unwrap_or_else(|| self.write(offset, bytes))
    }

    /// Syncs the data and length. The time counts from `begin`, because a direct write waits for the device itself.
    fn sync(&self, begin: Instant) -> io::Result<()> {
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
                None if self.may_block() => {
                    if let Ok(read) = self.file.read(offset, length) {
                        return Ok(read);
                    }
                }
                Some(_) | None => {}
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
        self.file.file.prefetch(offset, length);
    }

    async fn append(&self, bytes: &[u8]) -> DiskResult<u64> {
        self.write_with("append", bytes, TimedFile::write_at_end)
            .await
    }

    async fn write_at(&self, offset: u64, bytes: &[u8]) -> DiskResult<()> {
        self.write_with("write", bytes, move |file, bytes| file.write(offset, bytes))
            .await
    }

    async fn write_synced(&self, offset: u64, bytes: &mut Vec<u8>) -> DiskResult<()> {
        let synced = self.lend("write", bytes, move |file, bytes| {
            let begin = Instant::now();
            file.write_direct(offset, &bytes)?;
            drop(bytes);
            Ok(file.sync(begin))
        });
        self.named("sync", synced.await?)
    }

    fn write_now(&self, offset: u64, bytes: &[u8]) -> Option<DiskResult<()>> {
        let write = || self.named("write", self.file.write(offset, bytes));
        self.may_block().then(write)
    }

    fn write_synced_now(&self, offset: u64, bytes: &[u8]) -> Option<DiskResult<()>> {
        if !self.file.is_fast() || !has_other_threads() {
            return None;
        }
        let begin = Instant::now();
        let written = self.named("write", self.file.write_direct(offset, bytes));
        Some(written.and_then(|()| self.named("sync", self.file.sync(begin))))
    }

    async fn truncate(&self, length: u64) -> DiskResult<()> {
        let file = self.file.clone();
        let truncate = move || {
            file.file.await_cancelled();
            file.file.direct.forget_page();
            file.file.set_len(length)
        };
        blocking("truncate", &self.path, truncate).await
    }

    async fn sync(&self) -> DiskResult<()> {
        let file = self.file.clone();
        blocking("sync", &self.path, move || file.sync(Instant::now())).await
    }

    async fn length(&self) -> DiskResult<u64> {
        if self.may_block() {
            return self.named("length", self.file.length());
        }
        let file = self.file.clone();
        blocking("length", &self.path, move || file.length()).await
    }
}

/// Splits a write into pieces of at most [`WRITE_BYTES_MAX`]. A piece that ended within a page would have that
/// page read from the device first, unless it is cached.
fn aligned_pieces(mut offset: u64, mut bytes: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    iter::from_fn(move || {
        let room = WRITE_BYTES_MAX - (offset % PAGE_BYTES) as usize;
        let piece = bytes.split_off(..room.min(bytes.len()))?;
        let at = offset;
        offset = offset.saturating_add(piece.len() as u64);
        (!piece.is_empty()).then_some((at, piece))
    })
}

/// Returns whether other tasks of the runtime continue while this thread blocks for a moment.
fn has_other_threads() -> bool {
    Handle::try_current().is_ok_and(|runtime| {
        let is_shared = runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
        is_shared && runtime.metrics().num_workers() > 1
    })
}

/// Runs an operation that may wait for the device on a blocking thread.
pub(super) async fn blocking<T: Send + 'static>(
    op: &'static str,
    path: &str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> DiskResult<T> {
    let result = tokio::task::spawn_blocking(work).await;
    // The task ends without a result only when the runtime is shutting down.
    let result = result.unwrap_or_else(|stopped| Err(io::Error::other(stopped)));
    result.map_err(|error| DiskError::new(op, path, &error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_split_only_between_pages() {
        let pieces = |offset, length| {
            let bytes = vec![0; length];
            Vec::from_iter(aligned_pieces(offset, &bytes).map(|(at, piece)| (at, piece.len())))
        };
        assert_eq!(pieces(100, 0), []);
        assert_eq!(pieces(16_384, 16_384), [(16_384, 16_384)]);
        assert_eq!(pieces(16_000, 5_000), [(16_000, 5_000)]);
        assert_eq!(
            pieces(100, 40_000),
            [(100, 16_284), (16_384, 16_384), (32_768, 7_332)]
        );
    }
}
