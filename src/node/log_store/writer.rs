//! The log writer: the stage that makes the logs durable, one task for all shards. Everything that was queued
//! during the last sync is the next batch, and shares one sync.
//!
//! The write and the sync run on a blocking thread, so that a hanging disk cannot block the process. That costs a single client two wake-ups of
//! a thread on each node.
//!
//! If no job follows a batch for [`PROOF_DELAY`], or the node stops, the writer commits one proof that the batch is durable. No
//! acknowledgement depends on it, and a log that is busy or stays idle has none.
//!
//! If the disk is full the log writer waits for space (`reopen`). The replica then treats the disk as stalled: it
//! transfers its leadership, and the node acknowledges nothing.
//!
//! The few entries of an idle shard would keep all later segments, however much the others have truncated. Rare writes fill
//! segments with their proofs long before they fill a memtable. So the writer tells each replica which of its entries are in old
//! segments, and the replica flushes and truncates them (`replica/log_truncation`). Entries that it cannot apply, for lack of a
//! quorum, are copied to the newest segment.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;

use crate::{
    config::Limits,
    env::{
        PAGE_BYTES, rare,
        task::{Receiver, oneshot, select},
    },
    machine::{Reader, SHARDS_MAX, since},
    node::{
        Failure, FailureReason, LogStore, LogStoreError,
        log_store::{damaged_log, reopen::LogReopener},
        shard::SYSTEM,
    },
    raft::{Base, Entry, Membership, Persist, Restored},
    types::{LogPosition, ShardId},
};

/// The log is truncated only after a flush. Entries without changes, such as reads and rejected commands, do not
/// fill the memtable and cause none. So a checkpoint is made after this multiple of the memtable size in log
/// bytes.
pub(crate) const LOG_PER_MEMTABLE: usize = 2;

/// A truncation is queued while there are fewer jobs than this for each replica.
pub(crate) const JOBS_PER_REPLICA: usize = 2;

/// Maximum number of queued jobs. Beyond those, each replica has room for a batch and for a truncation that races with others.
/// One more job starts or removes a replica, and the last one closes the log.
pub(crate) const QUEUE_JOBS: usize = (JOBS_PER_REPLICA + 2) * (SHARDS_MAX as usize + 1) + 2;

/// The time without a job after which the last batch gets a proof. A write that arrives during the proof's sync waits for it. So
/// this is no round number, which a client's period might equal, and leaves a slow disk time to finish within 100 ms.
const PROOF_DELAY: Duration = Duration::from_millis(70);

/// The time after which a busy log records its durable end again, in microseconds.
const RECORD_INTERVAL_US: u64 = 100_000;

/// The interval at which an idle writer checks the cluster version, which rises only after its entry is written.
const VERSION_INTERVAL: Duration = Duration::from_millis(100);

/// A job for the log writer.
pub(crate) enum WriterJob {
    /// Makes a batch durable, then notifies its replica.
    Persist(ShardId, Persist),
    /// Removes the entries up to this base.
    Compact(ShardId, Base),
    /// Writes these entries again, if they are the whole log.
    CopyForward(ShardId, Vec<Entry>),
    /// Returns the empty log of a replica that is to start. It begins at this base, unless it exists.
    Create(ShardId, Base, oneshot::Sender<Restored>),
    /// Returns the log of a replica that has stopped for a repair, and its last applied entry. The sender is dropped if the log
    /// cannot be read.
    Read(ShardId, oneshot::Sender<(Restored, LogPosition)>),
    /// Adds a replica to notify.
    Attach(WriterLink),
    /// Discards the entries of a replica that has stopped, durably. It keeps this membership, or else that of its base.
    Discard(ShardId, Option<Membership>, oneshot::Sender<()>),
    /// Commits a proof for all batches, and ends the writer. The sender is dropped then.
    Close(oneshot::Sender<()>),
}

/// The log writer's report to a replica that keeps an old segment.
#[derive(Default)]
pub(crate) struct PinReport {
    /// The last entry of the replica that does so; 0 if there is none.
    pub index: AtomicU64,
    /// The size of the commands that all replicas have written until then, and of their proofs, in bytes.
    pub written_bytes: AtomicU64,
}

/// The way from the log writer to a replica.
pub(crate) struct WriterLink {
    pub shard: ShardId,
    /// Takes a batch that has become durable.
    pub announce: Box<dyn Fn(Persist) + Send + Sync>,
    pub pin: Arc<PinReport>,
    /// The last entry that the replica is known to have applied.
    pub applied: Arc<Mutex<LogPosition>>,
    /// Reads its state.
    pub reader: Reader,
}

