//! The handle of an open database.

mod former;

use std::{
    ops::Bound,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use sisyphus_env::task::boxed;

use super::{
    background::DbState,
    batch::{Batch, Mutation},
    checkpoint::checkpoint,
    error::{LsmError, Result},
    iter::{DbSnapshot, KeyFilter, Range, ReadView, VersionedValue, prefix_bounds},
    key_version::{KeyVersion, SEQ_MAX, Seq, ValuePart},
    memtable::ValueTail,
    open::open,
    options::Options,
    restore::Restore,
    shared::SharedResources,
    stats::Stats,
    table::{Finding, VerifyReport},
    verify::verify_open,
};
use crate::env::{
    Disk, rare,
    task::{Tasks, watch},
};

/// An open database. Clones share it; the background work ends with the last of them.
///
/// Any number of tasks may read. `write`, `freeze`, `snapshot` and `restore` belong to one owner,
/// who calls them one after another.
#[derive(Clone)]
pub struct Db {
    state: Arc<DbState>,
    _tasks: Arc<Tasks>,
}

impl Db {
    /// Opens the database in a directory, or creates an empty one, and starts its background work.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &str,
        options: Options,
    ) -> impl Future<Output = Result<Db>> + Send {
        Db::open_sharing(disk, dir, options, SharedResources::default())
    }

    /// Does the same for a database that shares its memory and its background work with others.
    #[doc(hidden)]
    pub fn open_sharing(
        disk: Arc<dyn Disk>,
        dir: &str,
        options: Options,
        resources: SharedResources,
    ) -> impl Future<Output = Result<Db>> + Send {
        boxed(async move {
            let (state, tasks) = open(disk, dir, options, &resources).await?;
            Ok(Db {
                state,
                _tasks: Arc::new(tasks),
            })
        })
    }

    /// Returns the owner's metadata that became durable together with the newest flush or restore.
    /// Empty in a new database.
    pub fn metadata(&self) -> Bytes {
        self.state.versions.metadata().borrow().clone()
    }

    /// Returns a receiver of [`Self::metadata`] and of each value that replaces it.
    pub fn durable_metadata(&self) -> watch::Receiver<Bytes> {
        self.state.versions.metadata()
    }

    /// Adds the versions of a batch to the active memtable. They are visible at once, and durable
    /// after a freeze and a flush.
    ///
    /// The numbers of one key must not decrease, where a range deletion counts as a write to each
    /// of its keys. A version that is written again replaces the earlier one. Panics if another
    /// task is writing.
    pub fn write(&self, batch: &Batch) {
        self.apply(batch.mutations());
    }

    /// Applies writes one by one, as [`Self::write`] does. True if the memtable is then full.
    #[doc(hidden)]
    pub fn apply<'a>(&self, mutations: impl Iterator<Item = Mutation<'a>>) -> bool {
        let mut writer = self.state.versions.writer();
        let bytes: usize = mutations.map(|mutation| writer.apply(mutation)).sum();
        self.state.work.count_written(bytes);
        writer.bytes() >= self.memtable_bytes()
    }

    /// Writes one version, as [`Self::write`] does. Its value has two parts, which are copied only once; `None` is a
    /// tombstone. Returns the size of key and value, in bytes.
    #[doc(hidden)]
    pub fn write_joined(&self, key: &[u8], seq: Seq, value: Option<[&[u8]; 2]>) -> usize {
        let (value, tail) = value.map_or((None, &[][..]), |[head, tail]| (Some(head), tail));
        self.write_version(KeyVersion { key, seq, value }, ValueTail::Copied(tail))
    }

    /// Does the same without a copy of the second part. The memtable keeps its whole buffer, but counts only that part.
    #[doc(hidden)]
    pub fn write_shared(&self, key: &[u8], seq: Seq, head: &[u8], tail: &Bytes) -> usize {
        let value = Some(head);
        let tail = match self.state.files.shares_repeated.load(Ordering::Relaxed) {
            true => ValueTail::Repeatable(tail),
            false => ValueTail::Shared(tail),
        };
        self.write_version(KeyVersion { key, seq, value }, tail)
    }

    fn write_version(&self, entry: KeyVersion<'_>, tail: ValueTail<'_>) -> usize {
        assert!(entry.seq <= SEQ_MAX, "a version number beyond {SEQ_MAX}");
        self.state.versions.writer().insert_joined(entry, tail);
        let bytes = entry.bytes() + tail.bytes();
        self.state.work.count_written(bytes);
        bytes
    }

    /// True if the active memtable is full and should be frozen.
    pub fn wants_freeze(&self) -> bool {
        self.is_memtable_full() || rare::buggify("freeze early")
    }

    /// True if the active memtable has [its size](Self::memtable_bytes).
    #[doc(hidden)]
    pub fn is_memtable_full(&self) -> bool {
        self.state.versions.load().active.bytes() >= self.memtable_bytes()
    }

    /// The size at which a memtable is full, in bytes. It falls when another database begins to share the memory.
    #[doc(hidden)]
    pub fn memtable_bytes(&self) -> usize {
        self.state.versions.memtable_bytes()
    }

    /// Freezes the active memtable and starts a new one. The old one becomes durable together with
    /// `metadata`, after all memtables that were frozen before it. Waits while too many memtables
    /// are frozen. Errors: the background work has stopped.
    pub async fn freeze(&self, metadata: Bytes) -> Result<()> {
        self.state.freeze(metadata).await.map(drop)
    }

    /// Waits until [`Self::freeze`] would not wait. False if that takes longer than `patience`.
    #[doc(hidden)]
    pub async fn make_room(&self, patience: Duration) -> Result<bool> {
        self.state.make_room(patience).await
    }

    /// Delays the writer while flushes or compactions do not keep up: usually not at all, and at
    /// most 20 milliseconds. Calling it after each write avoids long waits in [`Self::freeze`].
    pub async fn delay_writes(&self) {
        self.state.delay_writes().await;
    }

    /// True if [`Self::delay_writes`] may wait.
    #[doc(hidden)]
    pub fn delays_writes(&self) -> bool {
        self.state.write_stall.is_on()
    }

    /// The time that writers have waited for flushes and compactions so far, in microseconds.
    pub fn stalled_us(&self) -> u64 {
        let write_stall = &self.state.write_stall;
        write_stall.stopped.us() + write_stall.delayed.us()
    }

    /// Waits until all memtables that are frozen now are durable.
    pub async fn flush(&self) -> Result<()> {
        let newest = match self.state.versions.load().frozen.last() {
            Some(frozen) => frozen.memtable.number(),
            None => return Ok(()),
        };
        let is_flushed = |oldest: u64| oldest > newest;
        self.state
            .wait_until(|current| {
                let oldest = current.frozen.first();
                oldest.is_none_or(|frozen| is_flushed(frozen.memtable.number()))
            })
            .await
    }

    /// True if compactions wait for space. That is no error, but [`Self::settle`] waits with them, and [`Self::freeze`] sooner or later.
    #[doc(hidden)]
    pub async fn lacks_room(&self) -> bool {
        self.state.lacks_room().await
    }

    /// Waits until there is nothing to flush and nothing to compact.
    pub async fn settle(&self) -> Result<()> {
        self.state
            .wait_until(|current| {
                current.frozen.is_empty() && self.state.is_settled(current, false)
            })
            .await
    }

    /// Returns the newest version of a key with a number of at most `at`. `None` if there is none,
    /// or if it is a tombstone.
    pub async fn get(&self, key: &[u8], at: Seq) -> Result<Option<VersionedValue>> {
        self.get_at(key, || at).await
    }

    /// Announces a [`Self::get`] of the newest version of a key, so that the disk can work on several
    /// at once. Does nothing unless [`Self::wants_prefetch`].
    pub fn prefetch(&self, key: &[u8]) {
        if self.state.files.access().prefetches.take() {
            self.state.versions.load().prefetch(key);
        }
    }

    /// True if a recent read has waited for the device.
    pub fn wants_prefetch(&self) -> bool {
        !self.state.files.access().prefetches.is_empty()
    }

    /// As [`Self::get`], with a number that is determined after the super-version is pinned. So a
    /// GC watermark that was raised before cannot hide anything that a reader of this number should
    /// see.
    #[doc(hidden)]
    pub async fn get_at(
        &self,
        key: &[u8],
        at: impl FnOnce() -> Seq,
    ) -> Result<Option<VersionedValue>> {
        self.get_part(key, at, ValuePart::Whole).await
    }

    /// As [`Self::get_at`], for a reader that needs this part of the value.
    #[doc(hidden)]
    pub async fn get_part(
        &self,
        key: &[u8],
        at: impl FnOnce() -> Seq,
        part: ValuePart,
    ) -> Result<Option<VersionedValue>> {
        let gets = &self.state.work.counters.gets;
        gets.fetch_add(1, Ordering::Relaxed);
        let current = self.state.versions.load();
        let found = current.get(key, at().min(SEQ_MAX), part).await?;
        Ok(found.and_then(|(seq, value)| value.map(|value| VersionedValue { seq, value })))
    }

    /// Iterates over the keys within bounds as they are at `at`, ascending. [`Range::reversed`]
    /// reverses the order.
    pub fn range(&self, bounds: (Bound<&[u8]>, Bound<&[u8]>), at: Seq) -> Range {
        self.range_at(bounds, || at)
    }

    /// As [`Self::range`], with a number as in [`Self::get_at`].
    #[doc(hidden)]
    pub fn range_at(
        &self,
        bounds: (Bound<&[u8]>, Bound<&[u8]>),
        at: impl FnOnce() -> Seq,
    ) -> Range {
        let view = ReadView::all(&self.state.versions.load());
        Range::new(view, bounds, at()).with_filter(self.state.filters.visible.read().clone())
    }

    /// Iterates over the keys that begin with `prefix` as they are at `at`, ascending.
    pub fn prefix(&self, prefix: &[u8], at: Seq) -> Range {
        let (start, end) = prefix_bounds(prefix);
        let bounds = (
            start.as_ref().map(Vec::as_slice),
            end.as_ref().map(Vec::as_slice),
        );
        self.range(bounds, at)
    }

    /// Has new tables store values of at least this size apart from their keys, until the database is
    /// closed. Release 0.2 cannot read a table that has such a value.
    #[doc(hidden)]
    pub fn separate_values(&self, bytes_min: usize) {
        self.state.files.separate_values(bytes_min);
    }

    /// Has the versions of a key share such a value if only its head differs, until the database is closed. Release 0.3 cannot
    /// read a table in which they do.
    #[doc(hidden)]
    pub fn share_repeated_values(&self) {
        self.state
            .files
            .shares_repeated
            .store(true, Ordering::Relaxed);
    }

    /// Has later ranges show only these keys, until the database is closed. Lookups and snapshots still find the others.
    #[doc(hidden)]
    pub fn show_only(&self, filter: KeyFilter) {
        *self.state.filters.visible.write() = Some(filter);
    }

    /// Has compactions remove all keys but these, until the database is closed. The others must be [hidden](Self::show_only).
    #[doc(hidden)]
    pub fn keep_only(&self, filter: KeyFilter) {
        self.state.filters.keep_only(filter);
        self.state.work.wake();
    }

    /// The bytes in value files that no table refers to any more. [`Stats::level_bytes`] includes them.
    #[doc(hidden)]
    pub fn unused_value_bytes(&self) -> u64 {
        let current = self.state.versions.load();
        let files = current.version.value_files().iter();
        files.map(|file| file.unused_bytes()).sum()
    }

    /// The highest value of [`Stats::num_sstables`] since the database was opened.
    #[doc(hidden)]
    pub fn peak_tables(&self) -> u64 {
        self.state.versions.peak_files()
    }

    /// Sets the GC watermark: the caller promises that nobody reads at a lower number any more. Of
    /// each key, versions older than the newest one at or below the watermark may then be removed;
    /// in the [expiring keyspace](Options::expiring_prefix), that one as well. It is 0 at first,
    /// which keeps all.
    pub fn set_gc_watermark(&self, gc_watermark: Seq) {
        self.state.set_gc_watermark(gc_watermark);
    }

    /// Sets the [GC watermark](Self::set_gc_watermark) of an owner that keeps a history, and compacts it now and then. The
    /// tables of level 0 up to there are merged for their space. An owner whose watermark follows its writes would pay for
    /// that after every flush.
    #[doc(hidden)]
    pub fn compact_history(&self, gc_watermark: Seq) {
        self.set_gc_watermark(gc_watermark);
        self.state.work.set_compacted(gc_watermark);
    }

    /// True if nothing below this number is left to remove: the GC watermark has reached it, and
    /// [reclaiming](Self::set_reclaiming) finds no more work.
    pub fn is_reclaimed(&self, seq: Seq) -> bool {
        let current = self.state.versions.load();
        self.state.versions.gc_watermark() >= seq
            && current.frozen.is_empty()
            && self.state.is_settled(&current, true)
    }

    /// While true, space is reclaimed with more effort: tables are compacted already if a small part of
    /// them is hidden from all readers. To be repeated while the disk is nearly full, because others may
    /// have freed the space that a compaction waits for.
    pub fn set_reclaiming(&self, is_urgent: bool) {
        self.state.work.set_reclaiming(is_urgent);
    }

    /// Returns a snapshot of everything written so far. Freezes the active memtable with this
    /// metadata.
    pub async fn snapshot(&self, metadata: Bytes) -> Result<DbSnapshot> {
        let current = self.state.freeze(metadata).await?;
        Ok(DbSnapshot::new(ReadView::frozen(&current)))
    }

    /// Returns a snapshot of the present contents that may also show later writes. To read one
    /// moment, the caller skips versions above its number, and keeps the GC watermark at or below
    /// it. Freezes nothing and blocks nobody.
    pub fn pin(&self) -> DbSnapshot {
        DbSnapshot::new(ReadView::all(&self.state.versions.load()))
    }

    /// Begins to replace the whole contents.
    pub async fn restore(&self) -> Restore {
        Restore::new(Arc::clone(&self.state))
    }

    /// Reads every file from the disk and checks it against the manifest, its checksums and its own
    /// properties. Changes nothing; reads and writes continue meanwhile. One block is in memory at
    /// a time.
    ///
    /// Errors: the background work has stopped. [`verify`](super::verify()) can then check the
    /// closed directory.
    pub async fn verify(&self) -> Result<VerifyReport> {
        verify_open(&self.state).await
    }

    /// Returns the damage that the scrub has found since the database was opened: at most 100
    /// findings.
    pub fn damage(&self) -> Vec<Finding> {
        self.state.work.findings()
    }

    /// Copies the durable contents into another directory of the same disk, and returns the
    /// metadata of the copy. The copy shares the tables' bytes, opens like any database, and stays
    /// as it is whatever happens to this one. It is durable when this returns.
    ///
    /// Frozen memtables are flushed first; to include the active one, freeze it before. Errors:
    /// [`LsmError::Occupied`] if the directory has a database. An unfinished copy there is removed.
    pub async fn checkpoint(&self, dir: &str) -> Result<Bytes> {
        self.flush().await?;
        checkpoint(&self.state, dir).await
    }

    /// Returns the state of the database in numbers.
    pub fn stats(&self) -> Stats {
        Stats::new(&self.state)
    }

    /// Returns the error that keeps the background work from continuing; `None` if there is none.
    ///
    /// Either the work has stopped ([`Self::has_stopped`]), or it waits to retry, for example until
    /// the disk has space. In the second case nothing is lost, but nothing more becomes durable for
    /// now, and freezing waits sooner or later.
    pub fn error(&self) -> Option<LsmError> {
        self.state.work.error()
    }

    /// Closes the database for all clones, without a flush. When this returns, its files may be removed, and another database
    /// may be opened in its directory. Reads that need a table fail with [`LsmError::Closed`].
    #[doc(hidden)]
    pub async fn close(&self) {
        let DbState { files, work, .. } = &*self.state;
        work.stop();
        files.access().close();
        files.share().release();
        work.ended().await;
    }

    /// True once the database is [closed](Self::close).
    #[doc(hidden)]
    pub fn is_closed(&self) -> bool {
        self.state.work.is_closed()
    }

    /// True if the background work has stopped for good. The contents can still be read; nothing
    /// more becomes durable until the database is opened again.
    pub fn has_stopped(&self) -> bool {
        self.state.work.has_stopped()
    }
}
