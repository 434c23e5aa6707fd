//! The simulated cluster of SisyphusDB: the real server on simulated disks, clocks and a simulated network.
//!
//! This package runs a plan. It judges nothing: [`oracle::Oracles`] is an interface whose implementation
//! belongs to the package `sisyphus-sim`, so changing an oracle does not recompile the cluster.
//!
//! * [`plan`]: a run as plain data; how a seed becomes a plan.
//! * [`draw`]: random numbers that depend on a name, not on the order of draws.
//! * [`runtime`], [`rare`]: madsim and the hooks for rare paths, as the server's crates see them.
//! * [`disk`], [`net`]: a disk and a network that fail in every way their interfaces allow.
//! * `stored_state`: the data of a stopped node, read and falsified.
//! * `workbench`: a machine for one program, which crashes at an event of its disk; `server`: the start of a server.
//! * `retry`: the retry loop of all actors and checks.
//! * [`trace`]: the hash of all events, and the events as JSON lines.
//! * [`coverage`]: the rare events that a run reached.
//! * [`oracle`]: the interface to the oracles, and the values that pass through it.
//! * [`world`]: servers, the nemesis and operators.
//! * `client`: the workload. It depends on `world`, never the other way round.
//! * [`api`]: the clients that call every method of the API.
//! * [`scenario`]: the phases of a run: safety under faults, healing, liveness, audits.
//! * [`migration`]: a side run that converts directories of other releases and of etcd.
//! * [`mirror`]: a side run in which a cluster follows another, and takes its place.

pub mod api;
#[cfg(madsim)]
mod client;
pub mod coverage;
pub mod disk;
pub mod draw;
#[cfg(madsim)]
pub mod migration;
#[cfg(madsim)]
pub mod mirror;
pub mod net;
pub mod oracle;
pub mod plan;
pub mod rare;
#[cfg(madsim)]
mod retry;
#[cfg(madsim)]
pub mod runtime;
#[cfg(madsim)]
pub mod scaling;
#[cfg(madsim)]
pub mod scenario;
#[cfg(madsim)]
mod server;
#[cfg(madsim)]
mod stored_state;
pub mod trace;
#[cfg(madsim)]
mod workbench;
#[cfg(madsim)]
pub mod world;
