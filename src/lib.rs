//! SisyphusDB: a distributed, strongly consistent key-value store.
//!
//! It consists of the Raft protocol and a log-structured merge tree, which use the runtime, the disk and the
//! network through interfaces. The same source runs on tokio as a server, and on madsim in a seeded
//! simulation that injects crashes, partitions and disk faults (`sim/`).
//!
//! # Layers
//!
//! A module imports lower layers and its own folder only; `tests/tidy` checks it. The `mod.rs` of each folder
//! documents its design.
//!
//! A folder with a `Cargo.toml` is a crate, `sisyphus-<folder>`, so that an edit rebuilds little. This package
//! re-exports them (`src/facade/mod.rs`). The server and the simulator link the same build of each. Only code that
//! uses tonic is compiled a second time, against madsim's (`sim/product/Cargo.toml`).
//!
//! | layer | modules | purpose |
//! |---|---|---|
//! | 9 | `bin/`, `cli/` | programs and their command lines |
//! | 8 | [`service`], `resp/` | protocol front ends: etcd's gRPC API, HTTP, Redis, metrics |
//! | 7 | [`gateway`], [`client`], [`backup`], [`migration`] | validation, deadlines and retries of requests; the client library (`client/`); backups; the import of an etcd's data |
//! | 6 | [`node`] | the replica loop, the log store and snapshots: the only link between Raft and the disk |
//! | 5 | `wire/`, [`rpc`] | conversion between protobuf (`proto/`) and domain types; connections between peers |
//! | 4 | [`machine`], [`store`] | the replicated state machine; the storage engine with a log of its own, for embedding |
//! | 3 | [`lsm`], [`cluster`] | the storage engine; membership |
//! | 2 | [`wal`] | the write-ahead log |
//! | 1 | [`mod@env`], [`raft`] | access to the environment; the consensus protocol |
//! | 0 | `base/` ([`types`], [`codec`], [`rng`]), `input/`, [`config`] | basic types, encodings, random numbers, values as users type them, configuration |
//!
//! Recorded client histories and the linearizability checker are a package of their own, `checker/`, which is independent of
//! the database. [`history`] and [`mod@check`] wrap it for programs of release 0.1.
//!
//! These rules hold everywhere:
//!
//! 1. [`raft`] is pure: it never awaits, never reads a clock, a disk or a random source, and contains no
//!    protobuf.
//! 2. Tasks, time, randomness, disks and peers are accessed through [`mod@env`] only.
//! 3. Everything that can be lost or reordered between nodes is sent through one trait, [`env::Transport`].
//! 4. A binary format is documented with a diagram where it is decoded.
//!
//! # Path of a PUT
//!
//! 1. `src/service/grpc/kv.rs` receives the request on any node, and `src/rpc/etcd/request.rs` converts it to
//!    a transaction.
//! 2. `src/gateway/write.rs` checks its size, enforces its deadline, and retries it while that is safe.
//! 3. `src/node/replica/dispatch.rs` proposes it if this node leads; otherwise it forwards it to the leader,
//!    which proposes it at most once (`src/node/replica/forwards.rs`).
//! 4. `src/raft/leader.rs` appends an entry to the leader's log in memory.
//! 5. `src/node/replica/mod.rs` takes the resulting work from Raft: it sends the entry to the followers
//!    (`src/rpc/peers/outgoing.rs`) and at the same time passes it to the log writer.
//! 6. `src/node/log_store/writer.rs` writes all queued entries to the log (`src/wal/writer.rs`) with one
//!    sync.
//! 7. `src/raft/follower.rs` appends the entry on each follower, and acknowledges it after that node's own
//!    sync.
//! 8. `src/raft/leader.rs` commits the entry when a quorum holds it durably (`src/raft/quorum.rs`).
//! 9. `src/node/replica/applier.rs` passes the committed entry to the state machine.
//! 10. `src/machine/apply.rs` assigns the next revision and writes the change to the memtable
//!     (`src/lsm/memtable/mod.rs`), without another sync: the Raft log is the state machine's write-ahead log.
//! 11. `src/node/replica/pending.rs` identifies the caller that waits for exactly this term and index, and
//!     `src/rpc/etcd/response.rs` encodes its response.
//!
//! # Path of a GET
//!
//! 1. `src/service/grpc/kv.rs` receives the request on any node, and `src/rpc/etcd/request.rs` converts it to
//!    a query.
//! 2. `src/gateway/read.rs` requests a reader that observes every acknowledged write.
//! 3. `src/node/replica/reads.rs` groups concurrent reads, which then need only one read index.
//! 4. `src/raft/follower.rs` requests the read index from the leader, if this node does not lead.
//! 5. `src/raft/reads.rs` confirms on the leader that it still leads, by one heartbeat round or by a lease
//!    (`src/raft/lease.rs`).
//! 6. `src/node/replica/reads.rs` waits until this node has applied that index.
//! 7. `src/machine/reader.rs` executes the query at the latest revision.
//! 8. `src/lsm/iter/range.rs` reads the keys from the memtables and tables.
//! 9. `src/rpc/etcd/response.rs` encodes the response.
//!
//! # Path of a change to a watch
//!
//! 1. `src/machine/apply.rs` adds the changes of a revision to the recent events (`src/machine/events.rs`) of every node
//!    that applies it.
//! 2. `src/machine/dispatcher.rs` finds the watches whose ranges have changed, and wakes their streams.
//! 3. `src/service/grpc/watch_session.rs`, one task for each stream of a client, reads their events through
//!    `src/machine/watch_set.rs`: the recent ones from memory, older ones from the store.
//! 4. `src/rpc/etcd/watch.rs` encodes the events.
//!
//! # Path of a simulation seed
//!
//! 1. `sim/src/cli/run.rs` selects the seeds of `cargo sim run`, and `sim/src/campaign.rs` runs them in
//!    parallel.
//! 2. `sim/core/src/plan/generate/mod.rs` generates a plan from the seed: the cluster, its limits, the
//!    workload and the faults, as plain data.
//! 3. `sim/src/run.rs` runs the plan on a fresh thread with a fresh simulated runtime.
//! 4. `sim/core/src/scenario/mod.rs` performs the phases of the run: safety under faults, healing, liveness,
//!    audit.
//! 5. `sim/core/src/world/server.rs` starts the real server on simulated disks (`sim/core/src/disk/mod.rs`)
//!    and a simulated network (`sim/core/src/net/mod.rs`).
//! 6. `sim/core/src/client/mod.rs` sends requests and records their results, while
//!    `sim/core/src/world/nemesis/mod.rs` injects the faults.
//! 7. `sim/core/src/world/monitor.rs` passes every event to the oracles (`sim/src/oracle/mod.rs`), which
//!    check one property each.
//! 8. `checker/src/check/mod.rs` decides whether the recorded history is linearizable.
//! 9. `sim/src/shrink/mod.rs` reduces a failing plan, and `sim/src/report/mod.rs` explains the failure.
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
//! * *Quarantine*: the state of a replica whose state differs from that of the others. It discards its data
//!   and starts again from a snapshot.
//! * *Lane*: the priority class of a frame between peers.
//! * *Plan*: everything that a simulated run does, generated from its seed.
//! * *Oracle*: the check of one property during or after a simulated run.
//! * *Planted bug*: a deliberate error, by which the simulator itself is tested.

pub mod backup;
#[cfg(not(feature = "simulated"))]
pub mod cli;
mod facade;
pub mod migration;
pub mod rpc;
pub mod service;

#[cfg(not(feature = "simulated"))]
pub use facade::{check, history};
pub use facade::{client, config, env, gateway, lsm, machine, node, raft, wal};
pub use sisyphus_base::{codec, rng, types};
pub use sisyphus_cluster as cluster;
pub use sisyphus_store as store;
