//! The applier: the stage that applies committed entries, one task per shard. It is the only writer of the state
//! machine. While it is busy, or waits for a write stall to end, the replica continues to replicate.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    cluster::Roster,
    config::HistoryLimit,
    env::{
        Disk, DiskResult, rare,
        task::{Receiver, Sender, Tasks, oneshot, watch},
    },
    machine::{Machine, MachineError, Snapshot, members_of_command},
    node::{
        Event, Failure, FailureCause, FailureReason, StartError,
        data_dir::{
            removal,
            repair_marks::{Doubt, Repair, RepairMarks},
        },
        log_store::writer::LOG_PER_MEMTABLE,
        membership::applied_roster,
        pace::ScanPace,
        replica::{
            handle::SystemLink,
            inputs::StageCompletion,
            outbox::Outbox,
            repair::{
                consistency_check::{self, BatchHashes},
                verification,
            },
            snapshot::{
                receiver::IncomingSnapshot,
                sender::{self, OutgoingSnapshot, TransferResources},
            },
        },
        waiter::Waiter,
    },
    raft::{Base, Entry, Payload},
    rpc::{LeaderResult, SnapshotChunk, SnapshotOffer, StateHash},
    types::{Index, LogPosition, NodeId},
};

/// The estimated size of an entry in the log without its command, in bytes.
const ENTRY_OVERHEAD: usize = 64;

/// A job for the applier.
#[derive(Debug)]
pub(crate) enum ApplierJob {
    /// Applies committed entries in order, and sends each result to its waiter.
    Apply(Vec<(Entry, Option<Waiter>)>),
    /// Determines the history that can be compacted at this log time.
    FindCompaction {
        /// The log time in milliseconds.
        log_time_ms: u64,
    },
    /// Sends a snapshot to a follower.
    SendSnapshot(OutgoingSnapshot),
    /// Takes a snapshot for a caller on this node.
    Snapshot(oneshot::Sender<Snapshot>),
    /// Processes the offer of a snapshot.
    Offer(NodeId, SnapshotOffer),
    /// Processes a chunk of a snapshot.
    Chunk(NodeId, SnapshotChunk),
    /// Begins to flush the entries up to this index.
    Flush(Index),
    /// Reclaims the space of deleted keys and compacted revisions; with more effort if true.
    ReclaimSpace(bool),
    /// Marks the replica, which then starts again and is repaired.
    Repair(Repair),
    /// Keeps the evidence of lost writes, with this description, and marks the node for the alarm.
    RecordLoss(String),
    /// Records that the state after this entry has agreed with the others.
    MarkVerified(Index),
    /// Records whether the state is disputed.
    MarkDisputed(bool),
}

/// The applier of one shard.
pub(crate) struct Applier {
    pub(crate) machine: Machine,
    /// The system group, whose watches see the entries of all groups.
    pub(crate) system: SystemLink,
    pub(crate) outbox: Outbox,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) jobs: Receiver<ApplierJob>,
    pub(crate) failure: Failure,
    /// True if the node starts again as a new member when it was removed.
    pub(crate) returns: bool,
    pub(crate) history: HistoryLimit,
    pub(crate) incoming: Option<IncomingSnapshot>,
    /// While a repair awaits its snapshot, the index after which the log begins. An earlier snapshot cannot be used.
    pub(crate) log_base: Option<Index>,
    pub(crate) marks: RepairMarks,
    /// The entry of the last snapshot that was installed.
    pub(crate) installed: Index,
    /// The task that computes a digest, and its pace.
    pub(crate) scan: Tasks,
    pub(crate) scan_pace: ScanPace,
    /// Shows the log writer the last entry that is known to have been applied.
    pub(crate) applied: Arc<Mutex<LogPosition>>,
    /// The size of the log entries since the last checkpoint, in bytes.
    pub(crate) log_bytes: usize,
    /// The tasks that send snapshots.
    pub(crate) senders: Tasks,
    /// The resources that they share.
    pub(crate) resources: TransferResources,
    /// Publishes the applied membership.
    pub(crate) roster: watch::Sender<Roster>,
}

