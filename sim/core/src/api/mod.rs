//! The clients of the whole API: every method, by every kind of caller, through the real handlers.
//!
//! The clients of [`client`](crate::client) keep invariants on keys of their own. These have none. They send whatever the
//! schema permits, invalid requests included, and the oracles compute the right response from the reference store. Their
//! keys begin with `~`, after all others.
//!
//! A caller has a token, a forged one, a certificate or nothing. Calls time out, are cancelled, and go to nodes that have just
//! restarted. Half of the clients are beside a node, and are cut off with it (`world/client_link`).
//!
//! * [`schema`]: requests and responses; `generate`: the next operation of a client. A test compares what is generated
//!   with the `.proto` files.
//! * `attribution`: the call that a command in the log belongs to.
//! * `connections`: the accounts of the calls in the admission of a node.
//! * `identity`: the metadata of a write that takes effect once.
//! * `services`: the handlers of a node; `redis`, `redis_pool`: its Redis front end, and the memory budget of that.
//!
//! The clients themselves belong to the [`world`](crate::world).
//!
//! # Left out
//! Valid changes of the membership are faults of the plan, which keep its budget. So only refused ones are generated here.

#[cfg(madsim)]
mod attribution;
#[cfg(madsim)]
mod connections;
mod generate;
#[cfg(madsim)]
mod identity;
#[cfg(madsim)]
mod redis;
#[cfg(madsim)]
mod redis_pool;
pub mod schema;
#[cfg(madsim)]
mod services;

use std::fmt;

use sisyphus::types::WriteIdentity;

#[cfg(madsim)]
pub(crate) use self::{
    attribution::{current_call, on_behalf_of},
    connections::{CallerConnection, CallerConnections},
    generate::{ClientMemory, OperationDraws},
    identity::with_identity,
    redis::RedisFrontEnd,
    services::Services,
};
pub use self::{
    generate::{HASHED_PASSWORDS, ROOT_PASSWORD, SHORT_LEASE_S, has_unique_values, is_in_queue},
    schema::{ApiRequest, ApiResponse},
};
use crate::trace::request_name;

/// The number of a call within its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub u64);

/// The proof of a caller's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    /// None.
    Missing,
    /// A verified client certificate with this common name.
    Certificate(String),
    /// A token, and the user that the client takes it for.
    Token(String, String),
}

/// One operation of a client.
#[derive(Clone, Debug)]
pub(crate) struct ApiOperation {
    pub credential: Credential,
    pub request: ApiRequest,
    /// The further messages of a stream, each after a pause in milliseconds.
    pub further: Vec<(u64, ApiRequest)>,
    pub requires_leader: bool,
    /// The identity of a write, which another caller may have used before.
    pub identity: Option<WriteIdentity>,
    /// The deadline that the server is told, in milliseconds.
    pub timeout_ms: Option<u64>,
    /// The time after which the client cancels the call, in milliseconds; `None` if it waits for ever.
    pub cancel_ms: Option<u64>,
}

impl fmt::Display for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Credential::Missing => Ok(()),
            Credential::Certificate(name) => write!(f, " with the certificate of {name}"),
            Credential::Token(_, name) => write!(f, " with a token of {name}"),
        }
    }
}

impl fmt::Display for ApiOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.request, self.credential)?;
        if self.requires_leader {
            write!(f, ", requiring a leader")?;
        }
        if let Some(identity) = self.identity {
            write!(f, ", as request {}", request_name(identity.id))?;
        }
        let mut further = self.further.iter();
        further.try_for_each(|(ms, message)| write!(f, "; after {ms} ms {message}"))
    }
}

/// Returns the memory budget of the nodes in bytes, in a run in which a few calls exhaust it.
pub fn small_memory_budget() -> Option<u64> {
    let bytes = sisyphus::env::rare::bound("the memory budget", usize::MAX, 256 << 10);
    (bytes < usize::MAX).then_some(bytes as u64)
}
