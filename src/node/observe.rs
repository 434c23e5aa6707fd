//! The events of a node for an observer. They contain every step that Raft's guarantees refer to, at the moment
//! when it takes effect. The simulation's oracles and its event hash depend on them. There is no observer in
//! production.

use bytes::Bytes;

use crate::{
    machine::{EntryOutcome, Machine},
    node::FailureReason,
    raft::{Entry, HardState, Membership, Message},
    types::{Index, LogPosition, NodeId, ShardId, Term},
};

/// An observer. It is called by the node's tasks and must not block.
pub trait Observer: Send + Sync + 'static {
    /// Processes an event of one replica.
    fn event(&self, node: NodeId, shard: ShardId, event: Event<'_>);

    /// Records that a leader of the system group has proposed the entry at a position with this log time, in milliseconds.
    fn stamped(&self, _leader: NodeId, _at: LogPosition, _log_time_ms: u64) {}

    /// Records that the present task asks this node to commit a command.
    fn submitted(&self, _command: &Bytes) {}

    /// Shows the outcome of a command, and the state machine after its entry. [`Event::Applied`] follows.
    #[doc(hidden)]
    fn executed(&self, _: ShardId, _data: &Bytes, _: &EntryOutcome, _after: &Machine) {}

    /// Records the commands for which the entry at a position reserves revisions. The log has only their decisions.
    #[doc(hidden)]
    fn reserved(&self, _at: LogPosition, _commands: Vec<Bytes>) {}

    /// Shows the state of a replica, as text, before and after a message of an older term.
    #[doc(hidden)]
    fn outdated(&self, _: ShardId, _before: &str, _after: &str) {}

    /// Shows the entries that a replica receives without a leader, because it has fetched them.
    #[doc(hidden)]
    fn fetched(&self, _: ShardId, _entries: &[Entry]) {}

    /// Records that this node is about to give up the entries and the state of its replica of a data shard.
    #[doc(hidden)]
    fn removes_replica(&self, _: ShardId) {}

    /// Records that this node is about to start its replica of a data shard again, to repair it for this finding.
    #[doc(hidden)]
    fn repairs_replica(&self, _: ShardId, _: &FailureReason) {}

    /// Records whether the log of a replica is marked as incomplete: after [`Event::Restored`], and after each
    /// [`Event::Persisted`] that changes the mark.
    #[doc(hidden)]
    fn marks_log(&self, _: ShardId, _is_incomplete: bool) {}

    /// Records that a replica disputes the snapshot of its next [`Event::Installed`], and keeps values of its own.
    #[doc(hidden)]
    fn disputes_snapshot(&self, _: ShardId) {}
}

/// An event of a replica.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// The node has read its data directory. It has not sent a message yet.
    Restored {
        /// The term and the vote.
        hard_state: HardState,
        /// The position before the first entry.
        base: LogPosition,
        /// The entries in the log.
        entries: &'a [Entry],
        /// The last entry that is durable in the state machine.
        applied: LogPosition,
        /// The rolling hash of the state machine after it.
        hash: u64,
    },
    /// The node has become the leader of a term.
    Leader {
        /// The term.
        term: Term,
    },
    /// A message was passed to the transport.
    Sent {
        /// The message.
        message: &'a Message,
    },
    /// A message has arrived and is about to be processed.
    Received {
        /// The message.
        message: &'a Message,
    },
    /// A batch of the log is durable.
    Persisted {
        /// The new term and vote, if they have changed.
        hard_state: Option<HardState>,
        /// If present, the log was discarded, and begins after this position.
        reset: Option<LogPosition>,
        /// The entries of the batch. They replace everything from the index of the first one on.
        entries: &'a [Entry],
    },
    /// The membership has changed. The last one in the log counts, whether it is committed or not.
    Members {
        /// The voters and learners.
        membership: &'a Membership,
    },
    /// The commit index has increased. A change of the membership in the same step is reported first.
    Committed {
        /// The new commit index.
        index: Index,
    },
    /// A committed entry was applied.
    Applied {
        /// The position of the entry.
        at: LogPosition,
        /// The rolling hash of the state machine after it.
        hash: u64,
        /// The command in the entry; empty if it has none.
        data: &'a Bytes,
    },
    /// A snapshot has replaced the state machine, durably.
    Installed {
        /// The last entry in the snapshot.
        at: LogPosition,
        /// The rolling hash of the state machine after it.
        hash: u64,
    },
    /// A chunk of a snapshot was passed to the transport.
    ChunkSent {
        /// The receiver.
        to: NodeId,
        /// The number of the chunk within the transfer, from 0.
        sequence: u32,
    },
    /// A client, or the node that forwarded its request, is informed that the command was applied.
    Acknowledged {
        /// The position of the command's entry.
        at: LogPosition,
    },
}