impl Applier {
    /// Runs until the replica has ended or the state machine fails. Calls `restart` with the finding once the replica is marked for a repair.
    pub(crate) async fn run(
        mut self,
        done: Sender<StageCompletion>,
        restart: impl FnOnce(FailureReason),
    ) {
        self.machine.share_values_with_log();
        while let Some(job) = self.jobs.recv().await {
            let result = match job {
                ApplierJob::Apply(entries) => self.apply_all(entries, &done).await.map(Some),
                ApplierJob::Offer(from, offer) => {
                    self.take_offer(from, offer);
                    Ok(None)
                }
                ApplierJob::Chunk(from, chunk) => self.receive(from, chunk).await,
                ApplierJob::FindCompaction { log_time_ms } => {
                    let due = self.machine.compaction_due(&self.history, log_time_ms);
                    Ok(due.map(StageCompletion::CompactionDue))
                }
                ApplierJob::SendSnapshot(outgoing) => {
                    self.send_snapshot(outgoing, done.clone());
                    Ok(None)
                }
                ApplierJob::Snapshot(waiter) => {
                    // The caller may have gone.
                    let _ = waiter.send(self.machine.snapshot());
                    Ok(None)
                }
                ApplierJob::Flush(index) => {
                    let begun = self.machine.checkpoint_through(index).await;
                    begun.map(|()| None)
                }
                ApplierJob::ReclaimSpace(is_urgent) => {
                    let reclaimed = self.machine.reclaim_space(is_urgent).await;
                    reclaimed.map(|()| None)
                }
                ApplierJob::Repair(repair) => return self.restart_for(repair, restart).await,
                ApplierJob::RecordLoss(reason) => Ok(Some(self.record_loss(&reason).await)),
                // A later snapshot needs its own verification.
                ApplierJob::MarkVerified(index) if index < self.installed => Ok(None),
                // The digest after a split omits the keys. Their copies still have to inherit the mark, so the next start removes it.
                ApplierJob::MarkVerified(_) if self.machine.has_seed() => Ok(None),
                ApplierJob::MarkVerified(_) => {
                    self.warn_of(self.marks.verified().await);
                    Ok(None)
                }
                ApplierJob::MarkDisputed(is_disputed) => {
                    self.warn_of(self.marks.set(Doubt::Disputed, is_disputed).await);
                    Ok(None)
                }
            };
            match result {
                // A closed channel means that the node is stopping.
                Ok(Some(completion)) => drop(done.send(completion).await),
                Ok(None) => {}
                // The replica is being removed.
                Err(_) if self.machine.is_closed() => return,
                Err(error @ MachineError::VersionTooOld { .. }) => {
                    return self.failure.suspend(error.to_string());
                }
                Err(error) if error.is_damaged_file() => {
                    let reason = FailureReason::of(error);
                    let is_blocked = true;
                    let damaged = StageCompletion::StateDamaged { reason, is_blocked };
                    let _ = done.send(damaged).await;
                    return self.await_replacement(&done, restart).await;
                }
                Err(error) => {
                    let reason = FailureReason::of(error).after(self.outbox.shard);
                    return self.failure.report(reason);
                }
            }
        }
    }

    async fn apply_all(
        &mut self,
        entries: Vec<(Entry, Option<Waiter>)>,
        done: &Sender<StageCompletion>,
    ) -> Result<StageCompletion, MachineError> {
        let mut scanned = None;
        let (mut due, mut has_stamp) = (Vec::new(), false);
        let stalled_us = self.machine.stalled_us();
        let applied = self.machine.applied().index;
        let commands = entries
            .iter()
            .filter(|(entry, _)| entry.at.index > applied)
            .filter_map(|(entry, _)| match &entry.payload {
                Payload::Command { data, .. } => Some(data),
                Payload::Noop | Payload::Membership(_) => None,
            });
        let command_bytes = commands.clone().map(Bytes::len).sum();
        self.resources.count_applied(command_bytes);
        self.machine.prefetch(commands);
        for (entry, waiter) in entries {
            // A snapshot contains the entry already: after a restart, or because it was installed after the
            // entry was committed. The outcome is no longer known.
            if entry.at.index <= self.machine.applied().index {
                if let Some(waiter) = waiter {
                    let why = "its effect arrived in a snapshot";
                    self.outbox
                        .answer(waiter, LeaderResult::Unknown(why.into()));
                }
                continue;
            }
            has_stamp |= matches!(entry.payload, Payload::Command { .. });
            let before_ms = self.machine.log_time_ms();
            let verifies = verification::begins(&entry, self.machine.applied());
            self.apply(&entry, waiter).await?;
            if verifies {
                let (scan, pace) = (self.machine.begin_digest(), self.scan_pace.clone());
                self.scan = Tasks::default();
                (self.scan).spawn(verification::scan(
                    self.outbox.shard,
                    scan,
                    pace,
                    done.clone(),
                ));
                scanned = Some(entry.at.index);
            }
            if consistency_check::is_due(&entry, before_ms, self.machine.log_time_ms()) {
                due.push(self.state_hash());
            }
        }
        *self.applied.lock() = self.machine.applied();
        self.forget_overtaken();
        self.system.resolve();
        let (applied, durable) = (self.machine.applied().index, self.machine.durable());
        Ok(StageCompletion::Applied {
            applied,
            durable,
            states: BatchHashes {
                due,
                last: self.state_hash(),
                scanned,
            },
            stalled_us: self.machine.stalled_us() - stalled_us,
            log_time_ms: has_stamp.then(|| self.machine.log_time_ms()),
            version: self.machine.version(),
            leases: self.machine.take_lease_changes(),
        })
    }

    /// Returns the hash of the present state.
    pub(crate) fn state_hash(&self) -> StateHash {
        StateHash {
            index: self.machine.applied().index,
            hash: self.machine.hash(),
        }
    }

