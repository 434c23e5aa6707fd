//! The Redis protocol (RESP): strings, counters, expiry, transactions and scripts.
//!
//! A string is the etcd key of the same bytes. Commands are executed on the node that receives them, and their *effects* are replicated:
//!
//! 1. The `parser` turns the bytes of a `connection` into commands. The `table` knows their kinds.
//! 2. A command, a script or the block of a MULTI is a `unit`: a function of the keys that it reads, which runs on a `workspace`.
//! 3. Units that only read get their keys from one linearizable read.
//! 4. The `executor` runs the others in batches. It commits the writes of a batch as one sequence (`machine/kv/sequence`), on the condition
//!    that the keys which were read are unchanged. If one has changed, the batch runs again.
//! 5. The replies (`frame`, `output`) follow the commit.
//!
//! So a busy counter takes one commit for many increments, a script cannot make replicas diverge, and mending a command needs no cluster
//! version. This crate has no sockets, and runs in the simulation as it is.
//!
//! # Invariants
//!
//! * A connection has one job in progress, and its commands take effect in their order.
//! * A unit takes one revision, or none if it changes nothing.
//! * A batch has the identity of a session, so it is applied once however often it is sent.
//! * `TRYAGAIN` means that a command had no effect. After `UNKNOWN` it may have one, and the connection stays open: clients repeat a
//!   command silently if it closes.
//! * A key is absent for a client only after its deletion is committed, also if it has expired. Only the numbers of keys leave out
//!   overdue ones before that.
//! * A permission or a limit of the server aborts a whole unit (`meter`), which then has no effect.
//! * Memory beyond 64 KiB is reserved before it is kept (`memory`). Work beyond a few milliseconds yields or has a thread
//!   (`threads`), and ends at the deadline.
//!
//! # Choices
//!
//! * The executor is not on the leader. Commands that were forwarded to one would have an unknown outcome at each change of leaders,
//!   unless their replies were replicated. The price is that nodes which write the same key take turns (`node/host/claims`).
//! * A deadline is a lease id (`machine/lease/deadlines`), and not a new field of records. Absolute times are converted by the wall clock of the
//!   receiving node.
//! * Scripts are cached on each node, and are not replicated. Clients load them again after `NOSCRIPT`, as after a failover of Redis.
//! * A `database` is a prefix, and a cursor of SCAN a revision with a count (`listing`). Neither needs a format or a message of its own.
//! * The protocol has a parser of its own: that of `redis-protocol` needs a whole command before it checks any size, and recurses.
//!
//! # Left out
//!
//! Collections, pub/sub, streams, cluster mode and eviction.

mod commands;
mod connection;
mod database;
mod executor;
mod frame;
mod glob;
mod listing;
mod memory;
mod meter;
mod output;
mod parser;
mod script;
mod server;
mod table;
mod threads;
mod unit;
mod workspace;

// The names by which the files of this crate import other layers.
use sisyphus_base::{rng, types};
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_gateway as gateway;
use sisyphus_machine as machine;
use sisyphus_node as node;

pub use self::{
    connection::{ConnectionNeed, RespConnection},
    database::RedisDatabase,
    memory::{MemoryGrant, SharedBudget},
    output::RespOutput,
    server::{RespHost, RespServer, RespSettings},
};
