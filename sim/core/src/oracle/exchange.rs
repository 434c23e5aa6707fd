//! Requests and replies of clients, in the state machine's terms.

use std::fmt;

use bytes::Bytes;
use sisyphus::{
    machine::{KeyValue, Op, OpResult, Page, Query, RangeEnd, Reply, Txn},
    rpc::proto::mvccpb,
    types::{Index, NodeId, RequestId, Revision},
};

use crate::trace::{describe_keys, describe_page, describe_reply, describe_txn};

/// A request of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientRequest {
    /// Reads keys.
    Read {
        /// The keys, and the revision to read at.
        query: Query,
        /// The required freshness of the reply.
        freshness: Freshness,
        /// The selection and order of the keys.
        arrangement: Arrangement,
    },
    /// Executes a transaction.
    Write(Txn),
}

/// The selection and order of the keys of a reply, which the limit applies to. The default is all keys in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Arrangement {
    /// Only keys that changed at this revision or later.
    pub changed_since: Revision,
    /// The latest changes come first.
    pub latest_first: bool,
}

/// The required freshness of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// The reply reflects everything that any client had received before the request.
    Linearizable,
    /// The reply reflects this revision or a later one.
    AtLeast(Revision),
    /// The reply reflects the local state of the node.
    Stale,
}

/// A reply that a client received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientReply {
    /// The result of a read.
    Read {
        /// The keys.
        page: Page,
        /// The store's revision at the time of the read.
        revision: Revision,
        /// The staleness that the node reports, for a read that may be stale.
        age: Option<ReportedAge>,
    },
    /// The result of a transaction.
    Write(Reply),
}

/// An upper bound on the staleness of a read, as the node reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedAge {
    /// Entries that the node knew to be committed and that the reply may lack.
    pub entries: u64,
    /// Milliseconds since the last message from the leader; `None` if the node knew of no leader.
    pub leader_heard_ms: Option<u64>,
}

/// The position of a node, as its events report it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeProgress {
    /// The number of its starts.
    pub starts: u64,
    /// The last applied entry.
    pub applied: Index,
    /// The last entry that it knew to be committed.
    pub commit: Index,
    /// The greatest revision in a reply, also before its last start.
    pub shown: Revision,
}

/// A request with its reply, and the state at the time of the request.
#[derive(Clone, Debug)]
pub struct Exchange<'a> {
    /// The request.
    pub request: &'a ClientRequest,
    /// The identity of the request, if it has one.
    pub id: Option<RequestId>,
    /// The start of the request's session; 0 if the client sent none.
    pub session_start: Index,
    /// The reply.
    pub reply: &'a ClientReply,
    /// The node that replied.
    pub node: NodeId,
    /// The position of that node when the request was sent.
    pub progress: NodeProgress,
    /// The greatest revision that any client had received before the first attempt.
    pub floor: Revision,
}

/// An exchange that owns its request and its reply.
#[derive(Clone, Debug)]
pub struct KeptExchange {
    request: ClientRequest,
    id: Option<RequestId>,
    session_start: Index,
    reply: ClientReply,
    node: NodeId,
    progress: NodeProgress,
    floor: Revision,
}

impl Exchange<'_> {
    /// Copies it, for a check that has to wait.
    pub fn to_kept(&self) -> KeptExchange {
        KeptExchange {
            request: self.request.clone(),
            id: self.id,
            session_start: self.session_start,
            reply: self.reply.clone(),
            node: self.node,
            progress: self.progress,
            floor: self.floor,
        }
    }
}

impl KeptExchange {
    /// Returns the exchange that it was copied from.
    pub fn exchange(&self) -> Exchange<'_> {
        Exchange {
            request: &self.request,
            id: self.id,
            session_start: self.session_start,
            reply: &self.reply,
            node: self.node,
            progress: self.progress,
            floor: self.floor,
        }
    }
}

