//! The reports about backups, restores and disasters that oracles receive.

use std::{collections::BTreeSet, ops::RangeInclusive};

use sisyphus::{
    backup::BackupFile,
    machine::{AuthStore, ChangeEvent, KeyValue},
    raft::Entry,
    types::{Index, NodeId, Revision},
};

use super::{
    OracleResult, Oracles, Violation,
    place::{PlaceContents, StoredFile},
};
use crate::plan::Plan;

/// The oracles of backups, disasters and diverged replicas.
pub trait DisasterOracles {
    /// Checks a step of a node or of the [`OPERATOR`], `now_us` microseconds after the start of the run.
    fn backup(
        &mut self,
        now_us: u64,
        author: NodeId,
        place: &PlaceContents,
        event: BackupEvent<'_>,
    ) -> OracleResult;

    /// Checks the result of a restore. Returns the last entry in it.
    fn check_restored(
        &self,
        wanted: &WantedState,
        image: &RestoredImage,
    ) -> Result<Index, Violation>;

    /// Returns the last entry that was acknowledged to a client.
    fn acknowledged(&self) -> Index;

    /// Returns the revision after an entry that some replica has applied.
    fn revision_after(&self, index: Index) -> Revision;

    /// Returns all keys that the applied commands lead to.
    fn latest_keys(&self) -> Vec<KeyValue>;

    /// Returns the oracles of the cluster that follows this one and runs `plan`. Without an inheritance it begins empty.
    fn successor(&self, plan: &Plan, inheritance: Option<&Inheritance>) -> Box<dyn Oracles>;

    /// Records that the hash of one replica's state was falsified.
    fn diverged(&mut self);

    /// Records that `node` has reported its quarantine.
    fn quarantined(&mut self, node: NodeId);

    /// Checks that these replicas have the same state.
    fn check_converged(&self, nodes: &[NodeId]) -> OracleResult;
}

/// A step of a node, or of the operator, in its work on backups.
#[derive(Clone, Copy, Debug)]
pub enum BackupEvent<'a> {
    /// It begins a backup.
    Began,
    /// It reports the backup with this name as good.
    Verified(&'a str),
    /// It reports that the backups before this one are pruned.
    Pruned(&'a str),
    /// It reports, or writes into a mark, that the archive has all writes before this time, in microseconds of the run.
    ArchivedUntil(u64),
    /// It is about to write a file.
    Writes(BackupFile<'a>, &'a StoredFile),
    /// It is about to delete a file that exists.
    Deletes(BackupFile<'a>),
    /// It has stopped gracefully, and nothing kept it from archiving its log.
    Stopped {
        /// The time at which it had served its last client, in microseconds.
        drained_us: u64,
        /// The last entry that it had applied then.
        applied: Index,
        /// The first entry of its log in the end.
        first: Index,
        /// The ids of the data directories that it knew then.
        ids: &'a BTreeSet<u64>,
    },
}

/// The author of backups that no node takes by itself.
pub const OPERATOR: NodeId = NodeId(0);

/// The state that an operator asks for.
#[derive(Clone, Debug)]
pub struct WantedState {
    /// The source and the moment, in words.
    pub description: String,
    /// The entries of which one must be the last in the state.
    pub entries: RangeInclusive<Index>,
    /// The exact revision.
    pub revision: Option<Revision>,
    /// The time.
    pub time: Option<WantedTime>,
    /// The log of a survivor after its durable state. It takes the place of the cluster's, committed or not.
    pub tail: Vec<Entry>,
}

/// The time to which an operator restores, and what the place has about it.
#[derive(Clone, Copy, Debug)]
pub struct WantedTime {
    /// The time in microseconds of the run.
    pub time_us: u64,
    /// The last entry that the place has in any form.
    pub stored: Index,
    /// The last entry in the first backup that is dated at this time or later.
    pub next_backup: Option<Index>,
}

/// The contents of a data directory after a restore or an import.
#[derive(Clone, Debug)]
pub struct RestoredImage {
    /// The last entry of the lost cluster in it; `None` if the format does not tell.
    pub index: Option<Index>,
    /// The index after which the log of the new cluster begins.
    pub base: Index,
    /// The last revision of the lost cluster in it.
    pub revision: Revision,
    /// The oldest revision that can be read.
    pub compacted: Revision,
    /// All keys.
    pub keys: Vec<KeyValue>,
    /// All keys at an earlier revision, if one can be read.
    pub past: Option<(Revision, Vec<KeyValue>)>,
    /// All changes after the oldest revision.
    pub events: Vec<ChangeEvent>,
    /// The leases with their durations in seconds.
    pub leases: Vec<(i64, u64)>,
    /// The users and roles.
    pub auth: AuthStore,
}

/// The part of a cluster's history with which its successor begins.
#[derive(Clone, Debug)]
pub struct Inheritance {
    /// The last entry that it inherits.
    pub through: Index,
    /// The entries of a survivor that follow.
    pub tail: Vec<Entry>,
    /// The data directory of its founders and the number of revisions left out, unless it continues the log.
    pub restored: Option<(RestoredImage, Option<u64>)>,
}
