//! The interface between a run and its oracles.
//!
//! The world reports every event, every client reply and every inspection of a disk to an [`Oracles`] value. It
//! knows no property itself. The implementation is in the package `sisyphus-sim`, one file for each property.
//!
//! * [`exchange`]: requests and replies of clients, in the state machine's terms.
//! * [`calls`]: the calls of the whole API.
//! * [`executions`]: the outcomes of entries, from which the oracles learn the order of all shards.
//! * [`backups`], [`place`]: backups, restores and disasters; the files at the place of backups.
//! * [`ablation`]: ignoring some oracles, to measure what only they find.
//! * [`testing`]: events for the tests of oracles.

pub mod ablation;
pub mod backups;
pub mod calls;
pub mod exchange;
pub mod executions;
pub mod place;
mod state_kind;
pub mod testing;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sisyphus::{
    cluster::Roster,
    lsm::VerifyReport,
    machine::{Page, Query, Reader, Txn},
    node::Event,
    raft::{Entry, Restored},
    types::{Index, LogPosition, NodeId, RequestId, Revision, ShardId},
};
use sisyphus_checker::history::{self, History};

pub use self::state_kind::StateKind;
use self::{
    calls::{CallEvent, CallId, LiveLease},
    exchange::{Exchange, NodeProgress, RedisValue},
    executions::Execution,
};
use crate::disk::Usage;

/// A property that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The oracle's code: `ELS`, `LIN`, …
    pub oracle: &'static str,
    /// The contradiction, in words.
    pub what: String,
    /// The method of the call that is at fault; `None` if the violation concerns no call of the whole API.
    pub method: Option<&'static str>,
}

impl Violation {
    /// A violation of the property with the code `oracle`.
    pub fn new(oracle: &'static str, what: impl Into<String>) -> Self {
        Violation {
            oracle,
            what: what.into(),
            method: None,
        }
    }
}

/// The result of a check. Errors: the violation.
pub type OracleResult = Result<(), Violation>;

/// All oracles of one run.
pub trait Oracles: backups::DisasterOracles + Send {
    /// Checks an event of a replica, `now_us` microseconds after the start of the run.
    fn event(
        &mut self,
        now_us: u64,
        node: NodeId,
        shard: ShardId,
        event: &Event<'_>,
    ) -> OracleResult;

    /// Checks an event in a run that may lose acknowledged entries, and continue with another history.
    fn check_lineage(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) -> OracleResult;

    /// Checks an entry that no other replica has executed yet.
    fn executed(&mut self, now_us: u64, execution: Execution) -> OracleResult;

    /// Records the commands for which an entry of the system group reserves revisions.
    fn reserved(&mut self, at: LogPosition, commands: Vec<Bytes>);

    /// Records the entries that `node` has received as the answer to a fetch.
    fn fetched(&mut self, node: NodeId, shard: ShardId, entries: &[Entry]);

    /// Checks that `node` may give up its replica of a data shard, and records that its log may be gone from now on.
    fn replica_removed(&mut self, node: NodeId, shard: ShardId) -> OracleResult;

    /// Checks the mark by which a replica knows that its log is incomplete.
    fn log_marked(&mut self, node: NodeId, shard: ShardId, is_incomplete: bool) -> OracleResult;

    /// Returns the kinds of state that the cluster has after an entry of the system group, or after the last one that is judged.
    fn state_kinds(&self, index: Index) -> Vec<StateKind>;

    /// Returns the last entry of the system group up to which all checks are made. Later ones wait for a shard to use or abandon
    /// its revisions.
    fn judged(&self) -> Index;

    /// Makes the checks that wait, because the cluster is lost. Its open revisions stay unused.
    fn abandon_revisions(&mut self) -> OracleResult;

    /// Checks a value in a reply to a Redis client.
    fn redis_value(&mut self, value: RedisValue) -> OracleResult;

    /// Records that a leader of the system group has stamped an entry with a log time in milliseconds, at this time in microseconds.
    fn stamped(&mut self, at: LogPosition, log_time_ms: u64, now_us: u64);

