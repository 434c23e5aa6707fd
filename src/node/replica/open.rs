//! Opening a shard: restores the log and the state machine, and makes them consistent with each other.

use std::sync::Arc;

use crate::{
    cluster::{ClusterOrigin, Roster},
    env::{
        RateLimiter, rare,
        task::{Receiver, Sender, Tasks, channel, watch},
    },
    machine::Machine,
    node::{
        Environment, Event, Failure, LogStore, NodeConfig, SpaceStatus, StartError,
        data_dir::{removal, replacement, shard_dir},
        host::Shard,
        log_store::writer::WriterJob,
        replica::{
            Replica,
            applier::{Applier, ApplierJob},
            applier_queue::ApplierQueue,
            commit_notice::CommitNotice,
            consistency_check::ConsistencyCheck,
            damage::StateDamage,
            forwards::Forwards,
            group::Group,
            inbox::Inbox,
            inputs::LocalRequest,
            log_loss::ReportedLosses,
            log_queue::LogQueue,
            membership::{applied_roster, last_members},
            outbox::Outbox,
            progress::Progress,
            proposer::Proposer,
            reads::Reads,
            slow_disk::DiskWatch,
            snapshots::Transfers,
            space::ClusterSpace,
            step_down::StepDown,
            system::SystemDuties,
        },
        snapshot::sender::{TransferResources, WINDOW_CHUNKS},
        status::StatusCell,
    },
    raft::{self, Base, HardState, Membership, Persist, Raft, Restored},
    types::ShardId,
};

/// Maximum number of queued jobs for the log writer per shard: one batch and some truncations.
pub(crate) const WRITER_JOBS: usize = 4;

/// Maximum number of queued jobs for the applier: one batch of entries, a window of snapshot chunks, and some
/// smaller jobs.
const APPLIER_JOBS: usize = WINDOW_CHUNKS + 8;

/// Maximum number of queued completions for a replica, which is more than all stages can produce at a time.
pub(crate) const COMPLETIONS: usize = 64;

/// Maximum number of unacknowledged append messages per follower.
const INFLIGHT_MAX: usize = 64;

/// The parts from which a replica is made.
pub(crate) struct ReplicaParts<'a> {
    pub(crate) outbox: Outbox,
    pub(crate) config: &'a NodeConfig,
    pub(crate) environment: &'a Environment,
    pub(crate) writer: Sender<WriterJob>,
    pub(crate) failure: Failure,
    pub(crate) space: watch::Receiver<SpaceStatus>,
}

