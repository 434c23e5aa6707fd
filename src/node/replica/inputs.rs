//! The inputs of a replica beside ticks and messages of peers: requests of this node's callers, and completed work.

use super::{applied_log::AppliedEntries, inbox::InboxReceiver};
use crate::{
    env::task::{Receiver, oneshot},
    machine::{LeaseChange, Snapshot},
    node::{
        FailureReason,
        replica::repair::consistency_check::{BatchHashes, InstalledState},
    },
    raft::Base,
    rpc::{LeaderRequest, LeaderResult},
    types::{Index, LogPosition, NodeId, Revision},
};

/// A request of a caller on this node.
#[derive(Debug)]
pub(crate) enum LocalRequest {
    /// Has the leader execute a request.
    Leader {
        /// The request.
        request: LeaderRequest,
        /// The receiver of the result.
        waiter: oneshot::Sender<LeaderResult>,
        /// The time of its arrival by this node's clock, in microseconds.
        arrived_us: u64,
        /// The time by this node's clock until which the request waits for a leader, in microseconds.
        expires_us: u64,
    },
    /// Has the replicas that differ from this one replaced.
    Keep {
        /// Receives the reason why not.
        waiter: oneshot::Sender<Result<(), String>>,
    },
    /// Takes a snapshot of the state machine.
    Snapshot {
        /// Receives it; dropped if the state machine is busy or damaged.
        waiter: oneshot::Sender<Snapshot>,
    },
    /// Reads the applied entries after a position.
    Log {
        /// The position.
        after: LogPosition,
        /// Maximum size of the entries in bytes.
        bytes_max: usize,
        /// Receives them; `None` if the log does not contain the position.
        waiter: oneshot::Sender<Option<AppliedEntries>>,
    },
    /// Has the state machine remove what no reader can see, as soon as it can.
    ReclaimSpace,
    /// Waits until this node has applied everything that was acknowledged before the request.
    Read {
        /// Notified then; dropped if there are too many reads.
        waiter: oneshot::Sender<()>,
    },
    /// Transfers leadership to another node.
    StepDown {
        /// Notified when another node leads, or if none can.
        waiter: oneshot::Sender<()>,
    },
}

impl LocalRequest {
    /// Returns true if the caller has stopped waiting.
    pub(crate) fn is_gone(&self) -> bool {
        match self {
            LocalRequest::Leader { waiter, .. } => waiter.is_closed(),
            LocalRequest::ReclaimSpace => false,
            LocalRequest::Keep { waiter } => waiter.is_closed(),
            LocalRequest::Snapshot { waiter } => waiter.is_closed(),
            LocalRequest::Log { waiter, .. } => waiter.is_closed(),
            LocalRequest::Read { waiter } | LocalRequest::StepDown { waiter } => waiter.is_closed(),
        }
    }
}

/// The completion of work that another stage did for the replica.
#[derive(Debug)]
pub(crate) enum StageCompletion {
    /// The evidence of lost writes is kept.
    LossRecorded,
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
        reason: FailureReason,
        /// True if the applier has stopped at an entry.
        is_blocked: bool,
    },
    /// The scan for a verification has ended.
    Scanned {
        /// The entry that began the verification.
        index: Index,
        /// The digest of the state after it; `None` after an error.
        digest: Option<u64>,
    },
    /// A snapshot has replaced the state machine, durably.
    Installed {
        /// The last entry in the snapshot, and the membership as of that entry.
        base: Base,
        /// The state after it.
        state: InstalledState,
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
pub(crate) struct Inputs {
    pub(crate) completions: Receiver<StageCompletion>,
    pub(crate) peers: InboxReceiver,
    pub(crate) requests: Receiver<LocalRequest>,
}