    /// Marks the replica, and has it start again.
    async fn restart_for(&self, repair: Repair, restart: impl FnOnce(FailureReason)) {
        let wall_ms = self.scan_pace.clock.wall_ms();
        match self.marks.request(&repair, wall_ms).await {
            Ok(()) => restart(repair.reason),
            Err(error) => self.failure.report(repair.reason.unrecorded(error)),
        }
    }

    /// Logs that a mark could not be changed. The next start then repeats a snapshot or a comparison.
    fn warn_of(&self, marked: DiskResult<()>) {
        if let Err(error) = marked {
            tracing::warn!("{}: cannot update a mark: {error}", self.outbox.shard);
        }
    }

    /// Records a loss. The replica continues even if the disk refuses, since others wait for it.
    async fn record_loss(&self, reason: &str) -> StageCompletion {
        self.warn_of(self.marks.record_loss(reason).await);
        StageCompletion::LossRecorded
    }

    /// Discards all jobs for the state machine until it is replaced.
    async fn await_replacement(
        mut self,
        done: &Sender<StageCompletion>,
        restart: impl FnOnce(FailureReason),
    ) {
        while let Some(job) = self.jobs.recv().await {
            match job {
                ApplierJob::Repair(repair) => return self.restart_for(repair, restart).await,
                ApplierJob::RecordLoss(reason) => {
                    let _ = done.send(self.record_loss(&reason).await).await;
                }
                _ => {}
            }
        }
    }

    async fn apply(&mut self, entry: &Entry, waiter: Option<Waiter>) -> Result<(), MachineError> {
        let nothing = Bytes::new();
        let (at, outcome) = (entry.at, self.machine.apply_entry(entry).await?);
        let data = match &entry.payload {
            Payload::Command { data, .. } => data,
            Payload::Noop | Payload::Membership(_) => &nothing,
        };
        if let Some(observer) = &self.outbox.observer {
            observer.executed(self.outbox.shard, data, &outcome, &self.machine);
        }
        let hash = self.machine.hash();
        self.outbox.observe(Event::Applied {
            at: entry.at,
            hash,
            data,
        });
        if let Some(waiter) = waiter {
            let result = match outcome {
                Ok(outcome) => LeaderResult::Applied { at, outcome },
                Err(reason) => LeaderResult::NotDone(reason.into()),
            };
            self.outbox.answer(waiter, result);
        }
        // After the reply: an entry that removes this node is the last one that it answers.
        if entry.payload.membership().is_some() || members_of_command(data).is_some() {
            self.show_members(at).await;
        }
        self.log_bytes += entry.payload.data().len() + ENTRY_OVERHEAD;
        let is_due = self.log_bytes > LOG_PER_MEMTABLE * self.machine.memtable_bytes();
        if is_due || rare::buggify("make a checkpoint early") {
            self.log_bytes = 0;
            return self.machine.checkpoint().await;
        }
        self.machine.settle().await
    }

    /// Publishes the applied membership, which the entry at `since` has changed. Ends the node's service if it
    /// has been removed.
    async fn show_members(&self, since: LogPosition) {
        let roster = applied_roster(&self.machine, since);
        let removed = roster.members.was_removed(self.outbox.node);
        self.roster.send_replace(roster);
        if removed {
            let error = StartError::Removed(self.outbox.node.0);
            removal::end_service(
                &self.disk,
                &self.failure,
                self.returns,
                FailureCause::Dismissed.because(error.to_string()),
            )
            .await;
        }
    }

    fn send_snapshot(&mut self, outgoing: OutgoingSnapshot, done: Sender<StageCompletion>) {
        let (snapshot, resources) = (self.machine.snapshot(), self.resources.clone());
        self.senders
            .spawn(sender::send(outgoing, snapshot, resources, done));
    }

    async fn receive(
        &mut self,
        from: NodeId,
        chunk: SnapshotChunk,
    ) -> Result<Option<StageCompletion>, MachineError> {
        let Some(state) = self.take_chunk(from, chunk).await? else {
            return Ok(None);
        };
        let at = self.machine.applied();
        if self.log_base.take().is_some() {
            self.warn_of(self.marks.replaced().await);
        }
        tracing::info!(
            "{}: installed a snapshot of entry {at} from {from}",
            self.outbox.shard
        );
        self.installed = at.index;
        self.scan = Tasks::default();
        self.log_bytes = 0;
        self.system.resolve();
        self.show_members(at).await;
        self.outbox.observe(Event::Installed {
            at,
            hash: self.machine.hash(),
        });
        let membership = self.machine.membership().clone();
        let base = Base { at, membership };
        let leases = self.machine.take_lease_changes();
        Ok(Some(StageCompletion::Installed {
            base,
            state,
            version: self.machine.version(),
            log_time_ms: self.machine.log_time_ms(),
            leases,
        }))
    }
}
