//! The queue of writes: a task that finds no leader takes all that has queued, writes it as one
//! record, and signals the others.
//!
//! A commit in progress is a value in the queue, not a part of its leader's future. If the leader
//! is dropped, the next one continues exactly where it stopped.

use std::{
    collections::BTreeMap,
    sync::Arc,
    sync::atomic::{AtomicU64, Ordering},
};

use parking_lot::Mutex;

use super::{
    batch::Writes,
    error::{Result, StoreError},
    group::{Done, InFlight, Lead, PendingGroup, Stage, WriteGroup},
    log::StoreLog,
    options::SyncMode,
    stats::StoreStats,
};
use crate::{
    env::task::{Notify, yield_now},
    lsm::{Db, LsmError, Seq, Stats},
};

/// The number of writes without a wait after which a task yields.
const QUICK_MAX: u64 = 32;

/// The state of all writers, under one short lock.
struct QueueState {
    /// The log; `None` while there is a leader.
    log: Option<Box<StoreLog>>,
    /// The commit of a leader that was dropped.
    abandoned: Option<InFlight>,
    pending: PendingGroup,
    /// The buffer of the last group, for reuse.
    spare: Vec<u8>,
    /// True if the last group had one writer.
    is_lone: bool,
    /// The error of further writes; `None` while they are accepted.
    refusal: Option<StoreError>,
    /// The numbers at which snapshots read, each with their count.
    readers: BTreeMap<Seq, u64>,
    /// The bytes written to the log.
    log_bytes: u64,
    /// The number of records written to the log.
    log_writes: u64,
}

/// The queue in front of the log.
pub(super) struct WriteQueue {
    state: Mutex<QueueState>,
    db: Db,
    sync: SyncMode,
    /// The number of the last visible write. Changed under the lock.
    visible: AtomicU64,
    /// Signals to writers that found a full group that there is room, or no leader.
    room: Notify,
    /// The number of writes without a wait.
    quick: AtomicU64,
}

impl WriteQueue {
    /// The queue in front of a log.
    pub(super) fn new(log: StoreLog, db: Db, sync: SyncMode) -> WriteQueue {
        let visible = log.last();
        db.set_gc_watermark(visible);
        let state = QueueState {
            log: Some(Box::new(log)),
            abandoned: None,
            pending: PendingGroup::default(),
            spare: Vec::new(),
            is_lone: true,
            refusal: None,
            readers: BTreeMap::new(),
            log_bytes: 0,
            log_writes: 0,
        };
        WriteQueue {
            state: Mutex::new(state),
            db,
            sync,
            visible: AtomicU64::new(visible),
            room: Notify::new(),
            quick: AtomicU64::new(0),
        }
    }

    /// The number of the last visible write.
    pub(super) fn visible(&self) -> Seq {
        self.visible.load(Ordering::Acquire)
    }

    /// Commits writes, alone or together with others.
    pub(super) async fn write(&self, writes: Writes<'_>) -> Result<()> {
        if let Some(done) = self.write_now(&writes) {
            let quick = self.quick.fetch_add(1, Ordering::Relaxed);
            if quick % QUICK_MAX == QUICK_MAX - 1 {
                yield_now().await;
            }
            return done;
        }
        let group = self.enqueue(&writes).await?;
        self.outcome(&group).await
    }

    /// Freezes the memtable or syncs the log, after all earlier writes.
    pub(super) async fn request(&self, wanted: impl FnOnce(&mut PendingGroup)) -> Result<()> {
        let group = {
            let mut state = self.state.lock();
            state.check()?;
            wanted(&mut state.pending);
            Arc::clone(&state.pending.group)
        };
        self.outcome(&group).await
    }

    /// Refuses all further writes, including those in the queue.
    pub(super) fn close(&self) {
        self.stop(&mut self.state.lock(), &StoreError::Closed);
    }

    /// Returns the number of the last write, which stays readable until it is unpinned.
    pub(super) fn pin(&self) -> Seq {
        let mut state = self.state.lock();
        let seq = self.visible();
        *state.readers.entry(seq).or_default() += 1;
        seq
    }

    /// Reverts a pin.
    pub(super) fn unpin(&self, seq: Seq) {
        let mut state = self.state.lock();
        let count = state.readers.get_mut(&seq);
        let count = count.expect("a pin to revert");
        *count -= 1;
        if *count == 0 {
            state.readers.remove(&seq);
        }
        self.raise_gc_watermark(&state);
    }

    /// The statistics of the engine with those of the log.
    pub(super) fn stats(&self, engine: Stats) -> StoreStats {
        let state = self.state.lock();
        StoreStats {
            engine,
            log_bytes: state.log_bytes,
            log_writes: state.log_writes,
            snapshots: state.readers.values().sum(),
            seq: self.visible(),
        }
    }

    /// Commits writes that have to wait for no other writer, and for the disk only as this thread
    /// may: without a queue, a future or an allocation. `None`, without effect, if that is not
    /// possible.
    fn write_now(&self, writes: &Writes<'_>) -> Option<Result<()>> {
        let log = self.take_ready()?;
        let mut taken = HeldLog {
            queue: self,
            log: Some(log),
        };
        let log = taken.log.as_mut().expect("just taken");
        let result = log.write_now(writes);
        let log = taken.log.take().expect("just used");
        match &result {
            Some(result) => self.give_back(log, Vec::new(), result),
            None => self.put_back(log),
        }
        result
    }

    /// Returns the log if its next write need not wait, nobody queues for it, and nobody is
    /// expected to join. Writers that share a sync would otherwise each take one of their own.
    fn take_ready(&self) -> Option<Box<StoreLog>> {
        let mut state = self.state.lock();
        let is_first = state.pending.is_idle() && state.refusal.is_none();
        let is_alone = state.is_lone || self.sync != SyncMode::Group;
        state
            .log
            .take_if(|log| is_first && is_alone && log.is_ready())
    }

