//! The server as the simulation uses it: its crates, and the folders that are compiled again, against madsim's tonic and without object
//! stores.

#[path = "../../src/api/mod.rs"]
pub mod api;
#[path = "../../src/backup/mod.rs"]
pub mod backup;
#[path = "../../client/src/client/mod.rs"]
pub mod client;
#[path = "../../src/lifecycle/mod.rs"]
pub mod lifecycle;
#[path = "../../proto/generated.rs"]
pub mod proto;

/// The messages between processes.
pub mod rpc {
    pub use sisyphus_wire::*;

    pub use crate::{api::etcd, proto, proto::sisyphuspb};
}

pub use sisyphus_base::{codec, rng, types};
pub use sisyphus_cluster as cluster;
pub use sisyphus_config as config;
pub use sisyphus_env as env;
pub use sisyphus_gateway as gateway;
pub use sisyphus_lsm as lsm;
pub use sisyphus_machine as machine;
pub use sisyphus_migration as migration;
pub use sisyphus_node as node;
pub use sisyphus_raft as raft;
pub use sisyphus_resp as resp;
pub use sisyphus_store as store;
use sisyphus_tls as tls;
pub use sisyphus_wal as wal;
