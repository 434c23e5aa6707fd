//! The protocol front ends: the interfaces of a node for clients and operators.
//!
//! A front end only translates. It parses a request into a query or a transaction, passes it to the
//! [`Gateway`](crate::gateway::Gateway) with a deadline, and encodes the reply. It does not deal with
//! shards, leaders or retries, stores no client state, and calls no other front end. So all protocols
//! give the same guarantees, and the simulation of one of them tests the code behind all.
//!
//! | module | purpose | compiled in the simulation |
//! |---|---|---|
//! | [`grpc`] | etcd's protocol, for etcd's clients, `sicli` and the simulation's workload | yes |
//! | `http` | HTTP API, probes | no |
//! | `json` | etcd's protocol as JSON over HTTP | no |
//! | `resp` | the Redis protocol, which is a crate of its own and keeps the state of its connections | yes |
//! | `metrics` | Prometheus metrics | no |
//! | `console` | a page for operators | no |
//! | `dispatch`, `unary`, `health` | dispatch of gRPC calls to their service; gRPC health service | no |
//! | `messages` | the checks of a message before it is decoded: size, caller, fields, memory | no |
//! | `list_message`, `pieces` | large responses, encoded as fast as their client reads | no |
//! | `offload` | long work of a request that cannot yield, on another thread | `offload` |
//! | `assembly` | the order in which the parts of a node start and stop | yes |
//! | `server`, `listen` | a node with its peers and front ends; its sockets | no |
//! | `options` | all settings of a node, and the table of their fields | no |
//! | `etcd_directory` | the start from a directory that etcd's restore has written | yes |
//! | `stateful_set` | scaling and rollouts in Kubernetes | yes |
//! | `scheduled_backups`, `log_archiver` | regular backups, and the archive of the changes between them | yes |
//! | `auth` | identification of callers by tokens, passwords and certificates | yes |
//! | `access` | the permission that each method and route needs | yes |
//! | `connections` | limits, timeouts and encryption of connections | no |
//! | `entry`, `bootstrap`, `join`, `membership_sync` | determines which member a node is; keeps members up to date | yes |
//! | `corruption_alarms` | raises the alarm `CORRUPT` | yes |
//!
//! Common to all protocols:
//! * Every request has a *deadline*: the client's or the configured one, whichever is earlier.
//! * A write can have an *identity* ([`write_identity`]), under which it is applied exactly once.
//! * An error states whether the request had no effect or an *unknown* outcome. An unknown outcome is never
//!   reported as a failure.

mod access;
mod assembly;
pub mod auth;
mod backup_observer;
mod bootstrap;
#[cfg(not(feature = "simulated"))]
mod certificates;
#[cfg(not(feature = "simulated"))]
mod client_services;
#[cfg(not(feature = "simulated"))]
mod connections;
#[cfg(not(feature = "simulated"))]
mod console;
mod corruption_alarms;
#[cfg(not(feature = "simulated"))]
mod dispatch;
mod entry;
#[cfg(all(test, not(feature = "simulated")))]
mod error_table;
mod etcd_directory;
pub mod grpc;
#[cfg(not(feature = "simulated"))]
mod health;
#[cfg(not(feature = "simulated"))]
pub mod http;
mod join;
#[cfg(not(feature = "simulated"))]
mod json;
#[cfg(not(feature = "simulated"))]
mod list_message;
#[cfg(not(feature = "simulated"))]
mod listen;
mod log_archiver;
mod membership_sync;
#[cfg(not(feature = "simulated"))]
mod messages;
#[cfg(not(feature = "simulated"))]
pub mod metrics;
mod offload;
#[cfg(not(feature = "simulated"))]
pub(crate) mod options;
#[cfg(not(feature = "simulated"))]
mod pieces;
#[cfg(not(feature = "simulated"))]
mod ports;
mod request;
#[cfg(not(feature = "simulated"))]
mod resp;
#[cfg(feature = "simulated")]
pub mod resp;
mod scheduled_backups;
#[cfg(not(feature = "simulated"))]
mod server;
#[cfg(not(feature = "simulated"))]
mod shards;
mod start_error;
pub(crate) mod stateful_set;
#[cfg(not(feature = "simulated"))]
mod unary;

#[cfg(feature = "simulated")]
pub use assembly::{AssembledNode, BackupTarget, NodeAssembly, remove_other_members};
#[cfg(feature = "simulated")]
pub use backup_observer::BackupObserver;
pub use bootstrap::{Dialer, LocalMember, bootstrap, founding_member};
#[cfg(not(feature = "simulated"))]
pub use connections::RESERVED_FILES;
#[cfg(not(feature = "simulated"))]
pub(crate) use connections::divide_files_among;
#[cfg(feature = "simulated")]
pub use entry::{InitialCluster, enter};
#[cfg(feature = "simulated")]
pub use etcd_directory::{DirectoryAccess, DirectoryOpening};
#[cfg(not(feature = "simulated"))]
pub use listen::{Addresses, Listeners};
#[cfg(feature = "simulated")]
pub use membership_sync::is_stranded;
pub use membership_sync::{MembershipSync, cluster_view, load_members, node_config};
pub use request::{request_id, write_identity};
#[cfg(not(feature = "simulated"))]
pub use server::{Server, has_started};
pub use start_error::StartError;
#[cfg(feature = "simulated")]
pub use stateful_set::{
    KubernetesServer, PeerPorts, PeerSecrets, PlannedRollout, PrepareError, StatefulSet,
};

// The names of release 0.1.
pub use self::{
    LocalMember as Entry, MembershipSync as Presence, cluster_view as me,
    load_members as recall_members, node_config as settings,
};
