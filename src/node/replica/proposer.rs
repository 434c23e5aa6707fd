//! The proposals of a leader: each command is checked for its size and against the cluster version, and stamped with the log time.

use bytes::Bytes;

use super::{group::RaftGroup, log_clock::LogClock, pending::Pending, slow_writes::WriteTimes};
use crate::{
    machine::{COMMAND_BYTES_MAX, ClientTxn, Machine, version_of_command},
    raft::ProposeError,
    rpc::{FRAME_BYTES_MAX, LeaderResult, LeaseRequest},
    types::{LogPosition, NodeId},
    wal::PAYLOAD_BYTES_MAX,
};

// An entry fits into a message between peers, and into a record of the log.
const _: () = assert!(COMMAND_BYTES_MAX + (1 << 20) <= FRAME_BYTES_MAX);
const _: () = assert!(FRAME_BYTES_MAX <= PAYLOAD_BYTES_MAX);

/// The reason for [`RequestStep::TooLarge`].
pub(super) const TOO_LARGE: &str = "the request is too large for a log entry: write less at a time";

/// The first step of a request that needs a leader.
pub(super) enum RequestStep {
    /// The request is in the log at this position. The result follows when the entry is applied.
    Proposed(LogPosition),
    /// The request is complete.
    Settled(LeaderResult),
    /// The command waits for its revision in a data shard.
    Unordered(Bytes),
    /// The transaction waits for a batch of those over several slots.
    Unreserved(Box<ClientTxn>),
    /// The request about leases waits until a quorum has confirmed the leader.
    Unconfirmed(LeaseRequest),
    /// Another node leads, if any.
    NotLeader(Option<NodeId>),
    /// The request cannot be executed now, for this reason.
    Busy(&'static str),
    /// The command exceeds [`COMMAND_BYTES_MAX`], so no leader proposes it.
    TooLarge,
}

/// The state of a replica that its proposals depend on.
pub(super) struct Proposer {
    log_clock: LogClock,
    /// The cluster version as of the last applied entry.
    cluster_version: u32,
    /// The callers that wait for their entries.
    pub pending: Pending,
    /// The times of those entries.
    pub write_times: WriteTimes,
}

impl Proposer {
    /// Creates the proposer of a replica that starts with this state machine.
    pub fn new(group: &RaftGroup, machine: &Machine) -> Self {
        Proposer {
            log_clock: LogClock::new(machine.log_time_ms(), group.now_us()),
            cluster_version: machine.version(),
            pending: Pending::default(),
            write_times: WriteTimes::new(group.limits.slow_request_ms, group.clock.clone()),
        }
    }

    /// Proposes an encoded command, stamped with the log time. One that not all members can apply yet is
    /// refused here: a node that met it in its log would have to stop. So is one that could not be stored or sent.
    pub fn propose(&mut self, group: &mut RaftGroup, command: Bytes) -> RequestStep {
        self.propose_at(group, command, None)
    }

    /// Does the same, with the log time of another group if there is one.
    pub fn propose_at(
        &mut self,
        group: &mut RaftGroup,
        command: Bytes,
        log_time_ms: Option<u64>,
    ) -> RequestStep {
        if command.len() > COMMAND_BYTES_MAX {
            return RequestStep::TooLarge;
        }
        let is_supported =
            |needed: Option<u32>| needed.is_some_and(|needed| needed <= self.cluster_version);
        // A follower may be behind, and only passes the request on.
        if group.is_leader() && !is_supported(version_of_command(&command)) {
            return RequestStep::Busy(
                "not all members support this request yet: upgrade them first",
            );
        }
        let log_time_ms = log_time_ms.unwrap_or_else(|| self.log_time_ms(group));
        let at = group.raft.propose(log_time_ms, command);
        if let (Ok(at), Some(observer)) = (&at, &group.outbox.observer)
            && group.keeps_log_time()
        {
            observer.stamped(group.outbox.node, *at, log_time_ms);
        }
        match at {
            Ok(at) => RequestStep::Proposed(at),
            Err(ProposeError::Busy) => RequestStep::Busy("too many requests"),
            Err(ProposeError::NotLeader { leader }) => RequestStep::NotLeader(leader),
        }
    }

    /// Returns the cluster version as of the last applied entry.
    pub fn cluster_version(&self) -> u32 {
        self.cluster_version
    }

    /// Returns the clock of the log time, as it is.
    pub fn log_clock(&self) -> &LogClock {
        &self.log_clock
    }

    /// Returns the log time, for a stamp if this node leads.
    pub fn log_time_ms(&mut self, group: &RaftGroup) -> u64 {
        let (raft, now_us) = (&group.raft, group.now_us());
        if group.is_leader() {
            let unapplied_ms = || raft.unapplied_log_time_ms();
            self.log_clock.lead(raft.term(), unapplied_ms, now_us);
        }
        self.log_clock.now_ms(now_us)
    }

    /// Takes over the log time and the cluster version of the applied state, before Raft learns what is applied. Without a
    /// new stamp the clock runs on, so that idle time counts.
    pub fn applied(&mut self, group: &RaftGroup, log_time_ms: Option<u64>, cluster_version: u32) {
        self.cluster_version = cluster_version;
        let Some(applied_ms) = log_time_ms else {
            return;
        };
        // A new leader still finds these entries among those that are not applied.
        self.log_time_ms(group);
        (self.log_clock).applied(applied_ms, group.now_us(), group.is_leader());
    }
}
