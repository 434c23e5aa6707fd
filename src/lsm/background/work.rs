//! The state of the background work: who runs, who failed, and how to wake them.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use parking_lot::Mutex;

use super::{Counters, WorkerPool, requests::CommitRequest};
use crate::{
    env::{
        Clock, rare,
        task::{Sender, watch},
    },
    lsm::{
        compaction::CompactionClaim,
        error::{LsmError, Result},
        key_version::Seq,
        options::Options,
        table::Finding,
    },
};

/// The most findings of the scrub that are kept; further ones are neither counted nor logged.
const FINDINGS_MAX: usize = 100;

/// The state that all background tasks share.
pub(crate) struct WorkState {
    /// Wakes workers and everyone who waits for them.
    pub(crate) changes: watch::Sender<()>,
    /// The queue of the committer.
    pub(crate) requests: Sender<CommitRequest>,
    /// The source of time for waits.
    pub(crate) clock: Clock,
    /// The limits of the work.
    pub(super) pool: Arc<WorkerPool>,
    /// The wait before the first retry, in milliseconds.
    pub(crate) retry_ms: u64,
    /// Counters since the database was opened.
    pub(crate) counters: Counters,
    /// The error that stopped the background work for good; empty while it runs.
    failure: OnceLock<LsmError>,
    /// True once the database is closed.
    is_closed: AtomicBool,
    /// The number of background tasks that have not ended.
    tasks: AtomicUsize,
    /// The workers that wait to retry.
    failed: Mutex<BTreeMap<Worker, FailedWork>>,
    /// The claims of compactions in progress. Held to choose and to begin a compaction, or to end
    /// it: a choice sees every compaction that began before.
    pub(super) claims: Mutex<Vec<CompactionClaim>>,
    /// The GC watermark from which on there may be more to compact.
    next_sweep: AtomicU64,
    /// The GC watermark of the last compaction of the history.
    compacted: AtomicU64,
    /// True while space is reclaimed with more effort than usual.
    reclaims: AtomicBool,
    /// Damage found by the scrub, each piece once.
    findings: Mutex<Vec<Finding>>,
}

/// A kind of background worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Worker {
    /// The task that writes the manifest.
    Committer,
    /// The task that writes frozen memtables to disk.
    Flusher,
    /// The tasks that merge tables. They continue each other's work, so their failures count
    /// together.
    Compactor,
}

/// The failed attempts of a worker since its last success.
struct FailedWork {
    /// The number of failures in a row.
    failures: u32,
    /// The error of the last attempt.
    error: LsmError,
}

impl WorkState {
    /// The state of work that has not begun. `changes` and `requests` lead to its tasks.
    pub(super) fn new(
        options: &Options,
        pool: Arc<WorkerPool>,
        changes: watch::Sender<()>,
        requests: Sender<CommitRequest>,
    ) -> Self {
        let clock = Clock::system();
        WorkState {
            changes,
            requests,
            pool,
            clock,
            retry_ms: options.retry_ms,
            counters: Counters::default(),
            failure: OnceLock::new(),
            is_closed: AtomicBool::new(false),
            tasks: AtomicUsize::new(0),
            failed: Mutex::default(),
            claims: Mutex::default(),
            next_sweep: AtomicU64::new(0),
            compacted: AtomicU64::new(0),
            reclaims: AtomicBool::new(false),
            findings: Mutex::default(),
        }
    }

    /// Counts the bytes of a write.
    pub(crate) fn count_written(&self, bytes: usize) {
        (self.counters.user_bytes).fetch_add(bytes as u64, Ordering::Relaxed);
        self.pool.count_written(bytes as u64);
    }

    /// Wakes all workers and everyone who waits for them.
    pub(crate) fn wake(&self) {
        self.changes.send_replace(());
    }

    /// Stops the background work for good. Memory stays readable; nothing more becomes durable.
    pub(crate) fn fail(&self, error: LsmError) {
        if self.failure.set(error.clone()).is_ok() {
            tracing::error!(%error, "storage engine stopped: background work failed");
        }
        self.wake();
    }

    /// Stops the background work, because the database is closed.
    pub(crate) fn stop(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        // An earlier failure is kept.
        let _ = self.failure.set(LsmError::Closed);
        self.wake();
    }