impl ReplicaParts<'_> {
    /// Opens the state machine, makes the log consistent with it, and creates the replica and its applier.
    pub(crate) async fn open(
        self,
        restored: Restored,
        store: &mut LogStore,
    ) -> Result<(Replica, Applier), StartError> {
        let (shard, limits) = (self.outbox.shard, &self.config.limits);
        let restored = self.found(restored, store);
        let (mut machine, replaces) = self.open_machine(&restored).await?;
        machine.set_supported(self.config.supported_version);
        if restored.base.at.index == 0 {
            machine.found(&restored.base.membership, &self.config.founders);
        }
        if machine.members().was_removed(self.config.node) {
            let error = StartError::Removed(self.config.node.0);
            if self.config.returns {
                removal::mark(&self.environment.disk, &error.to_string()).await?;
            }
            return Err(error);
        }
        let log_base = match replaces {
            Some(_) => restored.base.at.index,
            None => 0,
        };
        let restored = match replaces {
            // Raft continues with its log. The replica withholds the entries until it has a snapshot.
            Some(_) => Restored {
                applied: log_base,
                ..restored
            },
            None => reconcile(shard, restored, &machine, store)?,
        };
        self.observe(&restored, &machine);
        let pending = last_members(&restored.entries).unwrap_or_default();
        let origin = self.origin(&restored, &machine);

        let rng = self.environment.rng.fork(&shard_dir(shard));
        let incarnation = rng.fork("incarnation").next_u64();
        let (applier, jobs) = channel::<ApplierJob>(APPLIER_JOBS);
        let mut applier_task = self.applier(machine, jobs);
        applier_task.log_base = log_base;
        let forwards = Forwards::new(incarnation, restored.hard_state.term);
        let raft = Raft::new(
            self.raft_config(),
            restored,
            rng.fork("raft"),
            self.environment.clock.now_us(),
        );
        let pending_roster = Roster {
            since: pending.0,
            membership: raft.membership().clone(),
            members: pending.1,
        };
        let group = Group {
            raft,
            outbox: self.outbox,
            applier: ApplierQueue::new(applier, replaces.is_some()),
            clock: self.environment.clock.clone(),
            limits: limits.clone(),
            failure: self.failure,
        };
        let (now_us, state) = (group.now_us(), applier_task.state_hash());
        let (machine, roster) = (&mut applier_task.machine, applier_task.roster.subscribe());
        let replica = Replica {
            log: LogQueue::new(self.writer, pending_roster),
            proposer: Proposer::new(&group, machine),
            forwards,
            reads: Reads::default(),
            commit_notice: CommitNotice::default(),
            transfers: Transfers::new(incarnation),
            damage: StateDamage::new(machine.reader(), replaces),
            consistency: ConsistencyCheck::new(state, now_us),
            losses: ReportedLosses::default(),
            disk: DiskWatch::new(limits.election_ticks),
            space: ClusterSpace::new(self.config.node, self.space, now_us),
            step_down: StepDown::default(),
            system: SystemDuties::new(machine, roster, self.config.history),
            progress: Progress::new(StatusCell::new(origin, now_us)),
            group,
        };
        Ok((replica, applier_task))
    }

    /// Opens the state machine. If its files are damaged, moves them aside, opens an empty one, and returns the
    /// damage that a snapshot must repair.
    async fn open_machine(&self, log: &Restored) -> Result<(Machine, Option<String>), StartError> {
        let (shard, disk) = (self.outbox.shard, &self.environment.disk);
        let dir = shard_dir(shard);
        let open = || Machine::open(disk.clone(), &dir, &self.config.limits);
        let failed = |error| StartError::Machine { shard, error };
        let mut damage = replacement::set_aside(disk).await?;
        let opened = match open().await {
            Err(error) if error.is_damaged_file() && has_other_voters(log) => {
                tracing::error!("{shard}: {error}; replacing the state by a snapshot");
                replacement::mark(disk, &error.to_string()).await?;
                damage = replacement::set_aside(disk).await?;
                open().await
            }
            opened => opened,
        };
        let machine = opened.map_err(failed)?;
        if damage.is_some() && log.base.at.index == 0 {
            tracing::info!("{shard}: the log contains everything that the damaged state did");
            replacement::complete(disk).await?;
            damage = None;
        }
        Ok((machine, damage))
    }

    /// Sets the founding membership if the log begins without one. This is the case for a new shard, and if the
    /// log was corrupted there. A node that joins begins without a membership, and receives it with the log.
    fn found(&self, restored: Restored, store: &mut LogStore) -> Restored {
        let founders = &self.config.founders;
        let Base { at, membership } = &restored.base;
        if at.index > 0 || !membership.is_empty() || founders.is_empty() {
            return restored;
        }
        let base = Base {
            membership: Membership::of_voters(founders.iter().map(|member| member.id)),
            ..Base::default()
        };
        // The record would end a log that has entries. The configuration provides the membership at every start.
        if restored.entries.is_empty() {
            let persist = Persist {
                reset: Some(base.clone()),
                ..Persist::default()
            };
            store.append(self.outbox.shard, &persist);
        }
        Restored { base, ..restored }
    }

    /// Returns what the data directory tells about the data with which the cluster began.
    fn origin(&self, log: &Restored, machine: &Machine) -> ClusterOrigin {
        let has_whole_log = log.base.at.index == 0 && !log.entries.is_empty();
        if machine.applied().index > 0 || has_whole_log {
            ClusterOrigin::of_state(machine.reader().origin())
        } else if log.hard_state.term == 0 && !self.config.founders.is_empty() {
            ClusterOrigin::of_empty_founder()
        } else {
            ClusterOrigin::default()
        }
    }

    fn applier(&self, machine: Machine, jobs: Receiver<ApplierJob>) -> Applier {
        Applier {
            roster: watch::channel(applied_roster(&machine, machine.applied())).0,
            machine,
            outbox: self.outbox.clone(),
            resources: self.resources(),
            disk: self.environment.disk.clone(),
            jobs,
            failure: self.failure.clone(),
            returns: self.config.returns,
            memtable_bytes: self.config.limits.memtable_bytes,
            history: self.config.history,
            incoming: None,
            log_base: 0,
            log_bytes: 0,
            senders: Tasks::default(),
        }
    }

    fn resources(&self) -> TransferResources {
        let (limits, clock) = (&self.config.limits, self.environment.clock.clone());
        let rate = RateLimiter::new(clock.clone(), limits.snapshot_bytes_per_second);
        TransferResources {
            outbox: self.outbox.clone(),
            clock,
            rate: Arc::new(rate),
            chunk_bytes: limits.snapshot_chunk_bytes,
        }
    }

    fn raft_config(&self) -> raft::RaftConfig {
        let limits = &self.config.limits;
        raft::RaftConfig {
            id: self.config.node,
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

    fn observe(&self, restored: &Restored, machine: &Machine) {
        self.outbox.observe(Event::Restored {
            hard_state: restored.hard_state,
            base: restored.base.at,
            entries: &restored.entries,
            applied: machine.applied(),
            hash: machine.hash(),
        });
    }
}

impl Shard {
    /// Connects the node's handle to a replica and its applier, whose queues have these inputs.
    pub(crate) fn new(
        replica: &Replica,
        applier: &Applier,
        requests: Sender<LocalRequest>,
        peers: Inbox,
    ) -> Self {
        Shard {
            requests,
            peers,
            board: replica.progress.board.clone(),
            reader: applier.machine.reader(),
            roster: applier.roster.subscribe(),
            pending_roster: replica.log.pending_roster(),
            low_on_space: replica.space.low_members(),
            damage: replica.damage.reason(),
        }
    }
}

/// Returns true if another node can have the state that this log belongs to.
fn has_other_voters(log: &Restored) -> bool {
    let mut entries = log.entries.iter().rev();
    let newest = entries.find_map(|entry| entry.payload.membership());
    newest.unwrap_or(&log.base.membership).voters.len() > 1
}

/// Makes the log consistent with the state machine, durably.
///
/// The state machine is ahead of the log if the node crashed between the installation of a snapshot and the
/// truncation of the log. The log is kept if it contains the last applied entry. Otherwise it is discarded: it
/// is the log of a deposed leader or ends before the snapshot, and none of its entries that the state machine
/// lacks was committed.
pub(crate) fn reconcile(
    shard: ShardId,
    restored: Restored,
    machine: &Machine,
    store: &mut LogStore,
) -> Result<Restored, StartError> {
    let applied = machine.applied();
    let Restored {
        base: Base { at: base, .. },
        ref entries,
        hard_state,
        damaged,
        ..
    } = restored;
    if applied.index < base.index {
        return Err(StartError::Gap {
            shard,
            base,
            applied,
        });
    }
    let through = match applied.index - base.index {
        0 => Some(base),
        ahead => entries.get(ahead as usize - 1).map(|entry| entry.at),
    };
    if through == Some(applied) {
        return Ok(Restored {
            applied: applied.index,
            ..restored
        });
    }
    // The snapshot may have become durable before its term did. The node has sent no message in that term, so it
    // has not voted.
    let hard_state = match hard_state.term < applied.term {
        true => HardState {
            term: applied.term,
            vote: None,
        },
        false => hard_state,
    };
    let base = Base {
        at: applied,
        membership: machine.membership().clone(),
    };
    rare::probe("a node restarted with a state machine ahead of its log");
    let persist = Persist {
        hard_state: Some(hard_state),
        reset: Some(base.clone()),
        ..Persist::default()
    };
    store.append(shard, &persist);
    Ok(Restored {
        hard_state,
        base,
        entries: Vec::new(),
        applied: applied.index,
        damaged,
    })
}
