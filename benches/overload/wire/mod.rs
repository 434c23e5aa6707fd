//! Connections of greedy clients, in all four protocols.
//!
//! The generator shares its cores with the nodes. So large values are never copied into a request, and responses are
//! counted and dropped without being decoded. Complete clients would also retry, and could not stall.

mod encode;
mod http;
mod redis;

use std::{cell::Cell, io, time::Duration};

use tokio::net::TcpSocket;

pub use self::{
    encode::{Request, SHORT_TTL_S, Value},
    http::fetch_json,
};
use self::{http::HttpConnection, redis::RedisConnection};

/// The time for which a stalling client leaves a response unread. A node may close its connection after 3 s.
const STALL: Duration = Duration::from_secs(5);

/// The bytes that a stalling client accepts without reading them, in its socket and in each stream.
const STALLED_BYTES: u32 = 65_535;

/// A protocol for clients.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Protocol {
    /// etcd's gRPC API.
    Grpc,
    /// etcd's JSON API under `/v3`.
    Gateway,
    /// The HTTP API under `/v1`.
    Http,
    /// RESP2.
    Redis,
}

impl Protocol {
    /// Returns true if etcd serves this protocol.
    pub fn is_etcds(self) -> bool {
        matches!(self, Protocol::Grpc | Protocol::Gateway)
    }
}

/// The outcome of a call.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The server has executed the request.
    Done,
    /// The server has refused the request for its load or size, or has closed the connection.
    Refused,
    /// The request lacks a login or a permission.
    Denied,
    /// Any other error, such as a timeout.
    Error(String),
}

/// The credentials of a user.
#[derive(Clone, Debug)]
pub struct Login {
    /// The name, which is also the password.
    pub user: &'static str,
    /// The token for the protocols over HTTP.
    pub token: String,
}

/// The settings of a connection.
#[derive(Clone, Debug)]
pub struct Target {
    /// The protocol to speak.
    pub protocol: Protocol,
    /// The address of a node for this protocol.
    pub address: String,
    /// The user; `None` sends no credentials.
    pub login: Option<Login>,
    /// True if each response stays unread for [`STALL`].
    pub stalls: bool,
}

/// An open connection.
pub enum Connection {
    /// One with HTTP/1 or HTTP/2.
    Http(HttpConnection),
    /// One with RESP2.
    Redis(RedisConnection),
}

impl Connection {
    /// Connects. Errors: the outcome of the call that needed the connection.
    pub async fn open(target: &Target) -> Result<Connection, Outcome> {
        let local =
            |error: io::Error| Outcome::Error(format!("the generator has no socket: {error}"));
        let socket = TcpSocket::new_v4().map_err(local)?;
        if target.stalls {
            socket.set_recv_buffer_size(STALLED_BYTES).map_err(local)?;
        }
        let address = target
            .address
            .parse()
            .expect("a cluster has numeric addresses");
        let stream = socket.connect(address).await.map_err(closed)?;
        stream.set_nodelay(true).map_err(closed)?;
        Ok(match target.protocol {
            Protocol::Redis => Connection::Redis(RedisConnection::new(stream, target)),
            _ => Connection::Http(HttpConnection::open(stream, target).await.map_err(closed)?),
        })
    }

    /// Returns a handle for a concurrent call; `None` if the protocol has no streams.
    pub fn share(&self) -> Option<Connection> {
        match self {
            Connection::Http(http) => http.share().map(Connection::Http),
            Connection::Redis(_) => None,
        }
    }

    /// Returns true if no further call can succeed.
    pub fn is_closed(&self) -> bool {
        match self {
            Connection::Http(http) => http.is_closed(),
            Connection::Redis(redis) => redis.is_closed(),
        }
    }

    /// Makes calls in their order, with Redis as one pipeline. Adds the bytes of the responses to `received` as they arrive.
    ///
    /// Over HTTP, the calls after an unsuccessful one are left out, because they may depend on it.
    pub async fn call(&mut self, requests: &[Request], received: &Cell<u64>) -> Vec<Outcome> {
        let http = match self {
            Connection::Redis(redis) => return redis.call(requests, received).await,
            Connection::Http(http) => http,
        };
        let mut outcomes = Vec::new();
        for request in requests {
            outcomes.push(http.call(request, received).await.unwrap_or_else(closed));
            if outcomes.last() != Some(&Outcome::Done) {
                break;
            }
        }
        outcomes
    }
}

/// Returns the outcome of a call whose connection or stream was closed.
fn closed<E>(_: E) -> Outcome {
    Outcome::Refused
}