/// The log writer. It owns the log store, whose file is the only one that is synced on the path of a write.
pub(crate) struct Writer {
    store: LogStore,
    jobs: Receiver<WriterJob>,
    replicas: BTreeMap<ShardId, WriterLink>,
    /// The number of full segments that are not old.
    recent_segments: u64,
    /// The size of all new commands and proofs so far, in bytes.
    written_bytes: u64,
    /// The time from which on the durable end is recorded after a batch.
    record_us: u64,
    /// True until the cluster version lets the record of the durable end precede the segments.
    awaits_version: bool,
    /// True from a start with an incomplete log until the logs of all replicas are restored.
    awaits_repair: bool,
    /// The sender of [`WriterJob::Close`], once that has arrived.
    closing: Option<oneshot::Sender<()>>,
    failure: Failure,
    reopener: LogReopener,
}

impl Writer {
    /// Creates the writer of a node, without replicas.
    pub(crate) fn new(
        store: LogStore,
        reopener: LogReopener,
        jobs: Receiver<WriterJob>,
        limits: &Limits,
        failure: Failure,
    ) -> Self {
        Writer {
            store,
            jobs,
            replicas: BTreeMap::new(),
            recent_segments: recent_segments(limits),
            written_bytes: 0,
            record_us: 0,
            awaits_version: true,
            awaits_repair: false,
            closing: None,
            failure,
            reopener,
        }
    }

    /// Adds a replica to notify.
    pub(crate) fn attach(&mut self, link: WriterLink) {
        self.replicas.insert(link.shard, link);
    }

    /// Runs until the log is closed, the replicas have ended or the disk fails. After a failed write or sync nothing
    /// is acknowledged any more, and the node fails, unless the disk was only full.
    pub(crate) async fn run(mut self) {
        self.awaits_repair = self.has_damaged_log();
        if let Err(error) = self.serve().await {
            let reason = FailureReason::of(error).after("the log cannot be written");
            self.failure.report(reason);
        }
    }

    async fn serve(&mut self) -> Result<(), LogStoreError> {
        while let Some(job) = self.next_job().await? {
            let mut batch = vec![job];
            while !rare::buggify("write a batch alone")
                && let Ok(job) = self.jobs.try_recv()
            {
                batch.push(job);
            }
            self.write(batch).await?;
            if self.awaits_repair && !self.has_damaged_log() {
                self.end_repair().await;
            }
            if self.closing.is_some() {
                return self.prove().await;
            }
            if self.reopener.clock.now_us() >= self.record_us {
                self.record_end().await;
            }
        }
        Ok(())
    }

    /// Waits for a job, and proves the last batch if that takes long. `None` if the replicas have ended.
    async fn next_job(&mut self) -> Result<Option<WriterJob>, LogStoreError> {
        if self.store.needs_proof {
            select! {
                biased;
                job = self.jobs.recv() => return Ok(job),
                () = self.reopener.clock.sleep(PROOF_DELAY) => self.prove().await?,
            }
        }
        while self.awaits_version {
            select! {
                biased;
                job = self.jobs.recv() => return Ok(job),
                () = self.reopener.clock.sleep(VERSION_INTERVAL) => {}
            }
            if self.follow_version() {
                self.record_end().await;
            }
        }
        Ok(self.jobs.recv().await)
    }

    /// Has the record of the durable end precede the segments if the cluster version permits it. Returns true then.
    fn follow_version(&mut self) -> bool {
        let permits =
            |system: &WriterLink| system.reader.cluster_version() >= since::LEADING_LOG_END;
        self.awaits_version =
            self.awaits_version && !self.replicas.get(&SYSTEM).is_some_and(permits);
        if !self.awaits_version {
            self.store.wal.put_end_first();
        }
        !self.awaits_version
    }

    /// Commits a proof for all batches, as soon as there is space for it.
    async fn prove(&mut self) -> Result<(), LogStoreError> {
        // It reaches into the next block. With few and small writes, proofs take nearly all of the log.
        self.written_bytes += PAGE_BYTES;
        if let Err(error) = self.store.prove().await {
            // The new segment of an opening is a proof as well.
            self.reopener.reopen(&mut self.store, error, 0, 0).await?;
        }
        self.record_end().await;
        Ok(())
    }

    /// Records the durable end of the log; durably if the node stops. After an error the earlier record stands.
    async fn record_end(&mut self) {
        self.record_us = self.reopener.clock.now_us() + RECORD_INTERVAL_US;
        self.follow_version();
        let replicas = self.replicas.iter();
        let applied = replicas.map(|(shard, link)| (*shard, *link.applied.lock()));
        if let Err(error) = self.store.record_end(applied, self.closing.is_some()).await {
            tracing::debug!("the end of the log is not recorded: {error}");
        }
    }

    /// Returns true if the log of a replica is incomplete. Those of removed replicas always are, and do not count.
    fn has_damaged_log(&self) -> bool {
        let mut shards = self.replicas.keys();
        shards.any(|shard| self.store.is_damaged(*shard))
    }

