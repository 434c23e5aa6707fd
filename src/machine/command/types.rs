//! Requests to the state machine, and its replies.

use bytes::Bytes;

use crate::{
    cluster::Members,
    machine::{AuthChange, Caller, Selection},
    types::{Index, NodeId, RequestId, Revision, prefix_end},
};

/// The content of a log entry: a request and the header that makes its retries safe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// Exactly-once identity. `None`: the request is applied each time it is in the log.
    pub id: Option<RequestId>,
    /// The index of an entry that was committed when the client's session began; 0 if the client does not tell.
    /// It distinguishes a new session from one that was evicted.
    pub session_start: Index,
    /// On whose behalf it is applied. It matters only if clients must authenticate.
    pub caller: Caller,
    /// The operation to apply.
    pub request: Request,
}

/// The mark by which a node recognises a command of its own in the log. The state machine ignores it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommandTag {
    /// A random number of the process.
    pub origin: u64,
    /// The number of the command in that process.
    pub number: u64,
}

/// The kinds of replicated requests. A new kind costs a variant here, its encoding in this folder, and
/// one function in `apply`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Reads and writes keys.
    Txn(Txn),
    /// Replaces the list of members, for changes that do not concern who votes.
    Members(Members),
    /// Discards the history before this revision, which stays readable.
    Compact(Revision),
    /// Raises the cluster version.
    ClusterVersion(u32),
    /// Creates a lease.
    LeaseGrant {
        /// Its id.
        id: i64,
        /// Its duration without a keep-alive, in seconds.
        ttl_s: u64,
    },
    /// Ends a lease and deletes its keys.
    LeaseRevoke(i64),
    /// Records the remaining seconds of leases; 0 for all of their duration.
    LeaseCheckpoint(Vec<(i64, u64)>),
    /// Changes users and roles.
    Auth(AuthChange),
    /// Raises or ends an alarm by hand.
    Alarm {
        /// The member; 0 for all.
        member: NodeId,
        /// False to end it.
        is_active: bool,
    },
    /// Raises or ends the alarm that the state of a member was wrong.
    CorruptionAlarm {
        /// The member.
        member: NodeId,
        /// False to end it.
        is_active: bool,
    },
    /// Lets a restored cluster serve, from this revision on.
    Unseal(Revision),
    /// Applies each operation of the success branch at a revision of its own, if the comparisons hold.
    #[doc(hidden)]
    Sequence(Txn),
    /// Lets keys have deadlines.
    #[doc(hidden)]
    EnableDeadlines,
    /// Changes nothing. Exists from [`TEST_VERSION`](crate::machine::TEST_VERSION) on, so that tests can
    /// run a cluster whose newer nodes know a kind that the older ones cannot decode.
    Test(u64),
}

impl Command {
    /// Returns a command that is applied each time it is in the log.
    pub fn anonymous(request: Request) -> Command {
        Command {
            id: None,
            session_start: 0,
            caller: Caller::Anonymous,
            request,
        }
    }

    /// Returns a command of the cluster itself, which runs at this version.
    pub fn of_cluster(request: Request, version: u32) -> Command {
        Command {
            caller: Caller::Cluster.at_version(version),
            ..Command::anonymous(request)
        }
    }
}

/// If all comparisons hold, the `success` operations, else the `failure` ones: atomically, at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// All must hold. None at all hold.
    pub compares: Vec<Compare>,
    /// Executed if all of them hold.
    pub success: Vec<Op>,
    /// Executed if one of them does not.
    pub failure: Vec<Op>,
}

impl Txn {
    /// Returns true if one of the branches may write.
    pub fn writes(&self) -> bool {
        let mut ops = self.success.iter().chain(&self.failure);
        ops.any(|op| match op {
            Op::Range(_) | Op::Select(..) => false,
            Op::Txn(txn) => txn.writes(),
            Op::Put { .. } | Op::PutLeased { .. } | Op::Delete { .. } => true,
        })
    }

