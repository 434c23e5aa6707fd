//! The state of a node as a database of etcd, in bounded memory.
//!
//! etcd orders versions by revision, and the storage engine by key. So an export has three phases:
//!
//! 1. It reads the pinned state once, and sorts it (`sort`), in a temporary file if it is large (`scratch`).
//! 2. It lays the database out and discards the pages, because the first ones state the number of all.
//! 3. It lays it out again, and returns the pages.
//!
//! The database has no members, no log position and no version of its storage, which a restore or the first start adds. So etcd
//! 3.4 and all later releases read it. Alarms belong to members, and are left out as well.

mod file;
mod scratch;
mod sort;

use std::sync::Arc;

use bytes::Bytes;

use self::sort::{MergedRecords, RecordSorter, SortedRuns};
pub use self::{
    file::export_to_file,
    scratch::{ScratchFile, ScratchSpace},
};
use super::{
    bbolt::{BboltShape, BboltWriter},
    records::{self, RecordKey},
    users,
};
use crate::{
    env::{DiskError, DiskResult, rare},
    machine::{ClusterSettings, GrantedLease, MachineError, Snapshot, StoredHistory},
    types::Revision,
};

/// The buckets that etcd's restore expects, and that stay empty.
const EMPTY_BUCKETS: [&str; 4] = ["alarm", "cluster", "members", "members_removed"];

/// Returns the number of bytes that a step reads or writes.
fn step_bytes() -> usize {
    rare::bound("export step", 256 << 10, 512)
}

/// Returns the sizes in the database.
fn shape() -> BboltShape {
    let page_bytes = rare::bound("export page", 4 << 10, 1 << 10).next_power_of_two();
    BboltShape {
        page_bytes,
        node_bytes: rare::bound("export node", 4 * page_bytes, 512),
    }
}

/// The reason why an export has failed.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The state cannot be read.
    #[error(transparent)]
    State(#[from] MachineError),
    /// The temporary file cannot be written or read.
    #[error(transparent)]
    Scratch(#[from] DiskError),
}

/// The first phase of an export.
pub struct SortingExport {
    history: StoredHistory,
    sorter: RecordSorter,
}

/// The sorted contents of a database.
pub struct SortedExport {
    revision: Revision,
    compacted: Revision,
    /// The leases, ascending by their stored keys.
    leases: Vec<(i64, GrantedLease)>,
    settings: Arc<ClusterSettings>,
    runs: Arc<SortedRuns>,
}

/// One layout of a database.
pub struct ExportedPages {
    writer: BboltWriter,
    records: MergedRecords,
    /// The last revision of the store.
    revision: Revision,
    /// The revision and the operation of the last record.
    last: (Revision, u32),
    /// The pages that precede all others; empty until the last record is written.
    pub first: Bytes,
}

impl SortingExport {
    /// Begins the export of a snapshot.
    pub fn new(snapshot: Snapshot, scratch: &ScratchSpace) -> SortingExport {
        SortingExport {
            history: snapshot.into_history(),
            sorter: RecordSorter::new(scratch.file()),
        }
    }

    /// Reads a part of the state. Returns false if nothing was left.
    pub async fn step(&mut self) -> Result<bool, ExportError> {
        let Some(items) = self.history.next_items(step_bytes()).await? else {
            return Ok(false);
        };
        for (key, value) in items.into_iter().map(records::encode_item) {
            self.sorter.add(key, value).await?;
        }
        Ok(true)
    }

    /// Releases the state, after the last step.
    pub fn finish(self) -> SortedExport {
        let StoredHistory {
            revision,
            compacted,
            mut leases,
            settings,
            ..
        } = self.history;
        leases.sort_unstable_by_key(|(id, _)| id.to_be_bytes());
        let runs = self.sorter.finish();
        SortedExport {
            revision,
            compacted,
            leases,
            settings,
            runs,
        }
    }
}

impl SortedExport {
    /// Begins a layout. All layouts are the same.
    pub async fn pages(&self) -> DiskResult<ExportedPages> {
        let mut writer = BboltWriter::new(shape());
        EMPTY_BUCKETS
            .into_iter()
            .for_each(|name| writer.end_bucket(name));
        users::write(&self.settings.auth, &mut writer);
        for (id, lease) in &self.leases {
            let (key, value) = records::encode_lease(*id, *lease);
            writer.add(key, value);
        }
        writer.end_bucket("lease");
        if self.compacted > 1 {
            let compacted = RecordKey {
                revision: self.compacted,
                operation: 0,
                is_deleted: false,
            };
            writer.add("finishedCompactRev".into(), compacted.encode());
            writer.add("scheduledCompactRev".into(), compacted.encode());
        }
        writer.end_bucket("meta");
        Ok(ExportedPages {
            writer,
            records: MergedRecords::begin(self.runs.clone()).await?,
            revision: self.revision,
            last: (1, 0),
            first: Bytes::new(),
        })
    }
}

impl ExportedPages {
    /// Returns the next pages, or `None` after the last one.
    pub async fn next(&mut self) -> DiskResult<Option<Bytes>> {
        while self.first.is_empty() && self.writer.ready_bytes() < step_bytes() {
            match self.records.next().await? {
                Some((key, value)) => self.add(key, value),
                None => self.finish(),
            }
        }
        Ok(Some(self.writer.take()).filter(|pages| !pages.is_empty()))
    }

    fn add(&mut self, key: RecordKey, value: Bytes) {
        let place = (key.revision, key.operation);
        // The entry of a put in the revision index follows that put.
        if std::mem::replace(&mut self.last, place) != place {
            self.writer.add(key.encode(), value);
        }
    }

    fn finish(&mut self) {
        // etcd's tools take the revision from the last record, also for `--bump-revision`. As a deletion it counts as no key.
        if self.last.0 < self.revision {
            let reached = RecordKey {
                revision: self.revision,
                operation: 0,
                is_deleted: true,
            };
            self.add(reached, Bytes::new());
        }
        self.writer.end_bucket("key");
        self.first = self.writer.finish();
    }
}
