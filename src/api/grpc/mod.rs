//! The gRPC front end: the part of etcd's v3 protocol in `proto/etcd/rpc.proto`, so that `etcdctl` and
//! etcd's client libraries work unchanged.
//!
//! There is one struct per service. All of them share a [`Frontend`], which parses request metadata and
//! creates response headers. Messages are converted in [`etcd`](crate::api::etcd), errors in
//! `errors`. The same code runs in the simulation, where clients call it through madsim's gRPC.
//!
//! There are two extensions to etcd's protocol:
//! * a write with the metadata [`CLIENT_ID`](crate::api::etcd::CLIENT_ID) and
//!   [`SEQUENCE`](crate::api::etcd::SEQUENCE) is applied exactly once; after the first eviction of a session, a new
//!   client also needs [`SESSION_START`](crate::api::etcd::SESSION_START);
//! * an error is marked if the request certainly had no effect
//!   ([`is_not_done`](crate::api::etcd::is_not_done)).

mod auth;
mod backup;
mod call_admission;
mod cluster;
mod concurrency;
mod discovery;
pub mod errors;
mod frontend;
mod interruption;
mod kv;
mod lease;
mod maintenance;
mod response_memory;
mod status;
mod watch;
mod watch_events;
mod watch_session;

pub use auth::AuthService;
pub use call_admission::{admit_lasting_call, refusal_of_call};
pub use cluster::ClusterService;
pub use concurrency::ConcurrencyService;
pub use discovery::DiscoveryService;
pub use frontend::{Frontend, credentials_in, requires_leader_in, timeout_in};
pub use kv::KvService;
pub use lease::LeaseService;
pub use maintenance::MaintenanceService;
pub use response_memory::ResponseMemory;
pub use status::quota_bytes;
pub use watch::WatchService;
pub use watch_session::{WatchSession, WatchStreams};
