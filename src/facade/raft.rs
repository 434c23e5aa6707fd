//! The consensus protocol. [`sisyphus_raft`] documents its design.

pub use sisyphus_raft::*;

// The names of release 0.1.
pub use sisyphus_raft::{
    Capacity as Room, MembershipChange as Change, RaftConfig as Config, ReplicaStatus as Status,
};
