//! The simulator of SisyphusDB: it runs the real server under faults, checks it with oracles, and explains failures.
//!
//! # The path of a seed
//! ```text
//!   seed ──generate──► Plan ──run──► World ──► safety phase ──► heal ──► liveness ──► audit ──► verdict
//!                     (JSON)        servers    clients work,    faults   serve and
//!                                   on SimDisk faults strike    end      agree
//!                                   and SimNet      │
//!                                                   └──► oracles check every event
//! ```
//! 1. [`plan`]: the seed generates a plan, which is plain data: the cluster, tiny limits, the workload and the
//!    faults. From here on only the plan counts.
//! 2. [`run`]: each run gets a fresh thread, a fresh madsim runtime and a watchdog. Panics become verdicts.
//! 3. [`world`]: the product's node, gateway and gRPC services on a simulated [`disk`] and [`net`], one process
//!    per node, with or without shards and Redis clients, started by hand or by Kubernetes.
//!    A nemesis injects faults at given times and at events ("the third sync of n2").
//! 4. [`oracle`]: the properties, one file each.
//! 5. [`trace`]: the hash of all events, which identifies a run, and the events as lines on demand.
//! 6. [`shrink`]: from a failing plan to the smallest one that fails in the same way.
//! 7. [`campaign`], [`findings`], [`commit`], [`report`], [`cli`]: many seeds on one or many machines, the seeds of a
//!    commit, the report of a failure, and `cargo sim`.
//!
//! Besides:
//! * A [`seed`] also has [side runs](side_run) with plans of their own: [`engine`] runs the storage engine alone, on a
//!   failing drive, through many restarts. [`sisyphus_sim_core::migration`] converts directories of release 0.1 and of etcd.
//! * [`coverage`] counts the rare events that runs reach, and [`uncalled`] lists the functions that they never call.
//! * [`mutants`] counts the planted bugs that the simulator finds.
//!
//! The package `sisyphus-sim-core` contains the cluster and runs a plan. Oracles implement an interface of it,
//! so changing an oracle recompiles only this package.
//!
//! # Determinism
//! * A run has one thread, virtual time and madsim's scheduler. The product reaches the environment only
//!   through `env/`.
//! * Random numbers are keyed by name ([`draw`]): a decision does not depend on the number of earlier draws. So
//!   a fault can be removed from a plan without changing anything else.
//! * DET: a sample of seeds runs twice, and the hashes of all events must be equal (`tests/seeds.rs`).
//!
//! # The artefacts of a failure
//! `target/sim/<seed>/` contains `plan.json`, `min.json` (the shrunk plan), `trace.jsonl` and `report.html` (of
//! the shrunk plan, if there is one; then `original.html` shows the original). The console shows the oracle, the
//! last events, and the command that reproduces the failure. A plan that found a bug moves to `sim/plans/` and
//! remains a regression test.
//!
//! # Left out
//! Peers do not use gRPC here. Their frames travel over [`net`], with the same admission as streams. The
//! streams that carry them in production are tested on real sockets.
//!
//! No fault forces a snapshot or a compaction, because production has no command for it, and a path for the
//! simulation alone would test nothing else. Tiny limits cause them instead: a follower that misses a few
//! entries needs a snapshot, and a few writes fill a memtable. The limits also change during a run
//! (`reconfigure`), and faults that wait for an event strike at every stage of both.
//!
//! Coverage does not guide the search, and the search does not branch at rare events. Neither found planted bugs
//! sooner than random seeds.

#[cfg(madsim)]
pub mod campaign;
#[cfg(madsim)]
pub mod cli;
#[cfg(madsim)]
pub mod commit;
#[cfg(madsim)]
pub mod engine;
#[cfg(madsim)]
mod files;
#[cfg(madsim)]
pub mod findings;
#[cfg(madsim)]
pub mod mutants;
pub mod oracle;
#[cfg(madsim)]
mod output;
#[cfg(madsim)]
pub mod report;
#[cfg(madsim)]
pub mod run;
#[cfg(madsim)]
pub mod seed;
#[cfg(madsim)]
mod server_log;
#[cfg(madsim)]
pub mod shrink;
#[cfg(madsim)]
pub mod side_run;
#[cfg(madsim)]
pub mod uncalled;

#[cfg(madsim)]
pub use sisyphus_sim_core::world;
pub use sisyphus_sim_core::{coverage, disk, draw, net, plan, trace};
