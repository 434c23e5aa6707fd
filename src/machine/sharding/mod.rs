//! One keyspace over several Raft groups.
//!
//! The machine of shard 0, the *system group*, hands out revisions through its log. The *data shards* hold the keys, and apply
//! their revisions in increasing order. Each machine remains a function of its own log. Safety needs no clock, no lock on keys
//! and no memory of a leader.
//!
//! | request | path |
//! |---|---|
//! | write to one slot (`slots`) | The leader's node commits `Allocate` in the system group for the requests that have arrived at its shards. The leader proposes each as an `Ordered` entry. |
//! | lease, user, compaction, alarm | The system group applies it, and queues a *directive*: a command that every shard applies at that revision (`order`). |
//! | write to several slots | The system leader commits `Reserve`, an undecided directive at which the written shards wait. It evaluates the transaction just below it (`reservation`), and commits `Decide`. |
//! | read | The system state gives a revision and the last one assigned to each shard. The read waits until its shards are there (`gather`). |
//! | watch | A node merges the events of its shards up to the *resolved* revision, which no shard can change any more (`resolve`). |
//!
//! A revision is committed between a request and its response, so the order of revisions follows real time. A shard refuses an
//! entry that is not above its own revision, skips a directive, or has a foreign slot (`data`). So once a shard has reached the
//! last revision assigned to it, nothing at or below the revision of the system group can change there.
//!
//! Each shard has three or five replicas (`placement`). A node reads the other shards through any of theirs (`remote`).
//!
//! If a group loses committed entries, the shards may refuse all later ones, until an operator asks for a `reconciliation`. A shard
//! that has lost its majority continues from one replica in a new epoch (`raft/epoch`), which begins with a reconciliation too. So does
//! the backup of the `survivors` of a whole cluster.
//!
//! # The split
//!
//! Every cluster begins with one shard. `Split` makes each node copy its keys into the files of the future shards, and keep the
//! copies current, while it serves (`seeds`). When the voters have reported `Prepared`, the system group stops applying
//! transactions. Each node copies the last changes and starts its replicas. The system group keeps the old keys until every shard
//! has committed an entry, so that any node can begin its copy again after a crash. Every voter begins with all shards,
//! and then drops those that are placed elsewhere.
//!
//! A further split takes the same steps, with data shards as the sources of the copies (`order/split`). Each keeps a part of its
//! slots (`parent`), and its children begin on its nodes. A child has the whole history of its keys, so a read may use a later map
//! than that of its revision. A replica with a later map than the reader's makes the read invalid, like a compaction.
//!
//! # Choices
//!
//! * A split copies instead of linking files. With links, each new shard would have to hide foreign slots, and read all inherited
//!   files to drop them. The copy reads them once, and needs their size again on disk.
//! * The transactions of a batch are evaluated in order, on an overlay of their changes (`kv/batch_keys`). Each still has a decision
//!   of its own, which a repeated request can void. That aborts the later ones, because they may have read its changes.
//! * Watches see one merged stream per node, so that an event is still matched once. A shard that does not advance therefore
//!   delays all watches for an election timeout. Then those of single keys go on (`watch/ahead`).
//! * A backup is the state of the system group with the merged keys, and its log has the merged changes (`archive`). So it can be
//!   restored to any number of shards, or exported to etcd. A founder writes only the shards that are placed on it (`seeds`).
//!
//! # Invariants
//!
//! * A directive stays in the backlog of a shard until that has reported it as applied, or a later one has cancelled it (`order/queue`).
//! * At most one batch of reservations is undecided. The first decision is final, and the next `Reserve` aborts the rest.
//! * The path of a request depends on its slots, never on their shards, so that a retry meets the same session.
//! * The places of changes within a revision are unique across shards.
//!
//! # Left out
//!
//! * Balance by size or traffic: the hash gives all shards about the same.
//! * Merges of shards.

mod archive;
mod command;
mod data;
mod decision;
mod feed;
mod footprint;
mod gather;
mod local;
mod order;
mod parent;
mod placement;
mod previous;
mod reconciliation;
mod remote;
mod reservation;
mod resolve;
mod role;
mod seeds;
mod slots;
mod survivors;
mod system;
#[cfg(test)]
mod tests;

pub(super) use archive::unpack;
pub use command::{DirectiveBody, OrderedBody, RevisionRequest, ShardCommand, session_index};
pub(super) use command::{SHARD_COMMAND, inner_command};
pub use decision::Decision;
pub use footprint::{Footprint, single_slot};
pub(super) use gather::{GatheredShards, SomeShards};
pub(super) use local::LocalShards;
pub use order::ShardOrder;
pub use placement::{
    MemberHealth, MoveObstacle, NodeRoom, PlacedShard, PlacementChange, REPLICA_COUNTS,
    SYSTEM_VOTER_COUNTS, ShardPlace, ShardPlacement, ShardReport, ZONE_BYTES_MAX,
};
pub use remote::{
    CallBody, QueryResources, RemoteReplicas, ReplicaState, SentQuery, ShardAnswer, ShardCall,
    ShardLeader, ShardQuery,
};
pub(super) use remote::{RemoteRange, RemoteShard, RemoteVersions};
pub use reservation::{ClientTxn, ReservedBatch};
pub use role::ShardPhase;
pub(super) use role::{DataShard, ShardRole};
pub use seeds::ShardSeeds;
pub(super) use seeds::{FIRST_POSITION, SeedRound};
pub use slots::{SHARDS_MAX, ShardSet, SlotMap, owner_of, slot_of, slots_of};

use super::Outcome;

/// The outcome of an entry, or the reason why its request was not applied and may be sent again.
pub type EntryOutcome = Result<Outcome, &'static str>;