    /// Checks a reply that a client received.
    fn reply(&mut self, exchange: &Exchange<'_>) -> OracleResult;

    /// Checks a step of a call, `now_us` microseconds after the start of the run.
    fn call(&mut self, now_us: u64, call: CallId, event: CallEvent) -> OracleResult;

    /// Checks that every open stream has received what it is owed up to a revision.
    fn check_streams(&self, revision: Revision) -> OracleResult;

    /// Checks that the callers who have given up have left their queues.
    fn check_abandoned(&self) -> OracleResult;

    /// Returns the leases that the applied commands lead to.
    fn leases(&self) -> Vec<LiveLease>;

    /// Checks the users, alarms and revisions that a reader of `node` sees.
    fn check_settings(&self, node: NodeId, reader: &Reader) -> OracleResult;

    /// Records that a client was told that its write has no effect and never will have.
    fn rejected(&mut self, txn: &Txn, request: Option<RequestId>);

    /// Records that the drive of `node` was damaged: its log may have lost entries.
    fn drive_damaged(&mut self, node: NodeId);

    /// Records that the drive of `node` was emptied. Its later messages promise nothing, and no other node may
    /// accept them under its old id. Entries that it had acknowledged still count where they were counted.
    fn drive_emptied(&mut self, node: NodeId);

    /// Returns the greatest revision in any reply so far.
    fn revision_replied(&self) -> Revision;

    /// Returns the revision that the applied commands lead to.
    fn revision_applied(&self) -> Revision;

    /// Returns the applied and committed positions of `node`, as its events report them.
    fn progress(&self, node: NodeId) -> NodeProgress;

    /// Returns whether at least `count` of `nodes` hold the same durable entry at `index`, or have applied it
    /// durably.
    fn is_durable_on(
        &self,
        shard: ShardId,
        index: Index,
        nodes: &BTreeSet<NodeId>,
        count: usize,
    ) -> bool;

    /// Returns a check of what `node` must find on its disk after a crash at this moment.
    fn recovery_check(&self, shard: ShardId, node: NodeId) -> Box<dyn RecoveryCheck>;

    /// Checks the resources that `node` uses against their bounds.
    fn check_resources(&self, node: NodeId, resources: &Resources) -> OracleResult;

    /// Checks `page`, the final contents of a store that is at `revision`.
    fn check_store(
        &self,
        node: NodeId,
        query: &Query,
        revision: Revision,
        page: &Page,
    ) -> OracleResult;

    /// Checks the verification report of a store's files; `when` describes their state in the message.
    fn check_files(&self, node: NodeId, when: &str, report: &VerifyReport) -> OracleResult;

    /// Checks that replicas which applied the same entries agree on the membership.
    fn check_members(&self, rosters: &[(NodeId, Roster)]) -> OracleResult;

    /// Checks that every acknowledged entry is applied on those of `replicas` that belong to its group.
    fn check_acknowledged(&self, replicas: &[(ShardId, NodeId)]) -> OracleResult;

    /// Checks that no rejected write took effect. The history must be complete.
    fn check_rejected(&self) -> OracleResult;

    /// Checks the complete history of the clients. `last` holds the revision that the final reads found for each key.
    fn check_history(
        &self,
        history: &History,
        last: &BTreeMap<Bytes, Option<Revision>>,
    ) -> OracleResult;

    /// Checks the values that were read in a run beyond the budget. Each had been written. If a single rollback has taken the run
    /// there, none had been replaced since its time, in microseconds.
    fn check_values(&self, events: &[history::Event], rolled_back_us: Option<u64>) -> OracleResult;
}

/// The state that a disk must contain after a crash.
pub trait RecoveryCheck: Send {
    /// Returns whether an empty disk satisfies it.
    fn allows_empty(&self) -> bool;

    /// Checks a recovered log. Errors: the missing state.
    fn check(&self, found: &Restored) -> Result<(), String>;

    /// Checks its term and vote alone.
    fn check_vote(&self, found: &Restored) -> Result<(), String>;
}

/// The resources that a replica uses. It shares the log with the others of its node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Resources {
    /// Entries in its log.
    pub entries: u64,
    /// Files and bytes in the directory of its log.
    pub log: Usage,
    /// Memory of its memtables, in bytes.
    pub memtables: u64,
    /// Live tables.
    pub tables: u64,
    /// The most live tables so far. The transfer of a snapshot keeps the files of those that were live when it began, and
    /// a compaction has its inputs beside its outputs.
    pub replaced_tables: u64,
    /// Bytes of the live tables.
    pub table_bytes: u64,
    /// Versions in the live tables, fragments of range tombstones included.
    pub versions: u64,
    /// Files and bytes in the directory of its store.
    pub store: Usage,
    /// Open files, less the files in the stores of other replicas.
    pub open_files: u64,
}
