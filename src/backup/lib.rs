//! The root of the crate for `mod.rs`, which has the design. The simulation gives that module another root (`sim/product/lib.rs`).

#[path = "mod.rs"]
mod backup;

// The names by which the files of this crate import other layers.
use sisyphus_base::{codec, rng, types};
use sisyphus_cluster as cluster;
use sisyphus_env as env;
use sisyphus_machine as machine;
use sisyphus_node as node;
use sisyphus_raft as raft;
use sisyphus_tls as tls;
use sisyphus_wire as rpc;

pub use self::backup::*;
