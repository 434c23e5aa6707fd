//! The mutable root of a database: the current super-version, the writer of its active memtable,
//! and the limits of what readers may still ask for.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};

use super::{FrozenMemtable, SuperVersion, Version};
use crate::{
    env::{rare, task::watch},
    lsm::{
        key_version::Seq,
        memtable::{Memtable, MemtableWriter},
        shared::Share,
    },
};

/// The current super-version and everything that changes together with it.
pub(crate) struct VersionSet {
    /// The current super-version. Held to copy or to replace the pointer, and for nothing else.
    current: RwLock<Arc<SuperVersion>>,
    /// The writer of the active memtable.
    writer: Mutex<MemtableWriter>,
    /// The number of the next memtable.
    next_memtable: AtomicU64,
    /// The size of a full memtable of each database that has a `share`, together, in bytes.
    all_memtables_bytes: usize,
    share: Arc<Share>,
    /// The GC watermark: no reader asks for an older state.
    gc_watermark: AtomicU64,
    /// The most files that a version has needed.
    peak_files: AtomicU64,
    /// The owner's metadata of the newest durable flush or restore.
    metadata: watch::Sender<Bytes>,
}

impl VersionSet {
    /// The version set of a database that was opened with these tables and this metadata.
    pub(crate) fn new(
        version: Version,
        all_memtables_bytes: usize,
        share: Arc<Share>,
        metadata: Bytes,
    ) -> Self {
        let (writer, active) = Memtable::create(0, share.of(all_memtables_bytes));
        let peak_files = AtomicU64::new(version.file_count());
        let first = SuperVersion {
            active,
            frozen: Vec::new(),
            version: Arc::new(version),
            generation: 0,
        };
        VersionSet {
            current: RwLock::new(Arc::new(first)),
            writer: Mutex::new(writer),
            next_memtable: AtomicU64::new(1),
            all_memtables_bytes,
            share,
            gc_watermark: AtomicU64::new(0),
            peak_files,
            metadata: watch::Sender::new(metadata),
        }
    }

    /// The size at which a memtable is full, in bytes.
    pub(crate) fn memtable_bytes(&self) -> usize {
        self.share.of(self.all_memtables_bytes)
    }

    /// Returns the current super-version. What it refers to stays in place while the caller holds
    /// it.
    pub(crate) fn load(&self) -> Arc<SuperVersion> {
        Arc::clone(&self.current.read())
    }

    /// Replaces the current super-version by a changed copy, and returns the copy.
    pub(crate) fn update(&self, change: impl FnOnce(&mut SuperVersion)) -> Arc<SuperVersion> {
        let mut current = self.current.write();
        let mut next = SuperVersion::clone(&current);
        change(&mut next);
        (self.peak_files).fetch_max(next.version.file_count(), Ordering::Relaxed);
        let old = std::mem::replace(&mut *current, Arc::new(next));
        let new = Arc::clone(&current);
        // The last reference to a table may go with the old one: not under the lock.
        drop(current);
        drop(old);
        new
    }

    /// Returns the most files that a version has needed since the database was opened.
    pub(crate) fn peak_files(&self) -> u64 {
        self.peak_files.load(Ordering::Relaxed)
    }

    /// Returns the writer of the active memtable. Panics if another task is writing.
    pub(crate) fn writer(&self) -> MutexGuard<'_, MemtableWriter> {
        let writer = self.writer.try_lock();
        writer.expect("a database has one writer at a time")
    }

    /// Freezes the active memtable together with the owner's metadata and starts an empty one.
    pub(crate) fn freeze(&self, metadata: Bytes) -> Arc<SuperVersion> {
        let mut writer = self.writer();
        let (new_writer, active) = self.new_memtable();
        *writer = new_writer;
        self.update(|current| {
            if !current.frozen.is_empty() {
                rare::probe("a memtable was frozen while another was flushing");
            }
            let memtable = std::mem::replace(&mut current.active, active);
            current.frozen.push(FrozenMemtable { memtable, metadata });
        })
    }

    /// Replaces the whole contents by tables, and begins a new generation. `tables` derives the new
    /// version from the present one.
    pub(crate) fn replace_all(&self, tables: impl FnOnce(&SuperVersion) -> Arc<Version>) {
        let mut writer = self.writer();
        let (new_writer, active) = self.new_memtable();
        *writer = new_writer;
        self.update(|current| {
            current.version = tables(current);
            current.frozen.clear();
            current.active = active;
            current.generation += 1;
        });
    }

    /// The GC watermark: versions that only readers of a lower number could see may be removed.
    pub(crate) fn gc_watermark(&self) -> Seq {
        self.gc_watermark.load(Ordering::SeqCst)
    }

    /// Sets the GC watermark.
    pub(crate) fn set_gc_watermark(&self, gc_watermark: Seq) {
        self.gc_watermark.store(gc_watermark, Ordering::SeqCst);
    }

    /// The owner's metadata of the newest durable flush or restore; later values can be awaited.
    pub(crate) fn metadata(&self) -> watch::Receiver<Bytes> {
        self.metadata.subscribe()
    }

    /// Publishes metadata that has become durable.
    pub(crate) fn set_metadata(&self, metadata: Bytes) {
        self.metadata.send_replace(metadata);
    }

    fn new_memtable(&self) -> (MemtableWriter, Arc<Memtable>) {
        let number = self.next_memtable.fetch_add(1, Ordering::Relaxed);
        Memtable::create(number, self.memtable_bytes())
    }
}
