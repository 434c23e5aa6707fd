//! Sessions: a request that is in the log twice is applied once (dissertation §6.3).
//!
//! Their number is bounded, so a client may be unknown because it is new or because its session was evicted. Only
//! in the second case may a request have been applied before. The *start* of the session decides. It is the index
//! of an entry that was committed when the session began, and the client sends it with every request:
//!
//! ```text
//!  log   … │ start │ … │ requests of the session … │ … │ this request
//! ```
//!
//! All entries of the session lie behind its start. No evicted session was used behind `evicted`. So if
//! `evicted <= start`, the session was not evicted, and the request is new. A client that sends no start has
//! start 0: it is refused as soon as any session was evicted.
//!
//! A session takes about 130 bytes of memory with the outcome of a put, and 26 bytes in the metadata on disk.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{
    Bounds, Outcome, Refusal, decode_outcome, encode_outcome,
    types::{Index, RequestId, Revision},
};

/// The sessions of clients that number their requests: the last request of each, and its outcome. Part of
/// the replicated state, so only applying an entry changes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sessions {
    by_client: BTreeMap<u64, Session>,
    /// The same sessions by the entry that last used them: an entry uses one at most.
    by_use: BTreeMap<Index, u64>,
    /// The last entry that used any of the sessions that were evicted; 0 if none was. A session that
    /// began later is certainly not one of them.
    pub(crate) evicted: Index,
}

/// The last request of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Session {
    /// The request's sequence number.
    pub sequence: u64,
    /// The last entry that carried a request of this client, a repetition included.
    pub used: Index,
    /// The encoded outcome of the request. Its bytes are exactly as many as it needs: there are many.
    pub outcome: Box<[u8]>,
}

/// The decision about a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// It is new: apply it, then [`Sessions::record`] its outcome.
    First,
    /// It was applied before, or may have been: return this outcome.
    Answered(Outcome),
}

impl Sessions {
    /// Decides whether `request`, which the entry at `index` carries, is applied. `session_start` is the start
    /// of its session.
    pub fn admit(&self, request: RequestId, session_start: Index, index: Index) -> Admission {
        let Some(session) = self.by_client.get(&request.client) else {
            // A start that is not behind the entry is invalid, and would protect no retry.
            let is_new = (self.evicted..index).contains(&session_start);
            return match is_new {
                true => Admission::First,
                false => Admission::Answered(Err(Refusal::SessionExpired(request))),
            };
        };
        match request.sequence.cmp(&session.sequence) {
            std::cmp::Ordering::Greater => Admission::First,
            std::cmp::Ordering::Equal => Admission::Answered(session.outcome()),
            std::cmp::Ordering::Less => Admission::Answered(Err(Refusal::StaleRequest(request))),
        }
    }

    /// Remembers that `request`, applied at entry `index`, came to `outcome` (encoded) and left the
    /// store at `revision`. Forgets the sessions that were used longest ago, if there are too many.
    pub fn record(
        &mut self,
        bounds: &Bounds,
        request: RequestId,
        index: Index,
        outcome: &[u8],
        revision: Revision,
    ) {
        let outcome = if outcome.len() <= bounds.session_outcome_bytes_max {
            outcome.into()
        } else {
            encode_outcome(&Err(Refusal::ReplyNotKept { request, revision })).into()
        };
        let session = Session {
            sequence: request.sequence,
            used: unused(&self.by_use, index),
            outcome,
        };
        self.insert(request.client, session);
        while self.by_client.len() > bounds.sessions_max {
            let Some((used, client)) = self.by_use.pop_first() else {
                unreachable!("a session without a use");
            };
            self.evicted = self.evicted.max(used);
            self.by_client.remove(&client);
        }
    }

    /// Remembers that the entry at `index` carried a request of `client` that was applied before:
    /// a client that repeats itself is alive.
    pub fn touch(&mut self, client: u64, index: Index) {
        if let Some(session) = self.by_client.get_mut(&client) {
            self.by_use.remove(&session.used);
            session.used = unused(&self.by_use, index);
            self.by_use.insert(session.used, client);
        }
    }

    /// Returns the sessions that were used last, at most `count`, with their indexes mapped by an ascending function.
    pub fn renumbered(&self, count: usize, index_of: impl Fn(Index) -> Index) -> Sessions {
        let mut uses = self.by_use.iter().rev();
        let mut kept = Sessions::default();
        for (used, client) in uses.by_ref().take(count) {
            let session = Session {
                used: index_of(*used),
                ..self.by_client[client].clone()
            };
            kept.insert(*client, session);
        }
        kept.evicted = index_of(uses.next().map_or(self.evicted, |(used, _)| *used));
        kept
    }

    /// Evicts all sessions that began up to the entry at `index`.
    pub fn evict_all(&mut self, index: Index) {
        *self = Sessions {
            evicted: index,
            ..Sessions::default()
        };
    }

    /// All sessions, by client.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (u64, &Session)> + DoubleEndedIterator {
        self.by_client
            .iter()
            .map(|(client, session)| (*client, session))
    }

    /// Puts a session in its place, and answers whether the entry that used it was used by no other.
    pub fn insert(&mut self, client: u64, session: Session) -> bool {
        let used = session.used;
        if let Some(before) = self.by_client.insert(client, session) {
            self.by_use.remove(&before.used);
        }
        self.by_use.insert(used, client).is_none()
    }
}

/// Returns an index that no session has. A data shard sees one twice if the system group has lost the entry that had it first.
fn unused(by_use: &BTreeMap<Index, u64>, index: Index) -> Index {
    match by_use.last_key_value() {
        Some((last, _)) if *last >= index && by_use.contains_key(&index) => last + 1,
        _ => index,
    }
}

impl Session {
    fn outcome(&self) -> Outcome {
        // Encoded by ourselves, or decoded once before when the note was read.
        decode_outcome(Bytes::copy_from_slice(&self.outcome)).expect("a session holds an outcome")
    }
}
