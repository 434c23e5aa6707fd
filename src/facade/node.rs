//! The replica loop, the log store and snapshots. [`sisyphus_node`] documents its design.

pub use sisyphus_cluster::Roster;
pub use sisyphus_node::{
    AdminResult, AppliedEntries, Behind, DataDirImport, DataDirRestore, Environment, Event,
    Failure, FollowerStatus, Identity, IdentityError, LOG_DIR, LeaseResult, LogStore,
    LogStoreError, Node, NodeConfig, Observer, RaftStatus, Recovery, RequestError, RestoredDataDir,
    RoundTrips, ShardStatus, SpaceStatus, StartError, Status, WriteResult, discard,
    force_new_cluster, look, must_return,
};

// The names of release 0.1.
pub use sisyphus_cluster::{AdminCommand as Order, AdminError as Refused, AdminErrorKind as Why};
pub use sisyphus_node::{
    Environment as World, Node as Host, NodeConfig as Settings, force_new_cluster as recover,
};

#[doc(hidden)]
pub use sisyphus_node::{
    Contender, FailureCause, FailureReason, SCRATCH_FILE, SurvivorsError, is_force_unfinished,
    is_own_name, read_survivor, read_survivors, write_identity,
};
