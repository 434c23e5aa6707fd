//! The state of an open database, shared by its handle and its background tasks.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;

use super::{
    purge::KeyFilters,
    requests::{CommitRequest, CommittedState, VersionChange},
    work::WorkState,
    write_stall::{StallReason, WriteStall},
};
use crate::{
    env::{
        rare,
        task::{oneshot, select},
    },
    lsm::{
        compaction::{Situation, next_sweep, pick},
        error::{LsmError, Result},
        key_version::Seq,
        version::{Files, SuperVersion, VersionSet},
    },
};

/// The room for each frozen memtable if their size is smaller, in bytes. A wait for less would save little memory.
const ROOM_BYTES_MIN: usize = 1 << 20;

/// A stall that lasts longer than this is counted again, so that it shows in the counters while it
/// lasts.
const STALL_COUNTED: Duration = Duration::from_secs(10);

/// The state of an open database.
pub(crate) struct DbState {
    /// The directory with the tables.
    pub(crate) files: Arc<Files>,
    /// The memtables and tables that readers see.
    pub(crate) versions: VersionSet,
    /// The keys that the owner has not given up.
    pub(crate) filters: KeyFilters,
    /// The control that slows down and stops writers.
    pub(crate) write_stall: WriteStall,
    /// The state of the background work.
    pub(crate) work: Arc<WorkState>,
}

impl DbState {
    /// Freezes the active memtable once there is room for one more frozen one. Returns the
    /// super-version whose active memtable is the new, empty one.
    pub(crate) async fn freeze(&self, metadata: Bytes) -> Result<Arc<SuperVersion>> {
        while !self.make_room(STALL_COUNTED).await? {}
        let frozen = self.versions.freeze(metadata);
        self.update_write_stall();
        self.work.wake();
        Ok(frozen)
    }

    /// Waits until there is room for one more frozen memtable. False if that takes longer than
    /// `patience`. Errors: the background work has stopped.
    pub(crate) async fn make_room(&self, patience: Duration) -> Result<bool> {
        let has_room = |current: &SuperVersion| self.has_room(current);
        if has_room(&self.versions.load()) {
            return self.work.check_running().map(|()| true);
        }
        self.write_stall.stopped.count(self.stop_reason());
        rare::probe("a write waited for a flush");
        let clock = &self.work.clock;
        let began_us = clock.now_us();
        let outcome = select! {
            biased;
            room = self.wait_until(has_room) => room.map(|()| true),
            () = clock.sleep(patience) => Ok(false),
        };
        self.write_stall.stopped.add_us(clock.now_us() - began_us);
        outcome
    }

    /// True if one more memtable may be frozen. A single value can be larger than a memtable, so their bytes count too.
    fn has_room(&self, current: &SuperVersion) -> bool {
        let frozen_max = self.files.options().frozen_max;
        let least_bytes = rare::bound("the least room of a memtable", ROOM_BYTES_MIN, 1);
        let bytes_max = frozen_max.saturating_mul(self.versions.memtable_bytes().max(least_bytes));
        let bytes = current.frozen.iter().map(|frozen| frozen.memtable.bytes());
        current.frozen.len() < frozen_max && bytes.sum::<usize>() < bytes_max
    }

    /// The reason why there is no room for one more frozen memtable.
    fn stop_reason(&self) -> StallReason {
        let level0 = self.versions.load().version.level(0).len();
        match self.work.retried_error() {
            Some(_) => StallReason::Retry,
            None if level0 >= self.files.options().level0_stall() => StallReason::Level0,
            None => StallReason::Memtables,
        }
    }

    /// Delays a writer that has just written, if flushes or compactions do not keep up.
    pub(crate) async fn delay_writes(&self) {
        let written = self.work.counters.user_bytes.load(Ordering::Relaxed);
        let current = || self.versions.load();
        let memtable_bytes = self.versions.memtable_bytes();
        self.write_stall
            .delay(written, current, memtable_bytes, &self.work.clock)
            .await;
    }

    /// Measures write pressure anew, after tables or frozen memtables have changed.
    pub(crate) fn update_write_stall(&self) {
        let current = self.versions.load();
        let has_room = self.has_room(&current);
        self.write_stall
            .update(&current, self.files.options(), has_room);
    }

