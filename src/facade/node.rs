//! The replica loop, the log store and snapshots. [`sisyphus_node`] documents its design.

pub use sisyphus_node::*;

// The names of release 0.1.
pub use sisyphus_cluster::{
    AdminCommand as Order, AdminError as Refused, AdminErrorKind as Why, Roster,
};
pub use sisyphus_node::{
    Environment as World, Node as Host, NodeConfig as Settings, force_new_cluster as recover,
};
