//! The handlers of etcd's gRPC API, and the parts that all protocols share.
//!
//! A front end only translates. It parses a request into a query or a transaction, passes it to the
//! [`Gateway`](crate::gateway::Gateway) with a deadline, and encodes the reply. It does not deal with
//! shards, leaders or retries, stores no client state, and calls no other front end. So all protocols
//! give the same guarantees, and the simulation of one of them tests the code behind all.
//!
//! | module | purpose |
//! |---|---|
//! | [`grpc`] | etcd's protocol, for etcd's clients, `sicli` and the simulation's workload |
//! | [`etcd`] | conversion between its messages and the types of the state machine |
//! | [`auth`] | identification of callers by tokens, passwords and certificates |
//! | [`access`] | the permission that each method and route needs |
//! | [`resp`] | the services that the Redis protocol, a crate of its own, shares with the others |
//! | [`offload`] | long work of a request that cannot yield, on another thread |
//!
//! Common to all protocols:
//! * Every request has a *deadline*: the client's or the configured one, whichever is earlier.
//! * A write can have an *identity* ([`write_identity`]), under which it is applied exactly once.
//! * An error states whether the request had no effect or an *unknown* outcome. An unknown outcome is never
//!   reported as a failure.
//!
//! This folder has no sockets. It uses tonic, so the simulation compiles it again, against madsim's (`sim/product`).

pub mod access;
pub mod auth;
pub mod etcd;
pub mod grpc;
pub mod offload;
pub mod request;
pub mod resp;

pub use request::{request_id, write_identity};
