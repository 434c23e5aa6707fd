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
//! | module | content |
//! |---|---|
//! | `host`, `start`, `inbound` | the handle of a node; its start; the frames of its peers |
//! | `split`, `placed_replicas` | the copy of the keys into data shards; the replicas that the placement gives the node |
//! | `forwarder` | the requests that are sent to the leader of a shard |
//! | `remote` | writes to the shards that the node lacks, and the queries of other nodes |
//! | `shard`, `data_replicas`, `resources` | the handle of a replica; its start and removal; the resources of all replicas |
//! | `replica` | the replica loop, the applier, and the state of requests in progress |
//! | `log_store` | the Raft logs of all shards, and the log writer |
//! | `snapshot`, `pace` | sending and receiving snapshots; the pace of such work |
//! | `repair` | the comparison of replicas, and the repair of one that is damaged or wrong |
//! | `data_dir` | the owner of the data directory, and forcing a new cluster |
//! | `disk_space` | the free space on the disk, and its reserve |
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
//!   others (`repair`).
//! * After a failed write to the log nothing is acknowledged any more: the node fails permanently. If the disk was only
//!   full, the log is opened again when there is space (`log_store/reopen`).
//!
//! # Followers that lag
//!
//! The log is truncated up to the durable state, except for some entries and bytes (`replica/log_truncation`). Followers that
//! lag by no more than that are served from the log, and others by a snapshot (`snapshot`). During the transfer, and until the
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
//! * The repair of one replica while the others run. Its node starts again, because only a start reads the log.
//! * Resuming a snapshot after a restart of the *receiver*. Its partial tables are in no manifest, so the transfer begins
//!   again.

mod claims;
mod data_dir;
mod data_replicas;
mod disk_space;
mod error;
mod expiry;
mod failure;
mod former;
mod forwarder;
mod host;
mod inbound;
mod internals;
mod log_store;
mod observe;
mod pace;
mod placed_replicas;
mod readiness;
mod relay;
mod remote;
mod repair;
mod replica;
mod resources;
mod result;
mod shard;
mod snapshot;
mod split;
mod start;
mod status;
mod stop;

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
pub use claims::Contender;
#[doc(hidden)]
pub use data_dir::force_new_cluster::former_data_dirs;
#[doc(hidden)]
pub use data_dir::{
    ADOPTION_MARK, CERTIFICATES_DIR, COMPLETE_RESET_DIR, EVENTS_FILES, RESET_DIR_PREFIX,
    SCRATCH_FILE,
    force_new_cluster::{ForceOptions, ForcedCluster, force_with, is_force_unfinished},
    identity::write_identity,
    is_own_name,
    marker::{MARKER_RECORD, MEMBER_DIR, MemberContents, has_lost_marker},
    own_files,
    salvage::salvage,
    survivor::{SurvivingState, SurvivorsError, read_survivor, read_survivors},
};
pub use data_dir::{
    LOG_DIR,
    force_new_cluster::{Recovery, force_new_cluster},
    identity::{Identity, IdentityError},
    import::DataDirImport,
    look,
    removal::{discard, must_return},
    restore::{DataDirRestore, RestoredDataDir},
};
pub use disk_space::SpaceStatus;
pub use error::{RequestError, StartError};
pub use failure::Failure;
pub use host::{Environment, Node, NodeConfig};
pub use log_store::{LogStore, LogStoreError};
pub use observe::{Event, Observer};
#[doc(hidden)]
pub use repair::findings::describe_dispute;
pub use replica::applied_log::AppliedEntries;
#[doc(hidden)]
pub use replica::open::ROLL_CALL_MS;
pub use result::{AdminResult, LeaseResult, WriteResult};
#[doc(hidden)]
pub use start::NodeOptions;
pub use status::{Behind, FollowerStatus, RaftStatus, RoundTrips, ShardStatus, Status};
