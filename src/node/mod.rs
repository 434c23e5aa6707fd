//! A node: the connection between Raft and the disk.
//!
//! Every shard on a node is a pipeline of stages. Each stage is a task, and takes as its next batch everything that was
//! queued while it was busy:
//!
//! ```text
//!            requests      messages of peers
//!                 \            |
//!                  v           v
//!   clock tick -> [ replica loop: owns Raft ] --- messages ---> transport
//!                  |        ^         |   ^
//!          batches |        | durable |   | applied, installed
//!          of log  v        |         v   |
//!               [ log writer ]     [ applier: owns the state machine ] ---> results
//!                one for all          |                 ^
//!                shards, one          v                 |
//!                sync a batch     snapshots to       snapshots from
//!                                 peers              peers, in chunks
//! ```
//!
//! The replica loop never waits for a disk or a peer. It asks Raft for as much output as the next stages can accept: each
//! has at most one batch in progress. So batches grow while a stage is busy, and no timer determines their size.
//!
//! A part imports only those of the rows below it, which `tests/tidy/layers.rs` checks.
//!
//! | part | content |
//! |---|---|
//! | `host` | the handle of a node; its start and stop; the frames of its peers |
//! | `expiry` | the deletion of keys whose deadlines have passed |
//! | `sharding` | the replicas of data shards, and the ways to those on other nodes |
//! | `replica` | the replica loop and the applier; snapshots; the comparison of replicas, and their repair |
//! | `data_dir` | the owner of the data directory, its marks, and forcing a new cluster |
//! | `log_store`, `status` | the Raft logs of all shards, and the log writer; the status for monitoring |
//! | `disk_space`, `findings`, `forwarder`, `settings` | the state that the parts above share |
//! | `loads` | the room, the replicas and the delay of each member of a cluster with shards |
//! | `observe` | the events for an observer |
//! | `failure` | the end of the service |
//! | `error`, `files`, `membership`, `pace`, `result`, `shard`, `waiter` | basic types and functions |
//!
//! # The node and its groups
//!
//! Every node has a replica of shard 0, the *system group*. After a split it also has replicas of some or all *data shards*
//! (`machine/sharding`).
//!
//! | owner | duties |
//! |---|---|
//! | the node | the log on disk, the free space, its failure, one budget of memory and background work |
//! | each replica | Raft, forwarding, reads, snapshots, log truncation, its comparison and its repair |
//! | the system group | members, leases, the cluster version, compactions, transactions over several slots, the placement (`replica/system`), and the reports of free space |
//! | a data shard | revisions for its requests, its directives, its members and its preferred leader (`replica/data_shard`) |
//!
//! The memory of Raft's logs, of memtables and of watches is divided into equal parts, because a hash spreads the keys evenly
//! (`replica/budget`). Only a removal from the system group ends the node's service.
//!
//! # Invariants
//!
//! * The waiter of a request is registered by index *and* term before its entry can be applied.
//! * Only the applier reports "done", after the entry was applied. "Not done" is reported only if it is certain. Every other
//!   outcome is "unknown".
//! * A forwarded request is proposed at most once, and only in the term that the sender named, although messages are
//!   duplicated and leaders restart (`replica/forwards`). If that leader is deposed, the sender's own log tells the outcome.
//! * A snapshot replaces the state machine in one atomic step, and the log is truncated after that. In the opposite order a
//!   crash could leave a log that begins after the state.
//! * Replicas that have applied the same entries have the same state. One that differs stops, and is rebuilt from the
//!   others (`replica/repair`).
//! * After a failed write to the log nothing is acknowledged any more: the node fails permanently. If the disk was only
//!   full, the log is opened again when there is space (`log_store/reopen`).
//!
//! # Followers that lag
//!
//! The log is truncated up to the durable state, except for some entries and bytes (`replica/log_truncation`). Followers that
//! lag by no more than that are served from the log, and others by a snapshot (`replica/snapshot`). During the transfer, and until the
//! follower has caught up, the log after the snapshot is kept within a limit. Otherwise every snapshot would require another.
//!
//! # Administrative commands
//!
//! Changes of members and leadership are forwarded like writes, at most once. The rules are a pure function in
//! [`cluster`]. The leader plans a change only while its applied membership is the last one in the log, because
//! a plan contains the whole list of members (`replica/system/admin`). The result is applied like any other entry, and published as a
//! [`Roster`](crate::cluster::Roster). A node that has applied its own removal stops serving. One that missed it is rejected by the
//! other members when it connects ([`Node::dismiss`]). Either can return as a new member (`data_dir/removal`).
//!
//! # Left out
//!
//! * Resuming a snapshot after a restart of the *receiver*. Its partial tables are in no manifest, so the transfer begins
//!   again.

mod data_dir;
mod disk_space;
mod error;
mod expiry;
mod failure;
mod files;
mod findings;
mod forwarder;
mod host;
mod loads;
mod log_store;
mod membership;
mod observe;
mod pace;
mod replica;
mod result;
mod settings;
mod shard;
mod sharding;
mod status;
mod waiter;

// The names by which the files of this crate import other layers.
use crate as node;
use sisyphus_base::{codec, rng, types};
use sisyphus_cluster as cluster;
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_lsm as lsm;
use sisyphus_machine as machine;
use sisyphus_raft as raft;
use sisyphus_wal as wal;
use sisyphus_wire as rpc;

#[doc(hidden)]
pub use data_dir::force_new_cluster::former_data_dirs;
#[doc(hidden)]
pub use data_dir::{
    ADOPTION_MARK, CERTIFICATES_DIR, COMPLETE_RESET_DIR, EVENTS_FILES, RESET_DIR_PREFIX,
    SCRATCH_FILE,
    force_new_cluster::{ForceOptions, ForcedCluster, force_with, is_force_unfinished},
    identity::{is_confirmed, write_identity},
    is_own_name,
    marker::{MARKER_RECORD, MEMBER_DIR, MemberContents, has_lost_marker},
    own_files,
    salvage::salvage,
    survivor::{SurvivingState, SurvivorsError, read_survivor, read_survivors},
};
pub use data_dir::{
    error::StartError,
    force_new_cluster::{Recovery, force_new_cluster},
    identity::{Identity, IdentityError},
    import::DataDirImport,
    look,
    removal::{discard, must_return},
    restore::{DataDirRestore, RestoredDataDir},
};
pub use disk_space::SpaceStatus;
pub use error::RequestError;
pub use failure::{Failure, FailureCause, FailureReason};
pub use files::LOG_DIR;
#[doc(hidden)]
pub use findings::describe_dispute;
#[doc(hidden)]
pub use host::Contender;
pub use host::Node;
pub use log_store::{LogStore, LogStoreError};
pub use observe::{Event, Observer};
pub use replica::applied_log::AppliedEntries;
#[doc(hidden)]
pub use replica::open::ROLL_CALL_MS;
pub use result::{AdminResult, LeaseResult, WriteResult};
#[doc(hidden)]
pub use settings::NodeOptions;
pub use settings::{Environment, NodeConfig};
#[doc(hidden)]
pub use sharding::Sharding;
pub use status::{Behind, FollowerStatus, RaftStatus, RoundTrips, ShardStatus, Status};