/// The value of a key that a Redis command has read or written.
#[derive(Clone, Debug)]
pub struct RedisValue {
    /// The command.
    pub command: String,
    /// The key.
    pub key: Bytes,
    /// The value; `None` if the key does not exist.
    pub value: Option<Bytes>,
    /// True if the command has written it.
    pub is_written: bool,
    /// The last entry of the system group that any node had applied when the command was sent.
    pub fresh: Index,
}

impl ClientRequest {
    /// Returns a key that the request is about.
    pub fn key(&self) -> &[u8] {
        let op = match self {
            ClientRequest::Read { query, .. } => return &query.keys.start,
            ClientRequest::Write(txn) => txn.success.first(),
        };
        match op {
            Some(Op::Put { key, .. } | Op::PutLeased { key, .. }) => key,
            Some(Op::Delete { keys, .. }) => &keys.start,
            Some(Op::Range(query) | Op::Select(query, _)) => &query.keys.start,
            Some(Op::Txn(_)) | None => &[],
        }
    }

    /// Returns whether the reply may be older than the state at the time of the request.
    pub fn may_be_stale(&self) -> bool {
        match self {
            ClientRequest::Read { freshness, .. } => *freshness != Freshness::Linearizable,
            ClientRequest::Write(_) => false,
        }
    }

    /// Returns whether the request has no effect and can be repeated freely.
    pub fn is_read(&self) -> bool {
        matches!(self, ClientRequest::Read { .. })
    }
}

impl ClientReply {
    /// Returns the store's revision in the reply.
    pub fn revision(&self) -> Revision {
        match self {
            ClientReply::Read { revision, .. } => *revision,
            ClientReply::Write(reply) => reply.revision,
        }
    }

    /// Returns whether the reply reports a change, which created the revision in it.
    pub fn made_revision(&self) -> bool {
        let changes = |result: &OpResult| match result {
            OpResult::Put(_) => true,
            OpResult::Delete { deleted, .. } => *deleted > 0,
            OpResult::Range(_) | OpResult::Txn { .. } => false,
        };
        matches!(self, ClientReply::Write(reply) if reply.results.iter().any(changes))
    }
}

impl fmt::Display for ClientRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (query, freshness, arrangement) = match self {
            ClientRequest::Read {
                query,
                freshness,
                arrangement,
            } => (query, freshness, arrangement),
            ClientRequest::Write(txn) => return write!(f, "{}", describe_txn(txn)),
        };
        let verb = match (query.count_only, &query.keys.end) {
            (true, _) => "count",
            (false, RangeEnd::Single) => "read",
            (false, _) => "scan",
        };
        write!(f, "{verb} {}", describe_keys(&query.keys))?;
        match query.limit {
            0 => {}
            limit => write!(f, ", the first {limit}")?,
        }
        if query.keys_only {
            write!(f, ", keys only")?;
        }
        if arrangement.changed_since > 0 {
            write!(f, ", changed since {}", arrangement.changed_since)?;
        }
        if arrangement.latest_first {
            write!(f, ", latest first")?;
        }
        match query.revision {
            0 => {}
            revision => write!(f, " at revision {revision}")?,
        }
        match freshness {
            Freshness::Linearizable => Ok(()),
            Freshness::AtLeast(least) => write!(f, " (may be old, not before {least})"),
            Freshness::Stale => write!(f, " (may be old)"),
        }
    }
}

impl fmt::Display for ClientReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClientReply::Read { page, revision, .. } => {
                write!(f, "{} at revision {revision}", describe_page(page))
            }
            ClientReply::Write(reply) => write!(f, "{}", describe_reply(reply)),
        }
    }
}

/// Converts a key with its metadata from etcd's message.
pub fn key_value(kv: mvccpb::KeyValue) -> KeyValue {
    KeyValue {
        key: kv.key,
        create_revision: kv.create_revision as Revision,
        mod_revision: kv.mod_revision as Revision,
        version: kv.version as u64,
        lease: kv.lease,
        value: kv.value,
    }
}