    /// Returns true if one of the branches may store a value.
    pub fn may_put(&self) -> bool {
        let mut ops = self.success.iter().chain(&self.failure);
        ops.any(|op| match op {
            Op::Put { .. } | Op::PutLeased { .. } => true,
            Op::Txn(txn) => txn.may_put(),
            Op::Delete { .. } | Op::Range(_) | Op::Select(..) => false,
        })
    }

    /// Returns the transaction that executes an operation without a condition.
    pub fn of(op: Op) -> Txn {
        Txn {
            success: vec![op],
            ..Txn::default()
        }
    }

    /// Returns true if one of the branches sorts or filters a range, which needs cluster version 4.
    pub(super) fn selects(&self) -> bool {
        let mut ops = self.success.iter().chain(&self.failure);
        ops.any(|op| match op {
            Op::Txn(txn) => txn.selects(),
            op => matches!(op, Op::Select(..)),
        })
    }

    /// Returns true if the transaction needs cluster version 2.
    pub fn is_extended(&self) -> bool {
        let mut ops = self.success.iter().chain(&self.failure);
        let is_new = |compare: &Compare| {
            compare.end != RangeEnd::Single || matches!(compare.target, Target::Lease(_))
        };
        self.compares.iter().any(is_new)
            || ops.any(|op| matches!(op, Op::PutLeased { .. } | Op::Txn(_)))
    }
}

/// A condition on a key, or on every key of a range. A key that does not exist has create, mod revision, version and
/// lease 0; so has a range without keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// The key, or the first one of a range.
    pub key: Bytes,
    /// The end of the range.
    pub end: RangeEnd,
    /// The attribute that is compared, and the value to compare it with.
    pub target: Target,
    /// The relation between stored and given value.
    pub relation: Relation,
}

impl Compare {
    /// Returns the condition on one key.
    pub fn of(key: Bytes, relation: Relation, target: Target) -> Compare {
        Compare {
            key,
            end: RangeEnd::Single,
            target,
            relation,
        }
    }
}

/// The right-hand side of a comparison, and by its kind what is compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The number of changes since the key was created.
    Version(u64),
    /// The revision that created the key.
    CreateRevision(Revision),
    /// The revision that last changed the key.
    ModRevision(Revision),
    /// The value; a key that does not exist fails every comparison of values.
    Value(Bytes),
    /// The lease.
    Lease(i64),
}

/// The relation between what is stored and the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// Equal.
    Equal,
    /// Stored is greater.
    Greater,
    /// Stored is less.
    Less,
    /// Different.
    NotEqual,
}

/// One operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Executes one branch of another transaction. Its comparisons see the state before the whole transaction.
    Txn(Txn),
    /// Stores a value, attaches the key to a lease, or both. The key must exist if one of the two stays as it is.
    PutLeased {
        /// The key.
        key: Bytes,
        /// The value; `None` to keep the present one.
        value: Option<Bytes>,
        /// The lease, or 0 for none; `None` to keep the present one.
        lease: Option<i64>,
        /// Return the previous value.
        want_previous: bool,
    },
    /// Stores a value, without a lease.
    Put {
        /// The key.
        key: Bytes,
        /// The value; empty is a value.
        value: Bytes,
        /// Return the previous value.
        want_previous: bool,
    },
    /// Removes every key of a range.
    Delete {
        /// The keys.
        keys: KeyRange,
        /// Return the previous value.
        want_previous: bool,
    },
    /// Reads within the transaction: sees the writes before it.
    Range(Query),
    /// Reads in the same way, then filters and sorts. The limit of the query applies last.
    Select(Query, Selection),
}

impl Op {
    /// Returns the operation that stores a value with a lease.
    #[doc(hidden)]
    pub fn put_leased(key: Bytes, value: Bytes, lease: i64) -> Op {
        Op::PutLeased {
            key,
            value: Some(value),
            lease: Some(lease),
            want_previous: false,
        }
    }

    /// Returns the operation that stores a value without a lease.
    pub fn put(key: Bytes, value: Bytes) -> Op {
        Op::Put {
            key,
            value,
            want_previous: false,
        }
    }

