//! The replicated state machine: applies committed log entries to the data of one shard.
//!
//! [`Machine::apply`] is a pure function of the state and the entry. It uses no clock (time is the leader's
//! stamp in the entry), no random numbers, no hash-map order and no setting that may differ between nodes.
//! So all replicas that applied the same entries have the same state and returned the same outcomes,
//! refusals included.
//!
//! # Requests
//!
//! An entry holds a [`Command`]: a [`Request`] with a header for exactly-once semantics. A new kind of
//! request costs a variant of [`Request`], its encoding (`command`) and one function in `apply`. The
//! *cluster version* (`version`) decides which kinds may be proposed and which rules hold, so that nodes
//! of two releases work side by side.
//!
//! # Data model
//!
//! The data model is that of etcd v3. An empty store is at revision 1. Every transaction that changes
//! something takes the next revision, however many keys it changes. A key records the revision that created
//! it, the one that changed it last, and the number of changes since its creation. A deletion ends that
//! life; the next put begins another. Nothing is overwritten: the storage engine keeps every version under
//! (key, revision), so a read at a past revision is an ordinary read (`mvcc`).
//!
//! A transaction evaluates its comparisons, then executes one of two lists of operations in order. Later
//! operations see the writes of earlier ones, which are collected in an overlay (`txn`, `cursor`). The
//! changes are written at one revision, once the whole reply is known, and become visible to
//! readers when all are in the memtable (`apply`). A refused transaction leaves no trace. A key has one
//! version per revision, so two writes of a key in one transaction are refused. Deleting a range twice is
//! allowed. A range in a transaction is complete, or the transaction is refused; so it is also sorted and filtered
//! here (`selection`). A `sequence` has many writes with a revision each.
//!
//! # Watches
//!
//! Each revision is matched once against the watched ranges (`dispatcher`). The watches that it concerns then read their
//! events (`watch_set`): recent ones from memory (`events`), older ones from the store, as a group (`catch_up`).
//!
//! An event is stored once, but not in its encoded form. Encoding is a few numbers and one copy into the stream's buffer,
//! which an encoded event needs too. It takes about 5 % of the CPU time with 1,000 watches of one key, headers included;
//! a cache of encodings would add a copy for the usual event, which has one watch on a node.
//!
//! # Long work
//!
//! Scans, large deletions and catch-ups work in slices of a fraction of a millisecond (`scan_turns`, `write_batch`), so
//! that they delay neither Raft nor short requests on the same thread.
//!
//! # Log time and compaction
//!
//! Leaders stamp commands with the *log time*: milliseconds since the cluster was founded, by their monotonic
//! clocks. The state keeps the highest one, and a table of the revisions at past times (`revision_times`).
//! Compaction discards the history before a revision. Reads below it are refused from the entry on; the
//! engine removes the versions once the compaction is on disk, since a crash takes the state back to the
//! last flush and the log is applied again from there.
//!
//! # Leases
//!
//! The state has the leases that exist, and a keyspace with the keys of each (`leases`). The leader measures when they
//! expire, and ends them by entries. A single key can have a deadline instead (`deadlines`).
//!
//! # Users
//!
//! The state has the users with their roles (`auth`), and other settings of the cluster (`settings`). Each entry names its
//! caller and is authorised when it is applied; each read with the users as of the state that it reads.
//!
//! # Membership
//!
//! Raft decides who votes, in entries of their own kind. The machine keeps the last membership that it
//! applied, because a snapshot has to carry it (dissertation §4.1, §5), and the list of names and addresses
//! that came with it. A machine that never applied such an entry knows the founders, from its node.
//!
//! # Shards
//!
//! A cluster may divide its keys among several machines, each with a log of its own. `sharding` describes how they keep one
//! order of revisions. Readers of shard 0 then read all of them as one (`keyspace`).
//!
//! # Exactly once
//!
//! A client that receives no response retries, and the log may hold its request twice. So a request carries a
//! client id and a sequence number, and the machine keeps the last number and outcome of every client
//! (`session`). The same number is answered with the first outcome; a smaller one is refused. Refusals are kept
//! like replies, because a request that was refused must not succeed later.
//!
//! The memory for this is bounded in number and in size, and all replicas hit both bounds alike. Beyond the
//! first, the session that was used longest ago, by log position, is evicted, and its later requests are
//! refused, since they may be retries. A request tells where in the log its session began, which distinguishes
//! the first request of a new client from such a retry. An outcome beyond the second is not kept: its retry learns that the
//! request was applied, at which revision, and that the reply is gone. Evicting sessions by the size of their
//! outcomes instead would let one client with large replies take exactly-once from all others.
//!
//! # State on disk
//!
//! Beside the data there is the *metadata*: position, revisions, hash, version, log time, membership and
//! sessions (`state`). The storage engine stores it in the same atomic step as the memtable that was frozen
//! with it. The Raft log is the write-ahead log: after a crash the machine is where its last flush left it,
//! and applies the log from there. An entry never meets data that has its effect already.
//!
//! A [`Snapshot`] is this state in chunks (`chunk`, `stream`): the metadata and every version. Nothing is copied
//! or frozen for it. Versions are never overwritten, so the state at an entry is the metadata of that entry
//! and all versions up to its revision, and stays readable while later entries are applied. An [`Install`]
//! verifies everything on arrival, builds tables beside the machine's own, and replaces them in one atomic
//! step. If the transfer breaks off, any replica that applied the snapshot's entry can send the rest.
//!
//! # Invariants
//!
//! * Entries are applied in the order of their index, each once, without gaps.
//! * Position, revision, sessions and hash in the metadata belong to the data that they are stored with.
//! * A resumed snapshot misses no version and has none twice.
//! * Between entries, all versions in the engine are at most at the machine's revision. A reader's revision is at
//!   most the machine's, and all versions up to it are there.
//! * A key's versions count 1, 2, 3, … from its creation, and its create revision is that of the first.
//! * Outcomes depend on the cluster version and on the constants in `bounds`, never on `Limits`, which may
//!   differ per node.
//! * The engine's GC watermark is never above the compacted revision of the last durable flush.
//! * Invalid bytes from the log, the disk or a peer are an error, never a panic, and change nothing.
//!
//! # Left out
//!
//! * An index with counts. A response contains the number of keys in the range, as in etcd, so the first page
//!   of a listing reads all keys of the range. The next ones do not (`count_cache`), nor do listings that follow
//!   soon (`range_summaries`).
//! * An index of all keys in memory, as etcd has. A put reads its key first, for version and creation. That
//!   costs a Bloom filter for a new key, a block for an old one, and nothing for one that was written recently
//!   (`latest_keys`). A list seeks past the old versions of its keys, unless they were listed recently (`hot_ranges`).

