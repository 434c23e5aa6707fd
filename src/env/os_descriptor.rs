//! The descriptor of an open file, and the calls on it that nobody awaits.
//!
//! Each of them can wait for the device, so none runs on a thread that serves requests:
//!
//! | call | why it can wait | where it runs |
//! |---|---|---|
//! | closing | it frees the blocks of a removed file, and a network file system writes back | on a blocking thread |
//! | a prefetch | it reads the map of the file's blocks, and queues at the device | on one thread, behind a bounded queue |
//! | the rest of a cancelled write | it has begun, and cannot be stopped | on its blocking thread, before later uses of the file |

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env is the access to the environment"
)]

use std::{
    fs, io, mem,
    ops::Deref,
    os::unix::fs::MetadataExt,
    sync::{
        Arc, LazyLock, Weak,
        mpsc::{SyncSender, sync_channel},
    },
    thread,
};

use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::{os_direct::DirectWriter, platform, threads::is_serving};

/// Maximum number of waiting prefetches. Further ones are dropped.
const PREFETCHES_MAX: usize = 4_096;

/// The queue of prefetches. It is closed if its thread could not be started.
static PREFETCHES: LazyLock<SyncSender<Prefetch>> = LazyLock::new(start_prefetching);

/// The cancelled writes that may still be in progress, at most one for each blocking thread.
static CANCELLED: Mutex<Vec<(FileId, LentBytes)>> = Mutex::new(Vec::new());

/// The device and the inode of a file.
type FileId = (u64, u64);

/// The bytes of a write on a blocking thread. They are locked while it is in progress.
pub(super) type LentBytes = Arc<Mutex<Vec<u8>>>;

/// An open file of the operating system.
#[derive(Debug)]
pub(super) struct Descriptor {
    /// `None` only while it is dropped.
    file: Option<fs::File>,
    id: FileId,
    /// It may have a descriptor of its own.
    pub direct: DirectWriter,
    /// True if the file system has no device to wait for.
    pub is_in_memory: bool,
}

/// An announced read.
struct Prefetch {
    descriptor: Weak<Descriptor>,
    offset: u64,
    length: u64,
}

impl Descriptor {
    /// Takes over a file that was just opened, after its cancelled writes have ended. Blocks the thread.
    pub fn new(file: fs::File) -> io::Result<Descriptor> {
        platform::omit_access_times(&file);
        let metadata = file.metadata()?;
        let descriptor = Descriptor {
            id: (metadata.dev(), metadata.ino()),
            is_in_memory: platform::is_in_memory(&file),
            direct: DirectWriter::default(),
            file: Some(file),
        };
        descriptor.await_cancelled();
        Ok(descriptor)
    }

    /// Announces a read, without waiting.
    pub fn prefetch(self: &Arc<Self>, offset: u64, length: u64) {
        if !is_serving() {
            return platform::prefetch(self, offset, length);
        }
        let _ = PREFETCHES.try_send(Prefetch {
            descriptor: Arc::downgrade(self),
            offset,
            length,
        });
    }

    /// Returns the bytes of a write, without waiting. A write that has not begun then writes nothing. One that is in
    /// progress keeps its bytes, and counts as cancelled.
    pub fn take_back(&self, lent: &LentBytes) -> Vec<u8> {
        if let Some(mut bytes) = lent.try_lock() {
            return mem::take(&mut bytes);
        }
        CANCELLED.lock().push((self.id, lent.clone()));
        Vec::new()
    }

    /// Blocks the thread until the cancelled writes to this file have ended, through whichever descriptor.
    pub fn await_cancelled(&self) {
        let mut cancelled = CANCELLED.lock();
        cancelled.retain(|(_, bytes)| bytes.is_locked());
        let own = cancelled.iter().filter(|(id, _)| *id == self.id);
        let own = Vec::from_iter(own.map(|(_, bytes)| bytes.clone()));
        drop(cancelled);
        for bytes in own {
            drop(bytes.lock());
        }
    }
}

impl Deref for Descriptor {
    type Target = fs::File;

    fn deref(&self) -> &fs::File {
        self.file.as_ref().expect("the file is open")
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        if is_serving()
            && let Ok(runtime) = Handle::try_current()
        {
            let files = (self.file.take(), mem::take(&mut self.direct));
            runtime.spawn_blocking(move || drop(files));
        }
    }
}

fn start_prefetching() -> SyncSender<Prefetch> {
    let (queue, prefetches) = sync_channel::<Prefetch>(PREFETCHES_MAX);
    let work = move || {
        for prefetch in prefetches {
            if let Some(descriptor) = prefetch.descriptor.upgrade() {
                platform::prefetch(&descriptor, prefetch.offset, prefetch.length);
            }
        }
    };
    if let Err(error) = thread::Builder::new().name("prefetch".into()).spawn(work) {
        tracing::warn!("cannot start a thread: {error}");
    }
    queue
}

#[cfg(test)]
mod tests {
    use std::{os::unix::fs::FileExt, sync::mpsc::RecvTimeoutError, time::Duration};

    use super::*;

    #[test]
    fn a_cancelled_write_delays_the_next_opening_of_its_file_and_not_its_caller() {
        let dir = tempfile::tempdir().unwrap();
        let open = |name| {
            let mut options = fs::OpenOptions::new();
            let options = options.append(true).read(true).create(true);
            Descriptor::new(options.open(dir.path().join(name)).unwrap()).unwrap()
        };
        let descriptor = open("file");
        let lent = Arc::new(Mutex::new(b"late".to_vec()));
        let in_progress = lent.lock();
        assert_eq!(descriptor.take_back(&lent), b"");
        open("other");

        let (opened, length) = sync_channel(1);
        thread::scope(|scope| {
            scope.spawn(|| opened.send(open("file").metadata().unwrap().len()));
            let early = length.recv_timeout(Duration::from_millis(100));
            assert_eq!(early, Err(RecvTimeoutError::Timeout));
            descriptor.write_all_at(&in_progress, 0).unwrap();
            drop(in_progress);
            assert_eq!(length.recv(), Ok(4));
        });
    }
}