    /// Returns the operation that removes keys.
    pub fn delete(keys: KeyRange) -> Op {
        Op::Delete {
            keys,
            want_previous: false,
        }
    }
}

/// A set of keys: `start` alone, or all from `start` (included) to an end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The first key.
    pub start: Bytes,
    /// The end of the range.
    pub end: RangeEnd,
}

impl KeyRange {
    /// Returns the range of one key.
    pub fn single(key: Bytes) -> KeyRange {
        KeyRange {
            start: key,
            end: RangeEnd::Single,
        }
    }

    /// Returns the range of all keys.
    pub fn all() -> KeyRange {
        KeyRange {
            start: Bytes::from_static(&[0]),
            end: RangeEnd::Unbounded,
        }
    }

    /// Returns the keys that begin with a prefix.
    #[doc(hidden)]
    pub fn with_prefix(prefix: &[u8]) -> KeyRange {
        let end =
            prefix_end(prefix).map_or(RangeEnd::Unbounded, |end| RangeEnd::Before(end.into()));
        let start = Bytes::copy_from_slice(prefix).max(KeyRange::all().start);
        KeyRange { start, end }
    }

    /// Returns true if the range contains the key.
    pub fn contains(&self, key: &Bytes) -> bool {
        match &self.end {
            RangeEnd::Single => *key == self.start,
            RangeEnd::Before(end) => *key >= self.start && key < end,
            RangeEnd::Unbounded => *key >= self.start,
        }
    }
}

/// The end of a range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RangeEnd {
    /// Only the start key.
    Single,
    /// Up to this key, excluded.
    Before(Bytes),
    /// To the last key there is.
    Unbounded,
}

/// A read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// The keys.
    pub keys: KeyRange,
    /// The revision to read at; 0 for the latest.
    pub revision: Revision,
    /// At most this many keys; 0 for all in a transaction, and for a page otherwise.
    pub limit: u64,
    /// Only count them.
    pub count_only: bool,
    /// Leave the values out.
    pub keys_only: bool,
    /// Do not count the keys behind the page.
    pub skip_count: bool,
}

impl Query {
    /// Returns the query for the latest state of keys, with their number.
    pub fn of(keys: KeyRange) -> Query {
        Query {
            keys,
            revision: 0,
            limit: 0,
            count_only: false,
            keys_only: false,
            skip_count: false,
        }
    }
}

/// A key with its value and its history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The revision that created it.
    pub create_revision: Revision,
    /// The revision that last changed it.
    pub mod_revision: Revision,
    /// The number of changes since it was created, 1 at creation.
    pub version: u64,
    /// The lease that the key is attached to; 0 for none.
    pub lease: i64,
    /// The value.
    pub value: Bytes,
}

/// The answer to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The shard's revision after the command.
    pub revision: Revision,
    /// True if the comparisons held.
    pub succeeded: bool,
    /// One result per operation that was done.
    pub results: Vec<OpResult>,
}

/// The result of one operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResult {
    /// Of a put: what was there before, if asked for.
    Put(Option<KeyValue>),
    /// Of a delete.
    Delete {
        /// The number of removed keys.
        deleted: u64,
        /// The removed keys, if asked for.
        previous: Vec<KeyValue>,
    },
    /// Of a range.
    Range(Page),
    /// Of a transaction.
    Txn {
        /// True if its comparisons held.
        succeeded: bool,
        /// One result per operation that was done.
        results: Vec<OpResult>,
    },
}

impl OpResult {
    /// Returns true if the operation has changed a key.
    #[doc(hidden)]
    pub fn has_changed(&self) -> bool {
        match self {
            OpResult::Range(_) => false,
            OpResult::Put(_) => true,
            OpResult::Delete { deleted, .. } => *deleted > 0,
            OpResult::Txn { results, .. } => results.iter().any(OpResult::has_changed),
        }
    }
}

/// The result of a read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The keys, ascending.
    pub kvs: Vec<KeyValue>,
    /// True if the range holds more keys than the limit.
    pub more: bool,
    /// The number of keys in the range, whatever the limit; with [`Query::skip_count`], those of the page.
    pub count: u64,
}
