//! Requests to the committer: changes of the tables, and a consistent view between two changes.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    env::task::oneshot,
    lsm::{
        error::Result,
        manifest::{Catalog, Edit},
        version::{LiveTable, SuperVersion},
    },
};

/// The most requests that wait in the queue; a worker with one more waits before it.
pub(super) const REQUESTS_MAX: usize = 4;

/// A change of the tables.
pub(crate) enum VersionChange {
    /// The oldest frozen memtable was written into tables.
    Flush {
        /// The generation in which it was frozen.
        generation: u64,
        /// The number of the memtable.
        memtable: u64,
        /// The tables with their levels; none if nothing of the memtable had to be kept.
        added: Vec<(usize, Arc<LiveTable>)>,
        /// The metadata that was frozen with the memtable.
        metadata: Bytes,
    },
    /// Tables were merged, moved to another level as they are, or have expired.
    Compaction {
        /// The generation of the tables.
        generation: u64,
        /// The ids of the input tables.
        removed: Vec<u64>,
        /// The output tables with their levels.
        added: Vec<(usize, Arc<LiveTable>)>,
    },
    /// The whole contents are replaced.
    Restore {
        /// The new tables with their levels.
        added: Vec<(usize, Arc<LiveTable>)>,
        /// The new metadata.
        metadata: Bytes,
    },
}

/// A request to the committer.
pub(crate) enum CommitRequest {
    /// Ends the committer.
    Close,
    /// Makes a change durable and then visible.
    Change {
        /// The change.
        change: VersionChange,
        /// Receives true, or false if a restore came first and the change no longer applies.
        done: oneshot::Sender<Result<bool>>,
    },
    /// Reads the state between two changes.
    Read {
        /// Receives the state.
        done: oneshot::Sender<CommittedState>,
    },
}

/// A consistent view of manifest and super-version.
pub(crate) struct CommittedState {
    /// The catalog that was written to the manifest.
    pub(crate) catalog: Catalog,
    /// The super-version that readers see.
    pub(crate) current: Arc<SuperVersion>,
    /// The catalog as it is read back from the manifest's file.
    pub(crate) reread: Result<Catalog>,
}

impl VersionChange {
    /// True if everything was replaced since the work on the change began.
    pub(super) fn is_late(&self, present: u64) -> bool {
        match self {
            VersionChange::Flush { generation, .. }
            | VersionChange::Compaction { generation, .. } => *generation != present,
            VersionChange::Restore { .. } => false,
        }
    }

    /// The new tables with their levels.
    pub(super) fn added(&self) -> &[(usize, Arc<LiveTable>)] {
        match self {
            VersionChange::Flush { added, .. }
            | VersionChange::Compaction { added, .. }
            | VersionChange::Restore { added, .. } => added,
        }
    }

    /// The edit that makes the change durable, given the super-version before it.
    pub(super) fn edit(&self, before: &SuperVersion, next_id: u64) -> Edit {
        let added = self.added().iter();
        let added = added.map(|(level, table)| (*level, table.info().clone()));
        let (metadata, removed) = match self {
            VersionChange::Flush { metadata, .. } => (Some(metadata.clone()), Vec::new()),
            VersionChange::Compaction { removed, .. } => (None, removed.clone()),
            VersionChange::Restore { metadata, .. } => {
                let everything = before.version.tables().map(|table| table.info().id);
                (Some(metadata.clone()), everything.collect())
            }
        };
        Edit {
            next_id,
            metadata,
            removed,
            added: added.collect(),
        }
    }
}
