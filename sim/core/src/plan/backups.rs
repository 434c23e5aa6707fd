//! The backups of a run, and the ways to recover from a disaster.

use serde::{Deserialize, Serialize};

/// The schedule of backups, and the object store that receives them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupPlan {
    /// The time between two backups, in milliseconds.
    pub every_ms: u64,
    /// The number of backups to keep.
    pub keep: usize,
    /// Archives the log between the backups.
    pub archive_log: bool,
    /// The longest request to the object store without a fault, in milliseconds.
    pub request_ms_max: u64,
    /// Fills the place with files of other programs, backups of another cluster, and an abandoned one of this cluster.
    pub crowded: bool,
}

/// The failures of an object store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoreFaults {
    /// The share of requests that fail without an effect, in millionths.
    pub refused_ppm: u32,
    /// The share of requests that fail after their effect, in millionths.
    pub unanswered_ppm: u32,
    /// The share of parts of which only the first half is stored, without an error, in millionths.
    pub truncated_ppm: u32,
    /// The longest extra delay of a request, in milliseconds.
    pub delay_ms_max: u64,
}

/// The data that an operator restores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestoreSource {
    /// The latest backup.
    Backup,
    /// A backup with its log up to a revision.
    UntilRevision,
    /// A backup with its log up to a time.
    UntilTime,
    /// A backup with all of its log.
    UntilLatest,
    /// A backup that the operator saves first, with pruning.
    Saved,
    /// A backup of the data directory of one node.
    Survivor,
    /// A file from `Maintenance/Snapshot` in the server's own format.
    Snapshot,
    /// Such a file in etcd's format.
    EtcdSnapshot,
    /// Such a file in etcd's format, which is imported with its revisions instead of restored.
    Import,
}

/// A restore by an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestorePlan {
    /// The data.
    pub source: RestoreSource,
    /// The number of revisions to leave out; `None` lets the first leader choose.
    pub bump: Option<u64>,
}

/// The way in which an operator recovers from a disaster. If it is impossible, the next one in this list is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "way", rename_all = "kebab-case", deny_unknown_fields)]
pub enum DisasterRemedy {
    /// One node survives, and becomes the only member.
    ForceNewCluster {
        /// Uses the server's flag instead of the command `recover`.
        by_flag: bool,
    },
    /// All founders restore the same data.
    Restore {
        /// The restore.
        restore: RestorePlan,
        /// Starts the founders first while one of them has other data.
        mixed: bool,
        /// Restores a backup of the run's first cluster, even if a later one was lost.
        again: bool,
    },
    /// All founders start on empty disks.
    StartEmpty,
}

impl RestoreSource {
    /// Returns true if a running cluster has to send the data.
    pub fn needs_cluster(self) -> bool {
        use RestoreSource::{EtcdSnapshot, Import, Saved, Snapshot};
        matches!(self, Saved | Snapshot | EtcdSnapshot | Import)
    }
}