    /// Waits until all tasks have ended after [`Self::stop`]. None is aborted, because its last operation could reach the disk
    /// later.
    pub(crate) async fn ended(&self) {
        let mut changes = self.changes.subscribe();
        // The committer may have ended already.
        let _ = self.requests.send(CommitRequest::Close).await;
        while self.tasks.load(Ordering::SeqCst) > 0 {
            if changes.changed().await.is_err() {
                break;
            }
        }
    }

    /// True once the database is closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Counts a background task that is about to start.
    pub(super) fn task_begins(&self) {
        self.tasks.fetch_add(1, Ordering::SeqCst);
    }

    /// Counts one that has ended.
    pub(super) fn task_ended(&self) {
        self.tasks.fetch_sub(1, Ordering::SeqCst);
        if self.is_closed() {
            self.wake();
        }
    }

    /// True once the background work has stopped for good.
    pub(crate) fn has_stopped(&self) -> bool {
        self.failure.get().is_some()
    }

    /// Errors: the failure that stopped the background work.
    pub(crate) fn check_running(&self) -> Result<()> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    /// The error for a caller whose background task has ended.
    pub(crate) fn stop_reason(&self) -> LsmError {
        let failure = self.failure.get().cloned();
        failure.unwrap_or(LsmError::Closed)
    }

    /// The error that stopped the background work or makes a worker retry; `None` if all goes well.
    pub(crate) fn error(&self) -> Option<LsmError> {
        let failure = self.failure.get().cloned();
        failure.or_else(|| self.retried_error())
    }

    /// The error of a worker that waits to retry; `None` if none does.
    pub(crate) fn retried_error(&self) -> Option<LsmError> {
        let failed = self.failed.lock();
        failed.values().next().map(|work| work.error.clone())
    }

    /// Records a failed attempt. Returns the number of failures in a row.
    pub(super) fn add_failure(&self, worker: Worker, error: LsmError) -> u32 {
        let mut failed = self.failed.lock();
        let failures = failed.get(&worker).map_or(0, |work| work.failures);
        let failures = failures.saturating_add(1);
        failed.insert(worker, FailedWork { failures, error });
        failures
    }

    /// Ends a row of failures. False if there was none.
    pub(super) fn clear_failures(&self, worker: Worker) -> bool {
        self.failed.lock().remove(&worker).is_some()
    }

    /// Starts or ends reclaiming space with more effort.
    pub(crate) fn set_reclaiming(&self, is_urgent: bool) {
        self.reclaims.store(is_urgent, Ordering::Relaxed);
        if is_urgent {
            self.wake();
        }
    }

    /// True while space is reclaimed with more effort than usual.
    pub(super) fn reclaims(&self) -> bool {
        self.reclaims.load(Ordering::Relaxed)
    }

    /// Records a compaction of the history, and wakes compactions.
    pub(crate) fn set_compacted(&self, gc_watermark: Seq) {
        self.compacted.store(gc_watermark, Ordering::SeqCst);
        self.wake();
    }

    /// The GC watermark of the last compaction of the history.
    pub(super) fn compacted(&self) -> Seq {
        self.compacted.load(Ordering::SeqCst)
    }

    /// Sets the GC watermark at which compactions are to be woken.
    pub(super) fn set_next_sweep(&self, gc_watermark: Seq) {
        self.next_sweep.store(gc_watermark, Ordering::SeqCst);
    }

    /// Wakes compactions if the GC watermark has risen so far that there may be more to compact.
    pub(super) fn wake_at(&self, gc_watermark: Seq) {
        if gc_watermark >= self.next_sweep.load(Ordering::SeqCst) {
            self.set_next_sweep(Seq::MAX);
            self.wake();
        }
    }

    /// The damage that the scrub has found since the database was opened.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        self.findings.lock().clone()
    }

    /// Adds damage found by the scrub. False if it is known already, or the list is full.
    pub(super) fn add_finding(&self, finding: &Finding) -> bool {
        let mut known = self.findings.lock();
        let findings_max = rare::bound("kept findings of the scrub", FINDINGS_MAX, 1);
        let is_new = known.len() < findings_max && !known.contains(finding);
        if is_new {
            known.push(finding.clone());
        }
        is_new
    }
}
