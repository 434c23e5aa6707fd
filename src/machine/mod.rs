//! The replicated state machine: applies committed log entries to the data of one shard.
//!
//! [`Machine::apply`] is a pure function of the state and the entry. It uses no clock (time is the leader's
//! stamp in the entry), no random numbers, no hash-map order and no setting that may differ between nodes.
//! So all replicas that applied the same entries have the same state and returned the same outcomes,
//! refusals included.
//!
//! # Parts
//!
//! | folder | subject |
//! |---|---|
//! | `command` | requests, outcomes and their formats |
//! | `apply` | the application of entries |
//! | `state` | the replicated state that is not in keys, with the sessions |
//! | `storage` | flushes, compaction of the history, memory |
//! | `kv` | versions of keys, and transactions |
//! | `read` | queries and their caches |
//! | `watch` | events and watches |
//! | `lease` | leases and deadlines |
//! | `auth` | users and roles |
//! | `snapshot` | snapshots, restores and imports |
//! | `sharding` | several machines with one order of revisions |
//! | `mirror` | the revisions of another cluster, and fences |
//!
//! `state` and `storage` are folders of their own because all other parts use them. `bounds`, `version` and `error` belong to no
//! single part.
//!
//! # Users
//!
//! The state has the users with their roles (`auth`), and other settings of the cluster (`settings`). Each entry names its
//! caller and is authorised when it is applied; each read with the users as of the state that it reads.
//!
//! # Shards
//!
//! A cluster may divide its keys among several machines, each with a log of its own. `sharding` describes how they keep one
//! order of revisions. Readers of shard 0 then read all of them as one (`keyspace`).
//!
//! # Invariants
//!
//! * Outcomes depend on the cluster version and on the constants in `bounds`, never on `Limits`, which may
//!   differ per node.
//! * Invalid bytes from the log, the disk or a peer are an error, never a panic, and change nothing.

mod apply;
mod auth;
mod bounds;
mod command;
mod error;
mod kv;
mod lease;
mod mirror;
mod read;
mod sharding;
mod snapshot;
mod state;
mod storage;
#[cfg(test)]
mod tests;
mod version;
mod watch;

// The names by which the files of this crate import other layers.
use crate as machine;
use sisyphus_base::{codec, types};
use sisyphus_cluster as cluster;
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_lsm as lsm;
use sisyphus_raft as raft;

#[doc(hidden)]
pub use apply::carried_over::{CarriedSession, CarriedState};
pub use apply::machine::Machine;
pub use auth::{
    Access, AuthChange, AuthError, AuthStore, AuthenticatedUser, Caller, ImportedUsers, Permission,
    ROOT, User,
};
#[doc(hidden)]
pub use bounds::{
    COMMAND_BYTES_MAX, REPLY_BYTES_MAX, SEPARATE_VALUE_BYTES, copied_bytes_max, decision_bytes_max,
    kept_bytes_max,
};
pub use command::{
    Command, Compare, KeyRange, KeyValue, Op, OpResult, Outcome, Page, Query, RangeEnd, Refusal,
    Relation, Reply, Request, TXN_DEPTH_MAX, Target, Txn, decode_outcome, encode_outcome,
    members_of_command, stores_values, version_of_command,
};
#[doc(hidden)]
pub use command::{
    CommandTag, carry_over, is_carried_over, is_corruption_alarm, revisions_of_command,
    tag_of_command,
};
pub use error::{MachineError, QueryError};
pub use kv::change_counts::ChangeCounts;
pub use kv::scan_turns::ScanTurn;
pub use kv::selection::{Selection, Selector, SortBy};
#[doc(hidden)]
pub use kv::sequence::{SEQUENCE_WRITES_MAX, sequence_writes_max};
#[doc(hidden)]
pub use lease::deadlines::{Expiry, ExportedLeases, expiry_of, exported_lease_id};
pub use lease::leases::{GrantedLease, LeaseChange};
#[doc(hidden)]
pub use mirror::{
    FenceId, FollowedRevisions, MirrorCommand, MirrorPhase, MirrorPromotion, MirrorSource,
    MirrorState, PromotionBasis, RevisionChanges, RevisionEncoder, SourceKind,
};
#[doc(hidden)]
pub use read::key_reads::KeysAtRevision;
pub use read::reader::Reader;
#[doc(hidden)]
pub use sharding::{
    CallBody, ClientTxn, Decision, DirectiveBody, EntryOutcome, Footprint, MemberHealth,
    MoveObstacle, NodeRoom, OrderedBody, PlacedShard, PlacementChange, QueryResources,
    REPLICA_COUNTS, RemoteReplicas, ReplicaState, ReservedBatch, RevisionRequest, SHARDS_MAX,
    SYSTEM_VOTER_COUNTS, SentQuery, ShardAnswer, ShardCall, ShardCommand, ShardLeader, ShardOrder,
    ShardPhase, ShardPlace, ShardPlacement, ShardQuery, ShardReport, ShardSeeds, ShardSet, SlotMap,
    ZONE_BYTES_MAX, owner_of, session_index, single_slot, slot_of, slots_of,
};
pub use snapshot::audit::{SnapshotAudit, SnapshotSummary};
pub use snapshot::chunk::ChunkReader;
#[doc(hidden)]
pub use snapshot::digest::DigestScan;
#[doc(hidden)]
pub use snapshot::history::{HistoryItem, PutDetails, StoredHistory};
pub use snapshot::import::StateImport;
pub use snapshot::install::Install;
#[doc(hidden)]
pub use snapshot::restore::FoundedLogs;
pub use snapshot::restore::{RestoredState, StateRestore};
pub use snapshot::resume_point::ResumePoint;
pub use snapshot::send::{SNAPSHOT_CHUNK_BYTES_MIN, Snapshot};
#[doc(hidden)]
pub use state::origin::first_revision;
pub use state::session_limit::SESSIONS_MAX;
pub use state::settings::ClusterSettings;
#[doc(hidden)]
pub use storage::resources::MachineResources;
pub use version::{CALLERS_VERSION, TEST_VERSION, VERSION, permitted_version, since};
pub use watch::events::{ChangeEvent, EventPage};
pub use watch::page::{ChangePlace, WatchPage};
pub use watch::watch_set::{PageRead, WatchSet};

use crate::cluster::Members;
use bounds::Bounds;