    /// Removes the segments that a salvage has set aside. After an error they stay until the next repair.
    async fn end_repair(&mut self) {
        self.awaits_repair = false;
        if let Err(error) = damaged_log::remove(&self.reopener.disk).await {
            tracing::warn!("cannot remove the segments of the damaged log: {error}");
        }
    }

    async fn write(&mut self, batch: Vec<WriterJob>) -> Result<(), LogStoreError> {
        let (mut written, mut cuts) = (Vec::new(), Vec::new());
        let (mut created, mut discarded) = (Vec::new(), Vec::new());
        let (mut copies, mut reads) = (Vec::new(), Vec::new());
        for job in batch {
            match job {
                WriterJob::Persist(shard, persist) => written.push((shard, persist)),
                WriterJob::Compact(shard, base) => cuts.push((shard, base)),
                WriterJob::CopyForward(shard, entries) => copies.push((shard, entries)),
                WriterJob::Create(shard, base, done) => created.push((shard, base, done)),
                WriterJob::Attach(link) => self.attach(link),
                WriterJob::Read(shard, done) => reads.push((shard, done)),
                WriterJob::Discard(shard, members, done) => discarded.push((shard, members, done)),
                WriterJob::Close(done) => self.closing = Some(done),
            }
        }
        if !written.is_empty() {
            self.persist(&written).await?;
        }
        for (shard, persist) in written {
            (self.replicas[&shard].announce)(persist);
        }
        for (shard, base) in cuts {
            if let Err(error) = self.store.compact(shard, base).await {
                self.reopener.reopen(&mut self.store, error, 0, 0).await?;
                // The next truncation includes the others.
                break;
            }
        }
        for (shard, entries) in copies {
            if let Err(error) = self.store.copy_forward(shard, entries).await {
                self.reopener.reopen(&mut self.store, error, 0, 0).await?;
            }
        }
        // The callers may have gone.
        for (shard, base, done) in created {
            let _ = done.send(self.create(shard, &base).await?);
        }
        for (shard, done) in reads {
            // A truncation may not be committed yet.
            self.persist(&[]).await?;
            let log = self.reopener.read(&self.store, shard).await;
            if let Some((log, replica)) = log.zip(self.replicas.get(&shard)) {
                let _ = done.send((log, *replica.applied.lock()));
            }
        }
        for (shard, members, done) in discarded {
            self.discard(shard, members).await?;
            let _ = done.send(());
        }
        for (shard, index) in self.store.pinned(self.recent_segments) {
            if let Some(replica) = self.replicas.get(&shard) {
                let pin = &replica.pin;
                pin.index.store(index, Ordering::Relaxed);
                (pin.written_bytes).store(self.written_bytes, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// Returns the empty log of a shard, as soon as there is space for it.
    async fn create(&mut self, shard: ShardId, base: &Base) -> Result<Restored, LogStoreError> {
        let (store, mut attempts) = (&mut self.store, 0);
        loop {
            match store.create(shard, base).await {
                Ok(restored) => return Ok(restored),
                Err(error) => self.reopener.reopen(store, error, attempts, 0).await?,
            }
            attempts += 1;
        }
    }

    /// Discards the entries of a shard, as soon as there is space to record that.
    async fn discard(
        &mut self,
        shard: ShardId,
        members: Option<Membership>,
    ) -> Result<(), LogStoreError> {
        self.replicas.remove(&shard);
        let (store, mut attempts) = (&mut self.store, 0);
        while let Err(error) = store.discard(shard, members.clone()).await {
            self.reopener.reopen(store, error, attempts, 0).await?;
            attempts += 1;
        }
        Ok(())
    }

    /// Makes the batches durable, as soon as there is space for them.
    async fn persist(&mut self, written: &[(ShardId, Persist)]) -> Result<(), LogStoreError> {
        let bytes = written.iter().map(|(_, it)| bytes_of(&it.entries)).sum();
        self.written_bytes += bytes;
        for attempts in 0.. {
            for (shard, persist) in written {
                self.store.append(*shard, persist);
            }
            let Err(error) = self.store.commit().await else {
                break;
            };
            let store = &mut self.store;
            self.reopener.reopen(store, error, attempts, bytes).await?;
        }
        Ok(())
    }
}

/// Returns the number of segments that a single busy shard needs: for its entries between two flushes, and for its followers.
fn recent_segments(limits: &Limits) -> u64 {
    let bytes = (LOG_PER_MEMTABLE * limits.memtable_bytes) as u64 + limits.log_bytes_kept;
    bytes.div_ceil(limits.segment_bytes as u64)
}

/// Returns the size of the commands of these entries in bytes.
fn bytes_of(entries: &[Entry]) -> u64 {
    let commands = entries.iter().map(|entry| entry.payload.data());
    commands.map(|data| data.len() as u64).sum()
}
