//! The replica of a shard on one node. The *replica loop* in this file is the only task that uses the shard's
//! `Raft`. It passes inputs to Raft and its outputs to the other stages, and never waits for a disk or a peer.
//!
//! Each turn of the loop has three steps:
//! 1. It takes inputs in the order of their urgency: ticks, completed work, messages of peers, requests.
//! 2. It asks Raft for a `Ready` value.
//! 3. It sends the messages and passes entries to the log writer and the applier, one batch at a time to each.
//!
//! The other files extend [`Replica`] by one subject each.

use std::time::Duration;

use crate::{
    cluster::Roster,
    config::{HistoryLimit, Limits},
    env::{
        Clock, Timer, rare,
        task::{Receiver, Sender, select, watch},
    },
    machine::{LeaseChange, Reader},
    node::{
        Event, Failure,
        log_store::writer::WriterJob,
        replica::{
            applier::ApplierJob,
            commit_notice::CommitNotice,
            consistency_check::{BatchHashes, ConsistencyCheck},
            damage::StateDamage,
            forwards::Forwards,
            inbox::InboxReceiver,
            leases::LeaseTimers,
            log_clock::LogClock,
            log_loss::ReportedLosses,
            membership::last_members,
            outbox::Outbox,
            pending::Pending,
            reads::Reads,
            requests::LocalRequest,
            slow_disk::DiskWatch,
            slow_writes::WriteTimes,
            space::ClusterSpace,
            step_down::StepDown,
            waiter::Waiter,
        },
        snapshot::schedule::SnapshotSchedule,
        status::StatusCell,
    },
    raft::{Base, Body, Capacity, Membership, Message, Raft, Ready},
    rpc::{LeaderResult, PeerBody, StateHash},
    types::{Index, LogPosition, NodeId, Revision, Term},
};

mod admin;
pub(super) mod applied_log;
pub(super) mod applier;
mod commit_notice;
pub(super) mod consistency_check;
mod damage;
mod followers;
mod forwards;
pub(super) mod inbox;
mod leases;
mod log_clock;
mod log_loss;
mod log_truncation;
pub(super) mod membership;
pub(super) mod open;
pub(super) mod outbox;
mod pending;
mod progress;
mod reads;
pub(super) mod requests;
pub(super) mod sent_answers;
mod slow_disk;
mod slow_writes;
mod snapshots;
mod space;
mod step_down;
mod upkeep;
pub(super) mod waiter;

/// Maximum number of messages that are taken from each queue before Raft is asked for its output. Limits the
/// size of a batch.
const DRAIN_MAX: usize = 256;

/// The completion of work that another stage did for the replica.
#[derive(Debug)]
pub(super) enum StageCompletion {
    /// A batch of the log is durable.
    Persisted {
        /// Raft's number of the batch.
        ticket: u64,
    },
    /// A batch of entries is applied.
    Applied {
        /// The index of the last applied entry.
        applied: Index,
        /// The last entry whose effect is durable in the state machine.
        durable: LogPosition,
        /// The hashes of the state machine for the consistency check.
        states: BatchHashes,
        /// The time that the batch waited for flushes and compactions, in microseconds.
        stalled_us: u64,
        /// The log time of the last entry, in milliseconds; `None` if no entry had a stamp.
        log_time_ms: Option<u64>,
        /// The cluster version after the last entry.
        version: u32,
        /// The leases that have changed.
        leases: Vec<LeaseChange>,
    },
    /// The history before this revision is old enough to be compacted.
    CompactionDue(Revision),
    /// A file of the state machine is damaged.
    StateDamaged {
        /// The error, which names the file.
        reason: String,
        /// True if the applier has stopped at an entry.
        is_blocked: bool,
    },
    /// A snapshot has replaced the state machine, durably.
    Installed {
        /// The last entry in the snapshot, and the membership as of that entry.
        base: Base,
        /// The hash of the state after it.
        state: StateHash,
        /// The cluster version as of that entry.
        version: u32,
        /// Its log time, in milliseconds.
        log_time_ms: u64,
        /// The leases that have changed.
        leases: Vec<LeaseChange>,
    },
    /// The transfer of a snapshot has ended.
    SnapshotSent {
        /// The receiver.
        peer: NodeId,
        /// The number of the transfer.
        id: u64,
        /// True if the receiver has the snapshot.
        ok: bool,
    },
}

/// The input queues of a replica.
pub(super) struct Inputs {
    pub(super) completions: Receiver<StageCompletion>,
    pub(super) peers: InboxReceiver,
    pub(super) requests: Receiver<LocalRequest>,
}

