//! The replica of a shard on one node. The *replica loop* in this file is the only task that uses the shard's
//! `Raft`. It passes inputs to Raft and its outputs to the other stages, and never waits for a disk or a peer.
//!
//! Each turn of the loop has three steps:
//! 1. It takes inputs in the order of their urgency: ticks, completed work, messages of peers, requests.
//! 2. It asks Raft for a `Ready` value.
//! 3. It sends the messages and passes entries to the log writer and the applier, one batch at a time to each.
//!
//! The loop owns one component for each subject. A component keeps its state to itself, and acts through the [`RaftGroup`].
//! Only this file knows them all, and the order in which they see an input.
//!
//! | subject | modules |
//! |---|---|
//! | the stages beside the loop | `log_queue`, `applier_queue`, `applier` |
//! | the start, and the way from the node to a replica | `recovery`, `open`, `resources`, `handle` |
//! | requests | `dispatch`, `proposer`, `forwards`, `reads` |
//! | followers | `commit_notice`, `snapshots`, [`snapshot`], `log_truncation`, `followers` |
//! | faults of this replica | [`repair`] |
//! | the node's memory, its disk and its stop | `budget`, `slow_disk`, `slow_node`, `space`, `step_down` |
//! | the `duties` of its group | `system`, `data_shard` |

use std::iter::from_fn;

use self::{
    applied_log::AppliedEntries,
    applier::ApplierJob,
    budget::Budget,
    commit_notice::CommitNotice,
    dispatch::Dispatch,
    duties::Duties,
    forwards::Forwards,
    group::RaftGroup,
    inbox::InboxMessage,
    inputs::{Inputs, LocalRequest, StageCompletion},
    log_queue::LogQueue,
    progress::ProgressReports,
    proposer::Proposer,
    reads::Reads,
    slow_disk::DiskWatch,
    slow_node::SlowNodeTransfers,
    snapshots::Transfers,
    space::ClusterSpace,
    step_down::StepDown,
};
use crate::{
    env::{rare, task::select},
    machine::Reader,
    node::replica::repair::{ConsistencyCheck, ReportedLosses, StateDamage, log_loss},
    raft::{Body, Capacity, Message, Ready},
    rpc::PeerBody,
    types::Index,
};

pub(super) mod applied_log;
mod applier;
mod applier_queue;
mod backoff;
mod budget;
mod commit_notice;
mod data_shard;
mod dispatch;
mod duties;
mod followers;
mod forwards;
mod group;
pub(super) mod handle;
pub(super) mod inbox;
pub(super) mod inputs;
mod log_clock;
mod log_queue;
pub(super) mod log_truncation;
pub(super) mod open;
mod outbox;
mod pending;
mod progress;
mod proposer;
mod reads;
pub(super) mod recovery;
pub(super) mod removal_polls;
mod repair;
pub(super) mod resources;
mod sent_answers;
mod slow_disk;
mod slow_node;
mod slow_writes;
mod snapshot;
mod snapshots;
mod space;
mod step_down;
mod system;

/// Maximum number of messages that are taken from each queue before Raft is asked for its output. Limits the
/// size of a batch.
const DRAIN_MAX: usize = 256;

/// The replica of one shard.
pub(super) struct Replica {
    group: RaftGroup,
    /// Reads the state machine.
    state: Reader,
    budget: Budget,
    log: LogQueue,
    proposer: Proposer,
    forwards: Forwards,
    reads: Reads,
    commit_notice: CommitNotice,
    transfers: Transfers,
    damage: StateDamage,
    consistency: ConsistencyCheck,
    losses: ReportedLosses,
    disk: DiskWatch,
    slow_node: SlowNodeTransfers,
    space: ClusterSpace,
    step_down: StepDown,
    duties: Duties,
    progress: ProgressReports,
}

