//! The consensus protocol. [`sisyphus_raft`] documents its design.

pub use sisyphus_raft::{
    Aim, Base, Body, Capacity, Entry, HardState, LogConflict, MEMBERS_MAX, Membership,
    MembershipChange, MembershipError, Message, NewMembership, NotLeader, PRIORITY_MAX, Payload,
    PeerState, PeerStatus, Persist, ProposeError, Raft, RaftConfig, Ready, ReplicaStatus, Restored,
    RoleName, TransferError,
};

// The names of release 0.1.
pub use sisyphus_raft::{
    Capacity as Room, MembershipChange as Change, RaftConfig as Config, ReplicaStatus as Status,
};
