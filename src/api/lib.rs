//! The root of the crate for `mod.rs`, which has the design. The simulation gives that module another root (`sim/product/lib.rs`).

#[path = "mod.rs"]
mod api;

// The names by which the files of this crate import other layers.
use sisyphus_backup as backup;
use sisyphus_base::types;
use sisyphus_cluster as cluster;
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_gateway as gateway;
use sisyphus_machine as machine;
use sisyphus_migration as migration;
use sisyphus_node as node;
use sisyphus_proto::generated as proto;

pub use self::api::*;
