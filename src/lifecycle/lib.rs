//! The root of the crate for `mod.rs`, which has the design. The simulation gives that module another root (`sim/product/lib.rs`).

#[path = "mod.rs"]
mod lifecycle;

// The names by which the files of this crate import other layers.
use sisyphus_backup as backup;
use sisyphus_base::{rng, types};
use sisyphus_client as client;
use sisyphus_cluster as cluster;
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_gateway as gateway;
use sisyphus_machine as machine;
use sisyphus_migration as migration;
use sisyphus_node as node;
use sisyphus_proto::generated as proto;
use sisyphus_raft as raft;
use sisyphus_tls as tls;

mod rpc {
    pub use sisyphus_wire::*;

    pub mod etcd {
        pub use sisyphus_proto::{fields::*, metadata::*};
    }
}

pub use self::lifecycle::*;