impl Replica {
    /// Runs until the node stops or fails. A node that was removed tries to transfer its leadership first, so
    /// that the others do not have to wait for an election.
    pub(super) async fn run(mut self, mut inputs: Inputs) {
        let mut next_tick = self.group.tick_timer();
        self.advance();
        while !self.group.failure.is_reported() || self.group.raft.is_transferring_leadership() {
            // The order of the branches: a flood of requests delays neither elections nor commits.
            select! {
                biased;
                () = &mut next_tick => {
                    self.tick();
                    next_tick = self.group.tick_timer();
                }
                Some(completion) = inputs.completions.recv() => self.complete(completion),
                () = self.duties.awaited() => {}
                Some(message) = inputs.peers.recv() => self.receive(message),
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

    /// Processes the other queued messages, which then share network messages and a sync.
    fn drain(&mut self, inputs: &mut Inputs) {
        let most = match rare::buggify("take one message at a time") {
            true => 1,
            false => rare::bound("inputs of a turn", DRAIN_MAX, 2),
        };
        for completion in from_fn(|| inputs.completions.try_recv().ok()).take(most) {
            self.complete(completion);
        }
        for message in from_fn(|| inputs.peers.try_recv()).take(most) {
            self.receive(message);
        }
        for request in from_fn(|| inputs.requests.try_recv().ok()).take(most) {
            self.request(request);
        }
    }

    fn dispatch(&mut self) -> Dispatch<'_> {
        Dispatch {
            group: &mut self.group,
            proposer: &mut self.proposer,
            forwards: &mut self.forwards,
            space: &mut self.space,
            duties: &mut self.duties,
        }
    }

    fn tick(&mut self) {
        self.commit_notice.tick();
        self.group.tick(self.state.cluster_version());
        if self.disk.hangs() && !self.group.is_leader() {
            self.dispatch().release_callers();
        }
        let group = &mut self.group;
        group.removal_polls.tick(group.limits.election_ticks);
        self.budget.tick(group);
        self.step_down.tick(group);
        self.disk.watch(group);
        self.slow_node.tick(group);
        self.space.tick(group);
        self.damage.tick(group);
        self.duties.tick(group, &mut self.proposer);
        log_truncation::release_pinned(group, &mut self.log, &self.budget);
        followers::publish(group, &self.progress.board);
        self.proposer.write_times.tick(group);
        self.transfers.begin_due(group);
        let is_stuck = self.refuses_entries() || self.disk.hangs();
        self.dispatch().tick(is_stuck);
        self.consistency.tick(&mut self.group);
        for id in self.reads.tick(self.group.limits.election_ticks) {
            self.ask(id);
        }
        // A flush may end after the last write.
        self.truncate(self.state.durable().index);
    }

    fn complete(&mut self, completion: StageCompletion) {
        let group = &mut self.group;
        match completion {
            StageCompletion::Persisted { ticket } => {
                self.log.persisted();
                let now_us = group.now_us();
                let took_us = self.disk.write_ended(now_us);
                group.findings.loads.lock().record_write(now_us, took_us);
                group.raft.persisted(ticket);
                self.proposer.write_times.record_stored(group);
            }
            StageCompletion::CompactionDue(revision) => {
                (self.duties).compact_history(group, &mut self.proposer, revision);
            }
            StageCompletion::StateDamaged { reason, is_blocked } => {
                if is_blocked {
                    group.applier.block();
                }
                self.damage.found(group, reason);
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
                group.applier.applied();
                self.proposer.applied(group, log_time_ms, version);
                self.duties.applied(leases, group.now_us());
                group.raft.applied(applied);
                (self.proposer.write_times).record_applied(group, applied, stalled_us);
                self.reads.applied(applied);
                self.forwards.sent.applied(applied);
                self.consistency.applied(group, states);
                self.truncate(durable.index);
            }
            StageCompletion::Scanned { index, digest } => {
                self.consistency.scanned(group, index, digest);
            }
            StageCompletion::Installed {
                base,
                state,
                version,
                log_time_ms,
                leases,
            } => {
                let index = base.at.index;
                self.consistency.installed(group, state);
                self.proposer.applied(group, Some(log_time_ms), version);
                self.duties.applied(leases, group.now_us());
                self.damage.installed(group);
                group.raft.install(base);
                self.reads.applied(index);
                self.dispatch().installed(index);
            }
            StageCompletion::LossRecorded => ReportedLosses::recorded(group),
            StageCompletion::SnapshotSent { peer, id, ok } => {
                self.transfers.ended(group, peer, id, ok);
            }
        }
    }

    fn truncate(&mut self, durable: Index) {
        let (group, transfers) = (&mut self.group, &mut self.transfers);
        log_truncation::truncate(group, &self.log, transfers, &self.budget, durable);
    }

    fn receive(&mut self, message: InboxMessage) {
        let group = &mut self.group;
        let (from, body) = match message {
            InboxMessage::Body(from, body) => (from, body),
            InboxMessage::Notice(notice) => return self.duties.notice(group, notice),
        };
        match body {
            PeerBody::Raft(message) => self.step(message),
            PeerBody::Forward(forward) => self.dispatch().forwarded(from, forward),
            PeerBody::ForwardReply(reply) => self.dispatch().replied(reply),
            // If the queue is full, these are dropped, and the sender repeats them.
            PeerBody::SnapshotOffer(it) if group.accepts_snapshot(from, it.term, it.at) => {
                group.applier.offer(ApplierJob::Offer(from, it));
            }
            PeerBody::SnapshotChunk(it) if group.accepts_snapshot(from, it.term, it.at) => {
                self.consistency.receives_from(from);
                group.applier.offer(ApplierJob::Chunk(from, it));
            }
            PeerBody::SnapshotOffer(_) | PeerBody::SnapshotChunk(_) => {}
            PeerBody::SnapshotAck(ack) => self.transfers.acknowledged(group, from, ack),
            PeerBody::SnapshotRequest => self.transfers.requested(group, from),
            PeerBody::StateHash(state, report) => {
                self.consistency.receive(group, from, state, report)
            }
            PeerBody::SpaceReport(is_low) => self.space.receive(group, from, is_low),
        }
    }

    fn step(&mut self, message: Message) {
        self.progress.observe_arrival(&self.group, &message);
        let (group, board, from) = (&mut self.group, &self.progress.board, message.from);
        if message.body == Body::TimeoutNow {
            self.disk.transferred();
        }
        log_loss::report_if_implausible(group, &message);
        followers::measure_round_trip(group, board, from, &message);
        self.duties.before_step(group, &message);
        group.step(message);
        self.proposer.write_times.record_commit(group, from);
        if group.raft.leader() == Some(from) {
            board.heard(group.now_us());
        }
    }

    /// Processes a request of a caller on this node.
    fn request(&mut self, request: LocalRequest) {
        let group = &mut self.group;
        match request {
            _ if request.is_gone() => {}
            LocalRequest::Leader {
                request,
                waiter,
                arrived_us,
                expires_us,
            } => (self.dispatch()).local(request, waiter, arrived_us, expires_us),
            LocalRequest::Read { waiter } => self.reads.arrive(waiter),
            LocalRequest::Keep { waiter } => _ = waiter.send(self.consistency.keep(group)),
            // If the queue is full, the dropped waiter tells the caller.
            LocalRequest::Snapshot { waiter } => {
                _ = group.applier.offer(ApplierJob::Snapshot(waiter))
            }
            LocalRequest::Log {
                after,
                bytes_max,
                waiter,
            } => {
                let (hashes, clock) = (&self.consistency, self.proposer.log_clock());
                // The caller may have gone.
                let _ = waiter.send(AppliedEntries::read(group, hashes, clock, after, bytes_max));
            }
            // Callers ask again.
            LocalRequest::ReclaimSpace => _ = group.applier.offer(ApplierJob::ReclaimSpace(true)),
            LocalRequest::StepDown { waiter } => self.step_down.begin(group, waiter),
        }
    }

    /// Asks Raft for the read index of a group of reads. Without a leader, `publish` asks again once there is
    /// one.
    fn ask(&mut self, id: u64) {
        if self.reads.waits(id) {
            let _ = self.group.raft.read(id);
        }
    }

    /// Executes everything that Raft asks for.
    fn advance(&mut self) {
        (self.duties).before_ready(&mut self.group, &mut self.proposer, &mut self.reads);
        self.proposer.write_times.record_proposed(&self.group);
        let room = self.capacity();
        if let Some(id) = self.reads.group() {
            self.ask(id);
        }
        if !self.group.is_leader() {
            self.transfers.clear();
        }
        let ready = self.group.raft.ready(room, self.group.clock.now_us());
        self.progress.observe(&self.group);
        if room.persist && ready.persist.is_none() {
            log_truncation::release_installed(&self.group, &self.log, &self.budget);
        }
        self.carry_out(ready);
        self.duties.after_ready(&mut self.group, &mut self.proposer);
        self.publish();
    }

    /// Returns the output of Raft that the next stages can accept.
    fn capacity(&mut self) -> Capacity {
        let (group, raft) = (&self.group, self.group.raft.brief());
        let is_idle = group.is_leader() && raft.commit == raft.last.index;
        Capacity {
            announce_commits: (self.commit_notice).is_due(is_idle, group.now_us(), &group.clock)
                || is_idle && self.duties.is_sharded(),
            persist: self.log.accepts_batch(&group.raft) && !self.space.spares_disk(group),
            apply_bytes: match group.applier.accepts_batch() {
                false => 0,
                true if rare::buggify("apply a single entry") => 1,
                true => group.limits.append_bytes_max,
            },
        }
    }

    fn carry_out(&mut self, ready: Ready) {
        self.group.send(ready.send);
        if let Some(persist) = ready.persist {
            self.disk.write_began(self.group.now_us());
            self.log.persist(&self.group, persist);
        }
        if !ready.apply.is_empty() {
            self.dispatch().committed(ready.apply);
        }
        for (id, index) in ready.reads {
            self.reads.confirmed(id, index, self.group.applied());
        }
        for id in ready.reads_lost {
            self.ask(id);
        }
        if !ready.snapshots.is_empty() {
            self.transfers.wanted(&self.group, ready.snapshots);
        }
    }

    /// Returns true while this replica stores or applies no new entries, however fast its disk is.
    fn refuses_entries(&self) -> bool {
        self.space.spares_disk(&self.group) || self.group.applier.cannot_apply()
    }

    /// Publishes the status, and processes queued requests after a change of leader.
    fn publish(&mut self) {
        self.losses.report(&mut self.group);
        let group = &self.group;
        let is_stalled = self.refuses_entries() || self.disk.has_stalled();
        let pending = self.proposer.pending.len() + self.forwards.waiting();
        self.progress.publish(group, is_stalled, pending);
        (self.progress.board).set_log_offset(self.proposer.log_clock().offset_us());
        self.step_down.notify(group);
        // During a transfer of leadership no node accepts commands. They wait for the next leader.
        let (raft, term) = (&group.raft, group.raft.term());
        if group.is_leader() {
            self.forwards.leads(term);
        }
        let leader = raft.leader().filter(|_| !raft.is_transferring_leadership());
        if !self.forwards.route_changed((term, leader)) {
            return;
        }
        self.dispatch().release_orphans();
        if leader.is_some() {
            for request in self.forwards.unpark() {
                self.request(request);
            }
            for id in self.reads.waiting() {
                self.ask(id);
            }
        }
    }
}
