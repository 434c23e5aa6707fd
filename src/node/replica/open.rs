//! The assembly of a replica's stages, and their start and stop.

use std::sync::{Arc, atomic::Ordering};

use super::{
    Replica,
    applier::{Applier, ApplierJob},
    applier_queue::ApplierQueue,
    budget::Budget,
    commit_notice::CommitNotice,
    duties::Duties,
    forwards::Forwards,
    group::RaftGroup,
    inbox::inbox,
    inputs::{Inputs, StageCompletion},
    log_queue::{LogQueue, announce},
    outbox::Outbox,
    progress::ProgressReports,
    proposer::Proposer,
    reads::Reads,
    recovery::RecoveredShard,
    slow_disk::DiskWatch,
    snapshots::Transfers,
    space::ClusterSpace,
    step_down::StepDown,
};
use crate::{
    cluster::Roster,
    env::{
        GroupKind, Transport, movable, rare,
        task::{Receiver, Sender, Tasks, channel, watch},
    },
    machine::{Machine, Reader},
    node::{
        Event, FailureReason, NodeConfig,
        data_dir::repair_marks::RepairMarks,
        log_store::writer::{WriterJob, WriterLink},
        membership::{applied_roster, last_members},
        replica::{
            handle::Shard,
            repair::{ConsistencyCheck, ReportedLosses, StateDamage},
            resources::NodeResources,
            snapshot::{sender::TransferResources, window::WINDOW_CHUNKS_MAX},
        },
        shard::{SYSTEM, shard_dir},
        status::StatusCell,
    },
    raft::{READS_MAX, Raft, RaftConfig, SEND_TIMES_MAX},
    rng::Rng,
    types::ShardId,
};

/// The time for which a started replica waits for the answers of the other voters, in milliseconds.
pub const ROLL_CALL_MS: u64 = 1_000;

/// Maximum number of requests that wait for a replica. Further callers wait until there is room, within their
/// deadlines.
const REQUESTS: usize = 1_024;

/// Maximum number of queued jobs for the applier: one batch of entries, a window of snapshot chunks, and some
/// smaller jobs.
const APPLIER_JOBS: usize = WINDOW_CHUNKS_MAX + 8;

/// Maximum number of queued completions for a replica, which is more than all stages can produce at a time.
const COMPLETIONS: usize = 64;

/// Maximum number of unacknowledged append messages per follower.
const INFLIGHT_MAX: usize = 64;

/// The stages of a replica, before they become tasks.
pub(crate) struct Pipeline {
    replica: Replica,
    inputs: Inputs,
    applier: Applier,
    /// The way of the other stages to the replica loop.
    completions: Sender<StageCompletion>,
    /// The node's way to it.
    pub handle: Arc<Shard>,
}

/// The tasks of a replica. They are aborted when this is dropped.
pub(crate) struct ReplicaTasks {
    applier: Tasks,
    replica_loop: Tasks,
    reader: Reader,
}

impl Pipeline {
    /// Creates the stages of a recovered replica, which sends its batches to `log`. That of the system group comes first.
    pub(crate) fn new(
        node: &NodeResources,
        recovered: RecoveredShard,
        log: Sender<WriterJob>,
        transport: Arc<dyn Transport>,
    ) -> Self {
        let id = recovered.shard;
        let former = node.system.0.borrow().clone();
        let rng = replica_rng(node, id, former.is_none());
        let (replica, applier) = assemble(node, recovered, rng, log, transport);
        let (completions, completed) = channel(COMPLETIONS);
        let (requests, requested) = channel(rare::bound("requests to a replica", REQUESTS, 1));
        let (peers, received) = inbox(node.inbox_bytes.clone());
        let handle = Arc::new(Shard {
            id,
            requests,
            peers,
            board: replica.progress.board.clone(),
            reader: applier.machine.reader(),
            roster: applier.roster.subscribe(),
            pending_roster: replica.log.pending_roster(),
            low_on_space: replica.space.low_members(),
            damage: replica.damage.reason(),
            failure: node.failure.clone(),
            clock: node.clock.clone(),
            has_caught_up: false.into(),
            replied: 0.into(),
            former_revision: (former.as_ref().filter(|_| id == SYSTEM))
                .map_or(0, |it| it.reached()),
        });
        match former {
            Some(system) if id == SYSTEM => handle.reader.inherit_shards(&system.reader),
            Some(system) => system.reader.attach_shard(id, handle.reader.clone()),
            None => {}
        }
        if id == SYSTEM {
            node.system.0.send_replace(Some(handle.clone()));
        }
        Pipeline {
            handle,
            inputs: Inputs {
                completions: completed,
                peers: received,
                requests: requested,
            },
            replica,
            applier,
            completions,
        }
    }