    /// Joins the queueing group once it has room.
    async fn enqueue(&self, writes: &Writes<'_>) -> Result<Arc<WriteGroup>> {
        loop {
            // Registered before the check, so that room that is made after it is not missed.
            let room = self.room.notified();
            if let Some(group) = self.try_enqueue(writes)? {
                return Ok(group);
            }
            // All tasks whose writes fill the group may have been dropped, and then nobody else
            // would lead.
            match self.lead() {
                Some(lead) => lead.await,
                None => room.await,
            }
        }
    }

    fn try_enqueue(&self, writes: &Writes<'_>) -> Result<Option<Arc<WriteGroup>>> {
        let mut state = self.state.lock();
        state.check()?;
        if !state.pending.has_room(writes, self.sync) {
            return Ok(None);
        }
        state.pending.add(writes);
        // Another waiting writer may fit as well.
        self.room.notify_one();
        Ok(Some(Arc::clone(&state.pending.group)))
    }

    /// Leads or waits until the group is committed.
    async fn outcome(&self, group: &WriteGroup) -> Result<()> {
        loop {
            let changed = group.changed.notified();
            if let Some(outcome) = group.outcome.get() {
                return outcome.clone();
            }
            match self.lead() {
                Some(lead) => lead.await,
                None => changed.await,
            }
        }
    }

    /// Returns a leader if there is none and there is something to do.
    fn lead(&self) -> Option<Lead<'_>> {
        let mut state = self.state.lock();
        if let Some(begun) = state.abandoned.take() {
            return Some(Lead::new(self, Stage::Work(begun)));
        }
        if state.pending.is_idle() {
            return None;
        }
        let log = state.log.take()?;
        let stage = match self.sync {
            SyncMode::Group => Stage::Gather(log),
            SyncMode::EachWrite | SyncMode::None => Stage::Take(log),
        };
        Some(Lead::new(self, stage))
    }

    /// Takes the queueing group for a leader that is ready, and starts its commit.
    pub(super) fn take(&self, log: Box<StoreLog>) -> InFlight {
        let mut state = self.state.lock();
        let next = PendingGroup::with(std::mem::take(&mut state.spare));
        let pending = std::mem::replace(&mut state.pending, next);
        if pending.writers > 0 {
            state.is_lone = pending.writers == 1;
        }
        drop(state);
        self.room.notify_one();
        pending.begin(log)
    }

    /// Returns the log of a leader that was dropped before it took a group.
    pub(super) fn put_back(&self, log: Box<StoreLog>) {
        let mut state = self.state.lock();
        state.log = Some(log);
        self.call_next(&state);
    }

    /// Ends the commit of a leader.
    pub(super) fn finish(&self, group: &WriteGroup, done: Done) {
        self.give_back(done.log, done.buffer, &done.result);
        group.end(done.result);
    }

    /// Keeps the commit of a leader that was dropped, for the next leader.
    pub(super) fn abandon(&self, begun: InFlight) {
        let group = Arc::clone(&begun.group);
        let mut state = self.state.lock();
        state.abandoned = Some(begun);
        group.changed.notify_one();
        self.call_next(&state);
    }

    /// Stops the store after a leader has panicked: its outcome is unknown.
    pub(super) fn panicked(&self, group: &WriteGroup) {
        let error = StoreError::Engine(LsmError::Panicked);
        group.end(Err(error.clone()));
        self.stop(&mut self.state.lock(), &error);
    }

    /// Makes written data visible, and lets the next leader begin.
    fn give_back(&self, log: Box<StoreLog>, buffer: Vec<u8>, result: &Result<()>) {
        let mut state = self.state.lock();
        match result {
            Ok(()) => {
                self.visible.store(log.last(), Ordering::Release);
                state.log_bytes = log.bytes_written();
                state.log_writes += 1;
                self.raise_gc_watermark(&state);
            }
            Err(error) if error.is_temporary() => {}
            Err(error) => self.stop(&mut state, error),
        }
        state.log = Some(log);
        if buffer.capacity() > 0 {
            state.spare = buffer;
        }
        if !state.pending.is_idle() {
            self.call_next(&state);
        }
    }

    /// Signals one task of the queueing group that there is no leader, and also one that waits for
    /// room, in case all tasks of the group were dropped.
    fn call_next(&self, state: &QueueState) {
        state.pending.group.changed.notify_one();
        self.room.notify_one();
    }

    /// Raises the GC watermark to the oldest snapshot, or to the present if there is none.
    fn raise_gc_watermark(&self, state: &QueueState) {
        let oldest = state.readers.first_key_value().map(|(seq, _)| *seq);
        self.db.set_gc_watermark(oldest.unwrap_or(self.visible()));
    }

    fn stop(&self, state: &mut QueueState, error: &StoreError) {
        let refusal = state.refusal.get_or_insert_with(|| error.refusal()).clone();
        let pending = std::mem::take(&mut state.pending);
        pending.group.end(Err(refusal));
        self.room.notify_waiters();
    }
}

impl QueueState {
    fn check(&self) -> Result<()> {
        self.refusal.clone().map_or(Ok(()), Err)
    }
}

/// The log, held by a writer that does not wait. Dropping it stops the store.
struct HeldLog<'a> {
    queue: &'a WriteQueue,
    log: Option<Box<StoreLog>>,
}

impl Drop for HeldLog<'_> {
    fn drop(&mut self) {
        if self.log.is_some() {
            let error = StoreError::Engine(LsmError::Panicked);
            self.queue.stop(&mut self.queue.state.lock(), &error);
        }
    }
}
