//! Tests the storage engine alone: a [`Store`] on a simulated disk with crashes, power losses, failed syncs and little
//! space, which is reopened many times per run.
//!
//! In the simulated cluster, other replicas repair a node that lost data. Here every acknowledged write must be found
//! again in the store itself.
//!
//! # Structure of a run
//! A run opens the store several times, each time on the disk as it was left. Each opening checks all contents
//! ([`expected`]). Then writers and readers ([`client`]) work until the n-th event of the disk ([`crash_trigger`]) or for
//! a limited time, and the process crashes, the power fails, or the store is closed. During some openings the disk fails
//! operations or is nearly full, and before some of them a table is damaged. Its data is lost then, because there is no
//! replica: the store may refuse to open or to read, but must not return anything wrong.
//!
//! A [`plan`] determines the run. It is drawn from a seed, can be saved, and is [shrunk](mod@shrink) after a failure.
//!
//! # Checks
//! Each writer has its own keys, and its n-th batch is determined by (seed, writer, n). Every batch also writes n. A reader
//! that finds n therefore knows the exact contents of all keys of the writer, so batches must be atomic and ordered. After
//! a restart, n is at least the last acknowledged batch and at least the batch found at the previous opening, and at most
//! the last batch that began.

mod client;
mod crash_trigger;
mod expected;
pub mod plan;
pub mod shrink;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use madsim::Config;
use sisyphus::{
    lsm::verify,
    rng::Rng,
    store::{Store, StoreError, StoreOptions},
    types::NodeId,
};
use tokio::task::JoinHandle;

use crate::{
    disk::{DiskEvent, DiskFaults, Drive},
    draw::{Stream, draw},
    trace::SideTrace,
};
use client::{read, read_all, write};
use crash_trigger::CrashTrigger;
use expected::Expected;
use plan::{EnginePlan, Opening, OpeningEnd};

/// The only machine.
const NODE: NodeId = NodeId(1);

/// The store's directory.
const DIR: &str = "db";

/// The directory of its tables.
const TABLES: &str = "db/tables";

/// The beginning of the path of every table. The manifest is not damaged: the loss of its last record cannot be distinguished
/// from a torn write.
const TABLE_FILES: &str = "db/tables/0";

/// The time limit for opening the store, in milliseconds.
const OPENING_MS_MAX: u64 = 60_000;

/// The time limit for closing the store, in milliseconds.
const CLOSING_MS_MAX: u64 = 60_000;

/// Draws what readers read.
const READER: Stream = Stream::new("engine reader");

/// Draws how often writers ask for a sync.
const SYNCS: Stream = Stream::new("engine syncs");

/// The share of the openings in which they do. In the others, a power loss meets all writes since the last flush.
const SYNCING: f64 = 0.3;

/// The most batches of a writer between two of its syncs.
const BATCHES_PER_SYNC_MAX: u64 = 64;

/// Counters of a run, which show that it reached the relevant code.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EngineStats {
    /// Acknowledged batches.
    pub acknowledged: u64,
    /// Tables, summed over the ends of all openings.
    pub tables: u64,
    /// Compactions, including trivial moves.
    pub compactions: u64,
    /// Openings that ended with a power loss.
    pub power_losses: u64,
    /// Openings in which the store stopped because of disk errors.
    pub stopped: u64,
}

/// Runs a plan. Panics if the store violates a guarantee.
pub fn run(plan: &EnginePlan, trace: &SideTrace) -> EngineStats {
    let runtime = sisyphus_sim_core::runtime::new(plan.seed, Config::default());
    runtime.block_on(EngineRun::new(plan, trace).run(&plan.openings))
}

/// The state of a run.
struct EngineRun {
    seed: u64,
    drive: Drive,
    trigger: Arc<CrashTrigger>,
    options: StoreOptions,
    expected: Arc<Expected>,
    /// True if the disk fails operations or is nearly full during this opening, or a table is damaged.
    is_failing: bool,
    stats: EngineStats,
    trace: SideTrace,
}

impl EngineRun {
    fn new(plan: &EnginePlan, trace: &SideTrace) -> EngineRun {
        let trigger = Arc::new(CrashTrigger::default());
        let counting = Arc::clone(&trigger);
        let disk_trace = trace.clone();
        let hook = Arc::new(move |event: DiskEvent, path: &str| {
            disk_trace.disk_event(NODE, event.name(), path);
            counting.count();
        });
        let drive = Drive::new(plan.seed, NODE, plan.disk, hook);
        trigger.attach(drive.clone());
        let expected = Expected::new(plan.seed, plan.writers, plan.options.is_durable());
        EngineRun {
            seed: plan.seed,
            drive,
            trigger,
            options: plan.options.store_options(),
            expected: Arc::new(expected),
            is_failing: false,
            stats: EngineStats::default(),
            trace: trace.clone(),
        }
    }

    async fn run(mut self, openings: &[Opening]) -> EngineStats {
        for opening in openings {
            self.run_opening(opening).await;
        }
        self.drive.set_faults(DiskFaults::default());
        let damaged = self.drive.damaged();
        let opened = match self.open().await {
            Ok(store) => self.check(&store).await,
            Err(error) => Err(error),
        };
        if let Err(error) = opened {
            assert!(!damaged.is_empty(), "a working disk fails: {error}");
        }
        self.verify(&damaged).await;
        self.stats
    }

    /// Checks all files. Only damaged ones may be wrong.
    async fn verify(&self, damaged: &BTreeSet<String>) {
        match verify(self.drive.boot(), TABLES).await {
            Ok(report) => {
                let mut findings = report.findings;
                findings.retain(|finding| !damaged.contains(&finding.file));
                assert!(findings.is_empty(), "{findings:?}");
            }
            Err(error) => assert!(
                !damaged.is_empty(),
                "the tables cannot be verified: {error}"
            ),
        }
    }

