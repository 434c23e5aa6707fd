//! A client of the cluster. It uses etcd's protocol, so it works with etcd as well.
//!
//! A [`Client`] is a session with one request in flight, which `&mut self` enforces. Many clients share
//! [`Connections`], with one HTTP/2 connection per endpoint.
//!
//! A request is sent to one endpoint at a time, until one succeeds or the deadline has passed. Whether the
//! next endpoint is tried depends on the possible effect of the failed attempt:
//!
//! | failure | effect of the request | action |
//! |---|---|---|
//! | endpoint unreachable | none | try the next endpoint |
//! | endpoint unavailable, request marked as having no effect | none | try the next endpoint |
//! | request rejected as invalid | none | return [`ClientError::Refused`] |
//! | any other error, or a timeout | unknown | try the next endpoint if the request can be retried |
//!
//! Reads can always be retried. A write can be retried if it has an identity (client id, sequence number and
//! start of the session), under which the cluster applies it once. Without an identity, an unknown outcome ends
//! the call with [`ClientError::Unknown`]. No call exceeds its deadline.
//!
//! If the cluster has users, a client with a name and a password logs in before its first request, and again when its token
//! has expired.
//!
//! With several shards, a request for a key begins at the endpoint that leads its shard (`routes`).
//!
//! The start of a session is an index of the cluster's log. The first write of a session asks a node for it,
//! which costs one more request.
//!
//! # Invariants
//! * After [`ClientError::Refused`] and [`ClientError::Unavailable`] the write has no effect, now or later.
//! * After an attempt of unknown outcome, only a reply under the same identity proves the outcome.
//! * All attempts of a write carry the same identity, its session's start included.
//! * A sequence number is used for a single request. After an error that does not prove "no effect", the
//!   next write starts a new session.
//!
//! # Left out
//! * Watches, locks and elections: `sicli` uses the connections directly for them.
//! * Locating the leader of a cluster with one shard: every node forwards requests.

mod call;
mod cluster;
mod connections;
#[cfg(not(feature = "simulated"))]
mod dial;
#[cfg(feature = "simulated")]
#[path = "dial_simulated.rs"]
mod dial;
mod discovery;
mod error;
mod kv;
#[cfg(not(feature = "simulated"))]
mod lease;
mod login;
#[cfg(not(feature = "simulated"))]
mod mirror;
#[cfg(not(feature = "simulated"))]
mod page;
mod routes;
mod session;
#[cfg(all(test, not(feature = "simulated")))]
mod tests;
#[cfg(not(feature = "simulated"))]
mod users;

use std::time::Duration;

pub use connections::{ClientSecurity, Connections};
#[doc(hidden)]
pub use dial::was_not_sent;
pub use error::ClientError;
#[doc(hidden)]
pub use error::reason as describe_status;
pub use kv::{Compared, Deleted, Got, ScanPage, ScanRequest, Stored};
pub use login::Login;

use self::session::ClientSession;
use crate::{env::Clock, rng::Rng};

/// A session with the cluster.
#[derive(Debug)]
pub struct Client {
    connections: Connections,
    /// Index of the endpoint to try first: the last one that responded.
    endpoint: usize,
    /// True if a request for a key begins at the leader of its shard instead.
    follows_routes: bool,
    /// Timeout of a call, including all attempts.
    timeout: Duration,
    clock: Clock,
    session: ClientSession,
    /// True if the last attempt was refused for the lack of a user, or of a permission.
    was_denied: bool,
}

impl Client {
    /// Creates a client whose calls have this timeout. Its writes have an identity, drawn from `rng`, so that
    /// they can be retried.
    pub fn new(connections: Connections, timeout: Duration, clock: Clock, rng: Rng) -> Client {
        Client {
            connections,
            endpoint: 0,
            follows_routes: true,
            timeout,
            clock,
            session: ClientSession::new(rng),
            was_denied: false,
        }
    }

    /// Sends writes without an identity, for servers that do not support it (etcd). Writes of unknown outcome
    /// are then not retried.
    pub fn without_identity(mut self) -> Client {
        self.session = ClientSession::none();
        self
    }

    /// Selects the endpoint to try first, by its index. The client then stays with the endpoint that responds, whichever leads.
    pub fn preferring(mut self, endpoint: usize) -> Client {
        self.follows_routes = false;
        self.endpoint = endpoint % self.connections.len();
        self
    }
}