mod apply;
mod audit;
mod auth;
mod bounds;
mod carried_over;
mod catch_up;
mod chunk;
mod command;
mod compact;
mod compare;
mod count_cache;
mod cursor;
mod deadlines;
mod dispatcher;
mod engine_options;
mod error;
mod events;
mod history;
mod hot_ranges;
mod import;
mod install;
mod key_hash;
mod key_reads;
mod keyspace;
mod latest_keys;
mod leases;
mod listing;
mod metadata;
mod mvcc;
mod open;
mod origin;
mod page;
mod prefetch;
mod range_summaries;
mod reader;
mod reclaim;
mod resources;
mod restore;
mod resume_point;
mod revision_times;
mod scan_turns;
mod selection;
mod sequence;
mod session;
mod session_limit;
mod settings;
mod sharding;
mod snapshot;
mod state;
mod stream;
#[cfg(test)]
mod tests;
mod txn;
mod version;
mod watch_set;
mod write_batch;
mod written_once;

// The names by which the files of this crate import other layers.
use crate as machine;
use sisyphus_base::{codec, types};
use sisyphus_cluster as cluster;
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_lsm as lsm;
use sisyphus_raft as raft;

pub use apply::Machine;
pub use audit::{SnapshotAudit, SnapshotSummary};
pub use auth::{
    Access, AuthChange, AuthError, AuthStore, AuthenticatedUser, Caller, ImportedUsers, Permission,
    ROOT, User,
};
#[doc(hidden)]
#[doc(hidden)]
pub use bounds::{COMMAND_BYTES_MAX, decision_bytes_max};
pub use carried_over::{CarriedSession, CarriedState};
pub use chunk::ChunkReader;
pub use command::{
    Command, Compare, KeyRange, KeyValue, Op, OpResult, Outcome, Page, Query, RangeEnd, Refusal,
    Relation, Reply, Request, TXN_DEPTH_MAX, Target, Txn, decode_outcome, encode_outcome,
    members_of_command, stores_values, version_of_command,
};
#[doc(hidden)]
pub use command::{CommandTag, carry_over, is_carried_over, revisions_of_command, tag_of_command};
#[doc(hidden)]
pub use deadlines::{Expiry, ExportedLeases, expiry_of, exported_lease_id};
pub use error::{MachineError, QueryError};
pub use events::{ChangeEvent, EventPage};
#[doc(hidden)]
pub use history::{HistoryItem, PutDetails, StoredHistory};
pub use import::StateImport;
pub use install::Install;
#[doc(hidden)]
pub use key_reads::KeysAtRevision;
pub use leases::{GrantedLease, LeaseChange};
pub use reader::Reader;
#[doc(hidden)]
pub use resources::MachineResources;
#[doc(hidden)]
pub use restore::FoundedLogs;
pub use restore::{RestoredState, StateRestore};
pub use resume_point::ResumePoint;
pub use scan_turns::ScanTurn;
pub use selection::{Selection, Selector, SortBy};
#[doc(hidden)]
pub use sequence::SEQUENCE_WRITES_MAX;
pub use session_limit::SESSIONS_MAX;
pub use settings::ClusterSettings;
#[doc(hidden)]
pub use sharding::{
    CallBody, ClientTxn, Courier, DirectiveBody, EntryOutcome, Footprint, OrderedBody, PlacedShard,
    PlacementChange, QueryResources, REPLICA_COUNTS, ReservedBatch, SHARDS_MAX, ShardAnswer,
    ShardCall, ShardCommand, ShardLeader, ShardOrder, ShardPhase, ShardPlace, ShardPlacement,
    ShardQuery, ShardReport, ShardSeeds, ShardSet, TxnBatch, ZONE_BYTES_MAX, owner_of,
    session_index, single_slot, slot_of, slots_of,
};
pub use snapshot::{SNAPSHOT_CHUNK_BYTES_MIN, Snapshot};
pub use version::{CALLERS_VERSION, TEST_VERSION, VERSION, permitted_version, since};
pub use watch_set::WatchSet;

use crate::cluster::Members;
use bounds::Bounds;
