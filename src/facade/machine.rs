//! The replicated state machine. [`sisyphus_machine`] documents its design.

pub use sisyphus_cluster::{MEMBERS_MAX, Member, Members, MembersError};
pub use sisyphus_machine::{
    Access, AuthChange, AuthError, AuthStore, AuthenticatedUser, CALLERS_VERSION, Caller,
    ChangeEvent, ChunkReader, ClusterSettings, Command, Compare, EventPage, GrantedLease,
    ImportedUsers, Install, KeyRange, KeyValue, LeaseChange, Machine, MachineError, Op, OpResult,
    Outcome, Page, Permission, Query, QueryError, ROOT, RangeEnd, Reader, Refusal, Relation, Reply,
    Request, RestoredState, ResumePoint, SESSIONS_MAX, SNAPSHOT_CHUNK_BYTES_MIN, Selection,
    Snapshot, SnapshotAudit, SnapshotSummary, SortBy, StateImport, StateRestore, TEST_VERSION,
    TXN_DEPTH_MAX, Target, Txn, User, VERSION, decode_outcome, encode_outcome, members_of_command,
    stores_values, version_of_command,
};

// The names of release 0.1.
pub use sisyphus_machine::ResumePoint as Standing;

#[doc(hidden)]
pub use sisyphus_machine::{
    CallBody, CarriedSession, CarriedState, ClientTxn, CommandTag, DirectiveBody, EntryOutcome,
    Expiry, Footprint, FoundedLogs, HistoryItem, KeysAtRevision, MachineResources, MoveObstacle,
    OrderedBody, PlacedShard, PlacementChange, QueryResources, REPLICA_COUNTS, ReservedBatch,
    RevisionRequest, SEQUENCE_WRITES_MAX, SHARDS_MAX, SYSTEM_VOTER_COUNTS, ScanTurn, Selector,
    ShardAnswer, ShardCall, ShardCommand, ShardLeader, ShardOrder, ShardPhase, ShardPlace,
    ShardPlacement, ShardQuery, ShardReport, ShardSeeds, ShardSet, SlotMap, StoredHistory,
    WatchSet, ZONE_BYTES_MAX, carry_over, expiry_of, is_carried_over, owner_of, permitted_version,
    revisions_of_command, session_index, single_slot, slot_of, slots_of, tag_of_command,
};

/// The cluster versions that have introduced features.
#[doc(hidden)]
pub mod since {
    #[doc(hidden)]
    pub use sisyphus_machine::since::{
        ADMIN_CALLERS, CORRUPTION_ALARMS, DEADLINES, LASTING_ALARMS, MAJORITY_SUFFICES, ORIGINS,
        PRIVATE_REPLIES, SEQUENCES, SHARDS, TAGS, VALUE_BLOCKS, WHOLE_RANGES,
    };
}