    /// Opens the store, works with it, and ends as planned.
    async fn run_opening(&mut self, opening: &Opening) {
        if let Some(how) = opening.damage {
            self.drive.damage(how, TABLE_FILES, opening.number);
            let damaged = || Vec::from_iter(self.drive.damaged()).join(", ");
            self.trace.note(NODE, "disk-corrupted", damaged);
        }
        let faults = opening.faults.on_disk_with(self.drive.used_bytes());
        let is_damaged = !self.drive.damaged().is_empty();
        self.is_failing = is_damaged || faults != DiskFaults::default();
        self.drive.set_faults(faults);
        let loses_power = opening.end == OpeningEnd::PowerLoss;
        let trigger = Arc::clone(&self.trigger);
        trigger.arm(opening.events, loses_power);
        let has_fired = tokio::select! {
            biased;
            () = trigger.fired() => true,
            () = self.work(opening) => false,
        };
        trigger.disarm();
        match opening.end {
            OpeningEnd::PowerLoss if !has_fired => self.drive.lose_power(),
            OpeningEnd::Crash if !has_fired => self.drive.stop(),
            _ => {}
        }
        let end = match opening.end {
            OpeningEnd::PowerLoss => "the power fails",
            OpeningEnd::Closed if !has_fired => "the store is closed",
            _ => "the process crashes",
        };
        let describe = || {
            format!(
                "{end}, after {} acknowledged batches",
                self.expected.total()
            )
        };
        self.trace.note(NODE, "stopped", describe);
        if loses_power {
            self.stats.power_losses += 1;
            self.expected.lost_power();
        }
    }

    /// Opens and checks the store, and runs writers and readers for a limited time.
    async fn work(&mut self, opening: &Opening) {
        let opened = match self.open().await {
            Ok(store) => self.check(&store).await.map(|()| store),
            Err(error) => Err(error),
        };
        let store = match opened {
            Ok(store) => store,
            // Only injected disk faults permit an error.
            Err(error) if !self.is_failing => panic!("the store does not open: {error}"),
            Err(_) => {
                self.stats.stopped += 1;
                return;
            }
        };
        let mut rng: Rng = draw(self.seed, SYNCS, opening.number);
        let sync_every = (rng.chance(SYNCING)).then(|| rng.between(1, BATCHES_PER_SYNC_MAX));
        let mut tasks = TaskGroup::default();
        for writer in 0..self.expected.writers() {
            tasks.spawn(write(
                store.clone(),
                Arc::clone(&self.expected),
                writer,
                opening.number,
                sync_every,
            ));
        }
        let reader: Rng = draw(self.seed, READER, opening.number);
        tasks.spawn(read(store.clone(), Arc::clone(&self.expected), reader));
        tokio::time::sleep(Duration::from_millis(opening.work_ms)).await;
        tasks.abort().await;
        self.count(&store);
        // A flush waits for as long as the disk is full.
        let flushes = opening.number % 2 == 1 && !self.is_failing;
        if opening.end == OpeningEnd::Closed
            && let Err(error) = self.close(store, flushes).await
        {
            // A working disk may still be too slow for a short stall limit.
            let is_slow = matches!(error, StoreError::Stalled { .. });
            assert!(self.is_failing || is_slow, "closing failed: {error}");
            self.stats.stopped += 1;
        }
    }

    async fn open(&self) -> Result<Store, StoreError> {
        (self.trace).note(NODE, "started", || "opens the store".to_owned());
        let opening = Store::open(self.drive.boot(), DIR, self.options.clone());
        let limit = Duration::from_millis(OPENING_MS_MAX);
        let opened = tokio::time::timeout(limit, opening).await;
        opened.expect("opening the store does not hang")
    }

    /// Closes the store, after a flush if it `flushes`. This must not hang, even on a full disk.
    async fn close(&self, store: Store, flushes: bool) -> Result<(), StoreError> {
        let limit = Duration::from_millis(CLOSING_MS_MAX);
        let close = async {
            if flushes {
                store.flush().await?;
                let frozen = store.stats().engine.frozen;
                assert_eq!(frozen, 0, "memtables remain after a flush");
            }
            store.close().await
        };
        let closed = tokio::time::timeout(limit, close).await;
        closed.expect("closing the store does not hang")
    }

    /// Checks all contents of a store that was just opened.
    async fn check(&self, store: &Store) -> Result<(), StoreError> {
        for writer in 0..self.expected.writers() {
            let found = read_all(store, writer).await?;
            self.expected.reopen(writer, &found);
        }
        (self.trace).note(NODE, "running", || {
            "the store has the expected contents".to_owned()
        });
        Ok(())
    }

    fn count(&mut self, store: &Store) {
        let engine = store.stats().engine;
        self.stats.tables += engine.tables.iter().sum::<u64>();
        self.stats.compactions += engine.compactions + engine.moves;
        self.stats.acknowledged = self.expected.total();
    }
}

/// The tasks of an opening, which are aborted at its end.
#[derive(Default)]
struct TaskGroup(Vec<JoinHandle<()>>);

impl TaskGroup {
    fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.push(tokio::task::spawn(task));
    }

    /// Aborts all tasks. Panics if one of them panicked.
    async fn abort(mut self) {
        for task in self.0.drain(..) {
            task.abort();
            match task.await {
                Err(error) if error.is_panic() => panic!("{error}"),
                _ => {}
            }
        }
    }
}

impl Drop for TaskGroup {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}