/// The replica of one shard.
pub(super) struct Replica {
    pub(super) raft: Raft,
    pub(super) outbox: Outbox,
    pub(super) clock: Clock,
    pub(super) limits: Limits,
    pub(super) history: HistoryLimit,
    /// The time of the node's clock at which history may be compacted again, in milliseconds.
    pub(super) next_compaction_ms: u64,
    /// The time at which the cluster version or the first revision may be proposed again, in milliseconds.
    pub(super) next_version_ms: u64,
    pub(super) log_clock: LogClock,
    /// Reads the applied state.
    pub(super) reader: Reader,
    /// True until the applied state is known not to be sealed.
    pub(super) may_be_sealed: bool,
    /// The cluster version as of the last applied entry.
    pub(super) cluster_version: u32,
    pub(super) writer: Sender<WriterJob>,
    pub(super) applier: Sender<ApplierJob>,
    /// True while the log writer has a batch of this replica.
    pub(super) writing: bool,
    /// True while the applier has a batch of this replica.
    pub(super) applying: bool,
    /// True if followers should learn the commit index with the next output of Raft, because of a tick.
    pub(super) ticked: bool,
    pub(super) commit_notice: CommitNotice,
    pub(super) durable: LogPosition,
    pub(super) pending: Pending,
    pub(super) reads: Reads,
    pub(super) leases: LeaseTimers,
    pub(super) forwards: Forwards,
    pub(super) transfers: SnapshotSchedule,
    pub(super) step_down: StepDown,
    pub(super) disk: DiskWatch,
    pub(super) space: ClusterSpace,
    pub(super) damage: StateDamage,
    pub(super) consistency: ConsistencyCheck,
    pub(super) losses: ReportedLosses,
    pub(super) failure: Failure,
    pub(super) board: StatusCell,
    /// Publishes the membership of the last entry in the log that contains a list of members.
    pub(super) pending_roster: watch::Sender<Roster>,
    /// The applied membership.
    pub(super) roster: watch::Receiver<Roster>,
    /// The last entry with a list of members that this node proposed.
    pub(super) listed: LogPosition,
    /// The last term that this node led, and the last commit index, as reported to the observer.
    pub(super) seen: (Term, Index),
    /// The last term with a known leader, and the number of such terms in this process.
    pub(super) led: (Term, u64),
    pub(super) write_times: WriteTimes,
    /// The last membership that was reported to the observer.
    pub(super) seen_members: Membership,
}

impl Replica {
    /// Runs until the node stops or fails. A node that was removed tries to transfer its leadership first, so
    /// that the others do not have to wait for an election.
    pub(super) async fn run(mut self, mut inputs: Inputs) {
        let mut next_tick = self.tick_timer();
        self.advance();
        while !self.failure.is_reported() || self.raft.is_transferring_leadership() {
            // The order of the branches: a flood of requests delays neither elections nor commits.
            select! {
                biased;
                () = &mut next_tick => {
                    self.tick();
                    next_tick = self.tick_timer();
                }
                Some(completion) = inputs.completions.recv() => self.complete(completion),
                Some((from, body)) = inputs.peers.recv() => self.receive(from, body),
                request = inputs.requests.recv() => match request {
                    Some(request) => self.request(request),
                    None => return,
                },
                () = self.commit_notice.delayed() => {}
            }
            self.drain(&mut inputs);
            self.advance();
        }
    }

    fn tick_timer(&self) -> Timer {
        self.clock.timer(Duration::from_millis(self.limits.tick_ms))
    }

    /// Processes the other queued messages, which then share network messages and a sync.
    fn drain(&mut self, inputs: &mut Inputs) {
        let most = match rare::buggify("take one message at a time") {
            true => 1,
            false => rare::bound("inputs of a turn", DRAIN_MAX, 2),
        };
        for _ in 0..most {
            match inputs.completions.try_recv() {
                Ok(completion) => self.complete(completion),
                Err(_) => break,
            }
        }
        for _ in 0..most {
            match inputs.peers.try_recv() {
                Some((from, body)) => self.receive(from, body),
                None => break,
            }
        }
        for _ in 0..most {
            match inputs.requests.try_recv() {
                Ok(request) => self.request(request),
                Err(_) => break,
            }
        }
    }

    fn tick(&mut self) {
        self.ticked = true;
        self.raft.tick(self.clock.now_us());
        self.tick_step_down();
        self.watch_disk();
        self.tick_space();
        self.tick_damage();
        self.tick_leases();
        self.tick_upkeep();
        self.tick_followers();
        self.tick_slow_writes();
        self.send_snapshots();
        self.pending.sweep();
        self.tick_forwards();
        self.tick_consistency();
        for id in self.reads.tick(self.limits.election_ticks) {
            self.ask(id);
        }
    }

