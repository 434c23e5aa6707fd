//! The queries to a replica on another node, and their answers. They are never stored.

use bytes::Bytes;

use crate::{
    CommandTag, KeyRange, KeyValue,
    lsm::{Seq, ValuePart},
    raft::Membership,
    types::{Index, LogPosition, NodeId, Revision, ShardId, Term},
    watch::{filter::EventFilter, revision_events::RevisionEvents},
};

/// A stored key with the number and the value of a version; no value for a tombstone, or for a key that does not exist.
pub type StoredVersion = (Bytes, Seq, Option<Bytes>);

/// The revision before an event, and the key of the event as it was then.
pub type PreviousValue = (Revision, KeyValue);

/// A query or its answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardCall {
    /// The shard.
    pub shard: ShardId,
    /// The number that the asking process has given the query.
    pub id: u64,
    /// The content.
    pub body: CallBody,
}

/// The direction of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallBody {
    /// To the replica.
    Query(ShardQuery),
    /// From it.
    Answer(ShardAnswer),
}

/// A query. A replica that cannot answer it stays silent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardQuery {
    /// Reads the engine.
    Read {
        /// The revision that the replica must have reached.
        need: Revision,
        /// True if the read is a stale one, which a disputed replica answers too.
        is_stale: bool,
        /// The size from which on the answer takes no further version, in bytes.
        bytes_max: u64,
        /// The versions to read.
        read: EngineRead,
    },
    /// Asks for the events after a revision, as soon as the replica is beyond it.
    Events(Revision),
    /// Does the same up to a second revision, for the events that pass a filter.
    WatchedEvents {
        /// The two revisions.
        span: [Revision; 2],
        /// The id of the filter.
        filter_id: u64,
        /// The filter; `None` if the replica is taken to know it.
        filter: Option<EventFilter>,
        /// True to get the previous values too; from the cluster version [`PREVIOUS_VALUES`](crate::since::PREVIOUS_VALUES) on.
        wants_previous: bool,
    },
    /// Asks the leader for its state.
    Leader,
    /// Asks one node for the state of its replica, if that is intact.
    Replica(NodeId),
    /// Asks whether a write is in the log for good.
    Trace {
        /// A position that was committed before the write was sent.
        after: LogPosition,
        /// The only term in which it may have been proposed.
        term: Term,
        /// Its tag.
        tag: CommandTag,
    },
}

/// A read of stored keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EngineRead {
    /// Each of these keys at its revision. The answer may end early.
    Keys(ValuePart, Vec<(Bytes, Revision)>),
    /// At most so many keys of a range.
    Range(StoredBounds, ValuePart, u64),
    /// The number of the first keys of a range, and the last of them.
    Count(StoredBounds),
    /// The number of the users' keys in a range at a revision, and the first of them. With true, the replica keeps that up to date
    /// if the range is long, and says so as if there were more.
    Summary(KeyRange, Revision, bool),
    /// All versions that can be read from this revision on, behind this one.
    Versions(Revision, Option<(Bytes, Seq)>),
}

/// The stored keys from `start` up to, but without, `end` at a revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBounds {
    pub start: Bytes,
    pub end: Bytes,
    pub at: Revision,
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardAnswer {
    /// To a read.
    Read(EnginePage),
    /// All events after the first revision, up to the second. Earlier ones are no longer in memory. If they were asked for, the
    /// previous values of the first events follow.
    Events([Revision; 2], Vec<RevisionEvents>, Vec<PreviousValue>),
    /// The replica does not know the filter of those events.
    UnknownFilter,
    /// From the leader.
    Leader(ShardLeader),
    /// From that node.
    Replica(ReplicaState),
    /// True if the write is not committed and never will be; false if it is, or if the log no longer tells.
    IsLost(bool),
}

/// The result of a read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EnginePage {
    /// The oldest revision that was readable at the end of the read. For an older one the page means nothing.
    pub compacted: Revision,
    /// The number of shards in the map of the replica by then; 0 unless the cluster was split further.
    pub shards: u32,
    /// The number of keys that were counted.
    pub count: u64,
    /// True if more may follow the last version.
    pub has_more: bool,
    pub versions: Vec<StoredVersion>,
}

/// The state of a shard's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardLeader {
    /// Its term.
    pub term: Term,
    /// The last entry that it has applied.
    pub applied: Index,
    /// The revision that it has applied.
    pub revision: Revision,
    /// The size of its tables and memtables, in bytes.
    pub bytes: u64,
}

/// The state of a replica from which its shard could continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaState {
    /// The last entry in its log.
    pub last: LogPosition,
    /// The revision that it has applied.
    pub revision: Revision,
    /// True if it knows a leader.
    pub has_leader: bool,
    /// False if it has lost entries, or if its log has taken its vote.
    pub may_vote: bool,
    /// The last membership in its log; `None` before the cluster version [`LOGGED_MEMBERS`](crate::since::LOGGED_MEMBERS).
    pub membership: Option<Membership>,
}

impl ShardQuery {
    /// Returns true if it is that of a feed.
    pub fn is_for_events(&self) -> bool {
        matches!(
            self,
            ShardQuery::Events(_) | ShardQuery::WatchedEvents { .. }
        )
    }
}

impl ShardCall {
    /// Returns true if the call may be large, and nobody waits for it alone.
    pub fn is_bulky(&self) -> bool {
        matches!(&self.body, CallBody::Answer(ShardAnswer::Read(page)) if page.has_more)
    }
}