    /// Returns the log writer's way to the replica. It needs it before the replica starts.
    pub(crate) fn writer_link(&self) -> WriterLink {
        let (outbox, completions) = (self.applier.outbox.clone(), self.completions.clone());
        WriterLink {
            shard: outbox.shard,
            announce: Box::new(move |persist| announce(&outbox, &completions, persist)),
            pin: self.replica.log.pin_report(),
            applied: self.applier.applied.clone(),
            reader: self.handle.reader.clone(),
        }
    }

    /// Starts the tasks. `restart` receives the finding for which the replica has to start again.
    pub(crate) fn start(
        self,
        restart: impl FnOnce(FailureReason) + Send + 'static,
    ) -> ReplicaTasks {
        let (mut applier, mut replica_loop) = (Tasks::default(), Tasks::default());
        let applying = self.applier.run(self.completions, restart);
        applier.spawn(movable(GroupKind::Applier, applying));
        let replicating = self.replica.run(self.inputs);
        replica_loop.spawn(movable(GroupKind::ReplicaLoop, replicating));
        ReplicaTasks {
            applier,
            replica_loop,
            reader: self.handle.reader.clone(),
        }
    }
}

impl ReplicaTasks {
    /// Ends the replica. Afterwards it sends no message, and uses no file.
    pub(crate) async fn stop(self) {
        self.replica_loop.abort();
        self.replica_loop.join().await;
        // The applier may wait for a flush. It is not aborted, because its last operation could reach the disk later.
        self.reader.close_machine().await;
        self.applier.join().await;
    }
}

/// Creates the replica loop and the applier.
fn assemble(
    node: &NodeResources,
    recovered: RecoveredShard,
    rng: Rng,
    log: Sender<WriterJob>,
    transport: Arc<dyn Transport>,
) -> (Replica, Applier) {
    let (config, clock) = (&node.config, &node.clock);
    let origin = recovered.origin(config);
    let RecoveredShard {
        shard,
        restored,
        machine,
        replaces,
        doubts,
        recalled,
    } = recovered;
    let outbox = Outbox {
        cluster: config.cluster,
        node: config.node,
        shard,
        transport,
        observer: node.observer.clone(),
        answers: node.answers.clone(),
    };
    outbox.observe(Event::Restored {
        hard_state: restored.hard_state,
        base: restored.base.at,
        entries: &restored.entries,
        applied: machine.applied(),
        hash: machine.hash(),
    });
    outbox.observe_mark(restored.damaged);
    // An earlier import or restore of the same data may have had elections.
    let is_newly_founded = machine.reader().origin().is_some()
        && restored.entries.is_empty()
        && restored.hard_state.term == restored.base.at.term
        && restored.hard_state.vote.is_none();
    let (jobs, queued) = channel::<ApplierJob>(APPLIER_JOBS);
    let mut applier = applier(node, &outbox, machine, queued);
    applier.log_base = replaces.is_some().then_some(restored.base.at.index);

    let incarnation = rng.fork("incarnation").next_u64();
    let forwards = Forwards::new(incarnation);
    let (since, members) = last_members(&restored.entries).unwrap_or_default();
    // A replica keeps the lease promises that it may have given before it began. For a new shard only an earlier process can have.
    let is_first_opened_in_base_term =
        !recalled.is_reopened && restored.hard_state.term <= restored.base.at.term;
    let began_us = if is_first_opened_in_base_term && shard != SYSTEM {
        node.started_us
    } else {
        clock.now_us()
    };
    let raft_rng = rng.fork("raft");
    let mut raft = Raft::recalling(raft_config(config), restored, recalled, raft_rng, began_us);
    raft.set_wall_ms(clock.wall_ms());
    raft.limit_reads(rare::bound("the reads that wait", READS_MAX, 2));
    raft.limit_send_times(rare::bound("send times of heartbeats", SEND_TIMES_MAX, 2));
    // A holder of a more recent log is asked at every heartbeat, and must not expire in between.
    let patience = ROLL_CALL_MS.div_ceil(config.limits.tick_ms);
    raft.call_roll(patience.max(config.limits.election_ticks.into()));
    if is_newly_founded {
        raft.suspect_lost_history();
    }
    // The first node of a grown cluster may have lost its disk, or be on an earlier copy of it. Its peers call it within that
    // time, if it has an address.
    let has_address = config.founders.iter().all(|founder| founder.peer.is_some());
    if has_address && (shard == SYSTEM || recalled.is_reopened) {
        raft.await_forgotten_voters();
    }
    *applier.applied.lock() = recalled.commit.unwrap_or_default();
    let group = RaftGroup {
        raft,
        removal_polls: Default::default(),
        outbox,
        applier: ApplierQueue::new(jobs, replaces.is_some()),
        clock: clock.clone(),
        limits: config.limits.clone(),
        supported_version: config.supported_version,
        failure: node.failure.clone(),
        findings: node.findings.clone(),
    };
    let pending_roster = Roster {
        since,
        membership: group.raft.membership().of_full_members(),
        members,
    };
    let (now_us, state) = (group.now_us(), applier.state_hash());
    let (machine, roster) = (&mut applier.machine, applier.roster.subscribe());
    let reports = node.space_reports.clone();
    let space = ClusterSpace::new(config.node, node.space.clone(), reports, now_us);
    let duties = Duties::new(shard, machine, roster, &space, node);
    let replica = Replica {
        state: machine.reader(),
        budget: Budget::new(config.limits.clone(), node.machines.clone()),
        log: LogQueue::new(log, pending_roster),
        proposer: Proposer::new(&group, machine),
        forwards,
        reads: Reads::default(),
        commit_notice: CommitNotice::default(),
        transfers: Transfers::new(incarnation),
        damage: StateDamage::new(machine.reader(), replaces),
        consistency: ConsistencyCheck::new(&group, state, doubts),
        losses: ReportedLosses::default(),
        disk: DiskWatch::new(config.limits.election_ticks),
        slow_node: Default::default(),
        space,
        step_down: StepDown::default(),
        duties,
        progress: ProgressReports::new(StatusCell::new(origin, now_us)),
        group,
    };
    (replica, applier)
}

