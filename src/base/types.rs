//! Basic types that all modules share. Terms, indexes and revisions are `u64`: a 32-bit number would overflow
//! within the lifetime of a busy cluster.

mod endpoint;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use endpoint::{Endpoint, InvalidEndpoint, Scheme};

/// The id of a cluster member. Never 0, never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(pub u64);

/// The id of a shard: one Raft group and its part of the key space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ShardId(pub u32);

/// A Raft term: the logical clock of elections (Raft §5.1). 0 before the first election.
pub type Term = u64;

/// The index of an entry in a shard's Raft log. The first entry has index 1; 0 stands for the position before
/// it.
pub type Index = u64;

/// The number of a shard's write transactions. The first write has revision 2, as in etcd, where an empty
/// store has revision 1.
pub type Revision = u64;

/// Returns the smallest key after `key`: the same with a zero byte appended.
pub fn key_after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Returns the first key after all keys with `prefix`; `None` if no such key exists.
pub fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}

/// A position in a Raft log: the index of an entry and the term in which a leader created it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct LogPosition {
    // Term first: the derived order is then Raft's "more up to date" (§5.4.1).
    /// The term of the leader that created the entry.
    pub term: Term,
    /// The entry's index.
    pub index: Index,
}

/// The identity of a write request, by which it is applied exactly once. A client draws its id at random,
/// numbers its requests from 1, and has one request in progress at a time. A repeated request has the same
/// identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// The client's id, drawn at random from 64 bits.
    pub client: u64,
    /// The number of the request within the client's session, from 1.
    pub sequence: u64,
}

/// The identity of a write request as its client sends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteIdentity {
    /// The client and the number of the request.
    pub id: RequestId,
    /// The index of an entry that was committed when the client's session began; 0 before the first entry.
    /// The same for all requests of the session. It distinguishes a new session from one whose replies are no
    /// longer stored.
    pub session_start: Index,
}

/// The certainty with which a request took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Certainty {
    /// It took effect.
    Done,
    /// It did not take effect and never will. It may be sent again.
    NotDone,
    /// It may take effect, now or later, or never.
    Unknown,
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}", self.0)
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}
