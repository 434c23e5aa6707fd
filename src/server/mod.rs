//! The server in production: its listeners, and the protocols that only it speaks.
//!
//! It joins the handlers of [`sisyphus_api`] and the node of [`sisyphus_lifecycle`] to sockets, files and certificates. The simulation
//! has its own, and compiles nothing of this crate.
//!
//! | module | purpose |
//! |---|---|
//! | `server`, `os_platform` | the handle of a node; the machine as its platform |
//! | `listen`, `ports` | its sockets, and what each one serves |
//! | `certificates`, `pod_account` | the files of the machine that a node reads |
//! | `connections` | limits, timeouts and encryption of connections |
//! | `messages` | the checks of a message before it is decoded: size, caller, fields, memory |
//! | `dispatch`, `unary` | dispatch of gRPC calls to their service, here or in [`sisyphus_admin`] |
//! | `list_message`, `pieces` | large responses, encoded as fast as their client reads |
//! | [`http`] | HTTP API, probes |
//! | `json` | etcd's protocol as JSON over HTTP |
//! | [`metrics`] | Prometheus metrics |
//! | `process_health` | certificates, backups and resources, for the health report |
//! | [`timeline`] | the charts and events that a node remembers |
//! | `console` | a page for operators |

mod certificates;
mod client_services;
mod connections;
mod console;
mod dispatch;
#[cfg(test)]
mod error_table;
pub mod http;
mod json;
mod list_message;
mod listen;
mod messages;
pub mod metrics;
mod os_platform;
mod pieces;
mod pod_account;
mod ports;
mod process_health;
mod self_signed;
mod server;
pub mod timeline;
mod unary;

// The names by which the files of this crate import other layers.
use sisyphus_api as api;
use sisyphus_backup as backup;
use sisyphus_base::{codec, types};
use sisyphus_client as client;
use sisyphus_cluster as cluster;
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_gateway as gateway;
use sisyphus_lifecycle as lifecycle;
use sisyphus_machine as machine;
use sisyphus_migration as migration;
use sisyphus_node as node;
use sisyphus_peers as peers;
use sisyphus_proto::{framing, generated as proto};
use sisyphus_raft as raft;
use sisyphus_tls as tls;

pub use self::{
    connections::{RESERVED_FILES, divide_process_among},
    listen::{Addresses, BoundAddresses, Listeners},
    os_platform::process_budget,
    pod_account::prepare_rollout,
    server::{Server, has_started},
};
