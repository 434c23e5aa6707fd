//! SisyphusDB: a distributed, strongly consistent key-value store.
//!
//! It consists of the Raft protocol and a log-structured merge tree, which use the runtime, the disk and the
//! network through interfaces. The same source runs on tokio as a server, and on madsim in a seeded
//! simulation that injects crashes, partitions and disk faults (`sim/`).
//!
//! [`docs/architecture.md`](../docs/architecture.md) has the layers, the paths of requests, and where to change what.
//! The `mod.rs` of each folder documents its design.
//!
//! This package re-exports the crates of the workspace (`src/facade/mod.rs`). [`history`] and [`mod@check`] wrap the
//! history checker for programs of release 0.1.
//!
//! # Glossary
//!
//! The code uses the terms of Raft, etcd and RocksDB. These terms are specific to this project:
//!
//! * *Founder*: a member of the cluster's initial membership.
//! * *Aim* of a learner: the role that it gets when it has caught up.
//! * *Log time*: milliseconds since the cluster was founded, stamped by the leader; the only time that the
//!   state machine uses.
//! * *Cluster version*: the replicated version that selects the valid commands and rules. It rises once every
//!   member supports the next one.
//! * *Data directory id*: a random number that distinguishes a data directory from every other one. A member
//!   that returns with another id has lost its data.
//! * *Repair*: a replica whose state is damaged, or differs from that of the others, sets it aside and starts again
//!   from a snapshot. The simulator calls the second case a *quarantine*.
//! * *Lane*: the priority class of a frame between peers.
//! * *Plan*: everything that a simulated run does, generated from its seed.
//! * *Oracle*: the check of one property during or after a simulated run.
//! * *Planted bug*: a deliberate error, by which the simulator itself is tested.

mod facade;

pub use facade::{
    backup, check, cli, client, cluster, codec, config, env, gateway, history, lsm, machine,
    migration, node, raft, rng, rpc, service, store, types, wal,
};