/// Returns the randomness of a replica. It differs between two replicas of a shard in one process: the leader would take the
/// requests of the second one for repetitions of the first one's.
fn replica_rng(node: &NodeResources, shard: ShardId, is_first: bool) -> Rng {
    let rng = node.rng.fork(&shard_dir(shard));
    match is_first {
        true => rng,
        false => rng.fork(&node.starts.fetch_add(1, Ordering::Relaxed).to_string()),
    }
}

fn applier(
    node: &NodeResources,
    outbox: &Outbox,
    machine: Machine,
    jobs: Receiver<ApplierJob>,
) -> Applier {
    Applier {
        roster: watch::channel(applied_roster(&machine, machine.applied())).0,
        system: node.system.clone(),
        machine,
        outbox: outbox.clone(),
        resources: TransferResources {
            outbox: outbox.clone(),
            pace: node.snapshot_pace.clone(),
            chunk_bytes: node.config.limits.snapshot_chunk_bytes,
            applied_bytes: Arc::default(),
        },
        disk: node.disk.clone(),
        jobs,
        failure: node.failure.clone(),
        returns: node.config.returns,
        history: node.config.history,
        incoming: None,
        log_base: None,
        marks: RepairMarks::new(&node.disk, outbox.shard),
        installed: 0,
        scan: Tasks::default(),
        scan_pace: node.verification_pace.clone(),
        applied: Arc::default(),
        log_bytes: 0,
        senders: Tasks::default(),
    }
}

fn raft_config(config: &NodeConfig) -> RaftConfig {
    let limits = &config.limits;
    RaftConfig {
        id: config.node,
        heartbeat_ticks: limits.heartbeat_ticks,
        election_ticks: limits.election_ticks,
        append_bytes_max: limits.append_bytes_max,
        inflight_max: rare::bound("appends in flight", INFLIGHT_MAX, 1),
        inflight_bytes_max: limits.inflight_bytes_max,
        priority: limits.priority,
        uncommitted_bytes_max: limits.uncommitted_bytes_max,
        promise_us: limits.promise_us(),
        lease_drift_ppm: limits.lease_reads.then_some(limits.clock_drift_ppm_max),
    }
}