    fn complete(&mut self, completion: StageCompletion) {
        match completion {
            StageCompletion::Persisted { ticket } => {
                self.writing = false;
                self.disk.write_ended(self.clock.now_us());
                self.raft.persisted(ticket);
                self.record_stored();
            }
            StageCompletion::CompactionDue(revision) => self.compact_history(revision),
            StageCompletion::StateDamaged { reason, is_blocked } => {
                self.state_damaged(reason, is_blocked);
            }
            StageCompletion::Applied {
                applied,
                durable,
                states,
                stalled_us,
                log_time_ms,
                version,
                leases,
            } => {
                self.applying = false;
                self.take_log_time(log_time_ms);
                self.cluster_version = version;
                self.leases.update(leases, self.clock.now_us());
                self.durable = durable;
                self.raft.applied(applied);
                self.record_applied(applied, stalled_us);
                self.reads.applied(applied);
                self.forwards.applied(applied);
                self.publish_states(states);
                self.compact();
            }
            StageCompletion::Installed {
                base,
                state,
                version,
                log_time_ms,
                leases,
            } => {
                self.consistency.changed(state, self.clock.now_us());
                self.take_log_time(Some(log_time_ms));
                self.cluster_version = version;
                self.leases.update(leases, self.clock.now_us());
                self.installed(base);
            }
            StageCompletion::SnapshotSent { peer, id, ok } => {
                let now_us = self.clock.now_us();
                if self.transfers.end(peer, id, ok, now_us) {
                    self.raft.snapshot_ended(peer, ok);
                }
            }
        }
    }

    fn receive(&mut self, from: NodeId, body: PeerBody) {
        match body {
            PeerBody::Raft(message) => self.step(message),
            PeerBody::Forward(forward) => self.take_forward(from, forward),
            PeerBody::ForwardReply(reply) => self.take_reply(reply),
            // If the queue is full, these are dropped, and the sender repeats them.
            PeerBody::SnapshotOffer(offer) if self.leads(from, offer.term, offer.at) => {
                self.applier_job(ApplierJob::Offer(from, offer));
            }
            PeerBody::SnapshotChunk(chunk) if self.leads(from, chunk.term, chunk.at) => {
                self.applier_job(ApplierJob::Chunk(from, chunk));
            }
            PeerBody::SnapshotOffer(_) | PeerBody::SnapshotChunk(_) => {}
            PeerBody::SnapshotAck(ack) => self.take_ack(from, ack),
            PeerBody::SnapshotRequest => self.take_snapshot_request(from),
            PeerBody::StateHash(state) => self.take_state(from, state),
            PeerBody::SpaceReport(is_low) => self.take_space_report(from, is_low),
        }
    }

    fn step(&mut self, message: Message) {
        self.outbox.observe(Event::Received { message: &message });
        let from = message.from;
        if message.body == Body::TimeoutNow {
            self.disk.transferred();
        }
        self.report_if_implausible(&message);
        self.measure_round_trip(from, &message);
        // The time is read here, not at the start of the loop: lease promises begin now.
        self.raft.step(message, self.clock.now_us());
        self.record_commit(from);
        if self.raft.leader() == Some(from) {
            self.board.heard(self.clock.now_us());
        }
    }

    /// Executes everything that Raft asks for.
    fn advance(&mut self) {
        self.record_proposed();
        let (raft, now_us) = (self.raft.brief(), self.clock.now_us());
        let is_idle = self.is_leader() && raft.commit == raft.last.index;
        let is_notice_due = self.commit_notice.is_due(is_idle, now_us, &self.clock);
        let room = Capacity {
            persist: !self.writing && !self.spares_disk(),
            apply_bytes: if self.applying || self.damage.cannot_apply() {
                0
            } else if rare::buggify("apply a single entry") {
                1
            } else {
                self.limits.append_bytes_max
            },
            announce_commits: std::mem::take(&mut self.ticked) || is_notice_due,
        };
        self.group_lease_requests();
        if let Some(id) = self.reads.group() {
            self.ask(id);
        }
        if self.raft.leader() != Some(self.outbox.node) {
            self.transfers.clear();
        }
        let ready = self.raft.ready(room, self.clock.now_us());
        self.observe_progress();
        self.carry_out(ready);
        self.answer_lease_requests();
        self.publish();
    }

    fn carry_out(&mut self, ready: Ready) {
        for message in ready.send {
            self.outbox.send_raft(message);
        }
        if let Some(persist) = ready.persist {
            self.writing = true;
            self.disk.write_began(self.clock.now_us());
            if let Some((since, members)) = last_members(&persist.entries) {
                self.pending_roster.send_replace(Roster {
                    since,
                    membership: self.raft.membership().clone(),
                    members,
                });
            }
            // There is one batch at a time, so the queue has room unless the node is stopping.
            let _ = self
                .writer
                .try_send(WriterJob::Persist(self.outbox.shard, persist));
        }
        if !ready.apply.is_empty() {
            self.applying = true;
            let batch = self.with_waiters(ready.apply);
            let _ = self.applier.try_send(ApplierJob::Apply(batch));
        }
        for (id, index) in ready.reads {
            self.reads.confirmed(id, index, self.applied());
        }
        for id in ready.reads_lost {
            self.ask(id);
        }
        if !ready.snapshots.is_empty() {
            let (base, now_us) = (self.raft.brief().first - 1, self.clock.now_us());
            for peer in ready.snapshots {
                self.transfers.want(peer, base, now_us);
            }
            self.send_snapshots();
        }
    }

    /// Answers that a request did not take effect and never will.
    pub(super) fn refuse(&self, waiter: Waiter, why: &str) {
        self.outbox
            .answer(waiter, LeaderResult::NotDone(why.into()));
    }
}