    /// Waits until the super-version satisfies a condition. Errors: the background work has
    /// stopped.
    pub(crate) async fn wait_until(&self, wanted: impl Fn(&SuperVersion) -> bool) -> Result<()> {
        let mut changes = self.work.changes.subscribe();
        loop {
            self.work.check_running()?;
            if wanted(&self.versions.load()) {
                return Ok(());
            }
            changes.changed().await.map_err(|_| LsmError::Closed)?;
        }
    }

    /// Makes a change durable and then visible. False if a restore came first and the change no
    /// longer applies.
    pub(crate) async fn commit(&self, change: VersionChange) -> Result<bool> {
        let (done, outcome) = oneshot::channel();
        let request = CommitRequest::Change { change, done };
        let sent = self.work.requests.send(request).await;
        sent.map_err(|_| self.work.stop_reason())?;
        outcome
            .await
            .unwrap_or_else(|_| Err(self.work.stop_reason()))
    }

    /// Returns manifest and super-version as they are between two changes. Errors: the background
    /// work has stopped.
    pub(crate) async fn committed_state(&self) -> Result<CommittedState> {
        let (done, outcome) = oneshot::channel();
        let sent = self.work.requests.send(CommitRequest::Read { done }).await;
        sent.map_err(|_| self.work.stop_reason())?;
        outcome.await.map_err(|_| self.work.stop_reason())
    }

    /// True if a super-version leaves nothing to compact, even with the effort of a nearly full disk if `reclaims` is
    /// true.
    pub(crate) fn is_settled(&self, current: &SuperVersion, reclaims: bool) -> bool {
        !self.can_compact(current, reclaims, u64::MAX)
    }

    /// True if no compaction runs, and all that are due need more space than the disk has.
    pub(crate) async fn lacks_room(&self) -> bool {
        let room_bytes = self.room_bytes().await;
        let current = self.versions.load();
        self.work.claims.lock().is_empty()
            && !self.is_settled(&current, false)
            && !self.can_compact(&current, false, room_bytes)
    }

    /// The free space on the disk in bytes; the largest number if that is unknown.
    pub(super) async fn room_bytes(&self) -> u64 {
        let space = self.files.disk().space().await;
        space.map_or(u64::MAX, |space| space.free_bytes)
    }

    fn can_compact(&self, current: &SuperVersion, reclaims: bool, room_bytes: u64) -> bool {
        let situation = Situation {
            shape: current.version.shape(),
            options: self.files.options(),
            gc_watermark: self.versions.gc_watermark(),
            compacted: self.work.compacted(),
            running: &[],
            room_bytes,
            reclaims,
            purgeable: self.filters.purgeable(),
        };
        pick(&situation).is_some()
    }

    /// Raises the GC watermark, and wakes compactions if that gives them work.
    pub(crate) fn set_gc_watermark(&self, gc_watermark: Seq) {
        self.versions.set_gc_watermark(gc_watermark);
        self.work.wake_at(gc_watermark);
    }

    /// Determines the next GC watermark that wakes compactions, given the one at which they found
    /// no work. The caller waits for changes afterwards.
    pub(super) fn plan_next_sweep(&self, gc_watermark: Seq) {
        let shape_of = self.versions.load();
        let shape = shape_of.version.shape();
        let next = next_sweep(&shape, self.files.options(), gc_watermark);
        self.work.set_next_sweep(next);
        // Either this reads a watermark that was raised meanwhile, or whoever raises it reads
        // `next`.
        self.work.wake_at(self.versions.gc_watermark());
    }
}

/// Runs background work. A panic in it stops the engine like any other failure, so that nobody
/// waits for the task for ever.
pub(super) fn guarded(
    db: Arc<DbState>,
    work: impl Future<Output = ()>,
) -> impl Future<Output = ()> {
    db.work.task_begins();
    let guard = TaskGuard(db);
    async move {
        let _guard = guard;
        work.await;
    }
}

struct TaskGuard(Arc<DbState>);

impl Drop for TaskGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.work.fail(LsmError::Panicked);
        }
        self.0.work.task_ended();
    }
}
