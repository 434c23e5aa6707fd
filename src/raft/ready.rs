//! The interface between the pure core and its node: the work to do, and the state from which a replica
//! starts.

use super::{Entry, Membership, Message};
use crate::types::{Index, LogPosition, NodeId, Term};

/// The state that must be durable before a replica makes a promise in a term (§5.2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The latest term this replica has seen.
    pub term: Term,
    /// The candidate that received its vote in that term.
    pub vote: Option<NodeId>,
}

/// The state before the first entry of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Base {
    /// The position of the entry before the first one.
    pub at: LogPosition,
    /// The membership as of that entry.
    pub membership: Membership,
}

/// The durable state from which a [`Raft`](super::Raft) is created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// The term and vote.
    pub hard_state: HardState,
    /// The base of the log: the state machine durably holds everything up to there. A log that begins at
    /// index 0 has the founding members here, or none on a node that is still to join.
    pub base: Base,
    /// The entries after `base`, consecutive. Empty if the log on disk does not reach `base`: a snapshot may
    /// have become durable in the state machine before the log was reset.
    pub entries: Vec<Entry>,
    /// The last durably applied index, which is not applied again. It lies within the log; smaller values
    /// than `base`, such as 0, stand for `base`.
    pub applied: Index,
    /// The log may lack entries that it held and acknowledged, because the disk was damaged. It stays set
    /// until a [`Persist::damaged`] revokes it. The term and vote are intact: a replica that has lost those
    /// must not be started again.
    pub damaged: bool,
}

/// Positions in the log of an earlier process, which the disk has recorded beside the entries.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecalledLog {
    /// The last position of a log that was damaged since. The replica may vote for a candidate whose log is at least as recent.
    pub lost_end: Option<LogPosition>,
    /// An entry that was known to be committed. If the log still has it, it is applied without a leader.
    pub commit: Option<LogPosition>,
    /// True if an earlier process has begun the log. Even an empty one may then be a copy that lacks later terms.
    pub is_reopened: bool,
}

/// The capacity of the stages behind the core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// The log writer is idle.
    pub persist: bool,
    /// The largest size in bytes of entries to apply; one entry is always taken. 0 if the applier is busy.
    pub apply_bytes: usize,
    /// Followers are to be sent commit indexes that no append has carried. A separate append for every commit
    /// would cost as much as the entries.
    pub announce_commits: bool,
}

/// The accumulated work. Messages may be sent at once: the core itself withholds votes and acknowledgements
/// until the data behind them is durable ([`Raft::persisted`](super::Raft::persisted)).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ready {
    /// Messages to send, in any order. They may be lost.
    pub send: Vec<Message>,
    /// The next batch to write and sync.
    pub persist: Option<Persist>,
    /// Committed entries to apply, in order.
    pub apply: Vec<Entry>,
    /// Reads of this node that may be served once the index is applied, as (read id, index).
    pub reads: Vec<(u64, Index)>,
    /// Reads of this node that will never be answered because the leader was lost. They are to be retried.
    pub reads_lost: Vec<u64>,
    /// Peers that need a snapshot, because the log no longer holds the entries that they need. Each is named
    /// once; the node reports the end of the transfer with
    /// [`Raft::snapshot_ended`](super::Raft::snapshot_ended).
    pub snapshots: Vec<NodeId>,
}

/// One batch for the log. Its parts take effect in the order of the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Persist {
    /// The number to pass to [`Raft::persisted`](super::Raft::persisted) when the batch is durable.
    pub ticket: u64,
    /// The new term and vote.
    pub hard_state: Option<HardState>,
    /// The new base of the log after a snapshot was installed. All entries are removed.
    pub reset: Option<Base>,
    /// Consecutive entries. They replace everything from the first one's index on.
    pub entries: Vec<Entry>,
    /// The new value of [`Restored::damaged`]. With these entries the log has again everything that it ever
    /// acknowledged, if `false`.
    pub damaged: Option<bool>,
}
