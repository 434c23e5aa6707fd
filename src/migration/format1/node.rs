//! The conversion of a node's data directory.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    MigrateError, Migrated,
    directory::ReportProgress,
    error::{Result, damaged, undecodable, unreadable, unwritable},
    history::{self, OldHistory},
    identity,
    manifest::{self, OldCatalog},
    metadata,
    raft_log::OldLog,
    source::read_whole,
    target::{self, write_file},
    wal,
};
use crate::{
    config::Limits,
    env::Disk,
    machine::CarriedState,
    node::{Identity, LogStore, write_identity},
    raft::Persist,
    types::ShardId,
};

/// The file that marks a state which differs from that of the other members.
const QUARANTINE: &str = "FENCED";

/// The file with a line for each forced cluster.
const RECOVERIES: &str = "RECOVERED";

/// The names that a migration creates in the target.
pub(super) const NAMES: &[&str] = &[
    identity::FILE,
    "IDENTITY.new",
    "IDENTITY.tmp",
    RECOVERIES,
    "log/",
    "shard-0/",
];

/// The only shard.
const SHARD: ShardId = ShardId(0);

/// The log is written in batches of about this size, in bytes.
const BATCH_BYTES: usize = 1 << 20;

/// The space for the tables and their sorted copy, in multiples of the old tables.
const SPACE_FACTOR: u64 = 2;

/// A data directory of which everything but the tables was read.
pub struct OldNode {
    identity: Identity,
    log: OldLog,
    catalog: OldCatalog,
    /// The flushed state; `None` if the log contains everything.
    state: Option<CarriedState>,
    /// The record of forced clusters, if there is one.
    recoveries: Option<Bytes>,
}

impl OldNode {
    /// Reads a data directory.
    pub async fn read(source: &dyn Disk) -> Result<OldNode> {
        let identity = identity::read(source).await?;
        let names = source.list("").await.map_err(unreadable)?;
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        if has(QUARANTINE) {
            return Err(MigrateError::Quarantined);
        }
        let log = OldLog::read(source).await?;
        let catalog = OldCatalog::read(source, history::DIR).await?;
        let manifest = format!("{}/{}", history::DIR, manifest::FILE);
        let state = metadata::decode(catalog.metadata.clone());
        let state = state.map_err(undecodable(&manifest, 0))?;
        // The opposite is possible after a snapshot, and the node handles it when it starts.
        if state.as_ref().map_or(0, |state| state.applied.index) < log.base.at.index {
            let what = "it ends before the log begins";
            return Err(damaged(&manifest, 0, what));
        }
        let recoveries = match has(RECOVERIES) {
            true => Some(read_whole(source, RECOVERIES).await?),
            false => None,
        };
        Ok(OldNode {
            identity,
            log,
            catalog,
            state,
            recoveries,
        })
    }

    /// Writes the new data directory.
    pub async fn convert(
        self,
        source: &dyn Disk,
        target: Arc<dyn Disk>,
        limits: &Limits,
        report: ReportProgress<'_>,
    ) -> Result<Migrated> {
        let needed_bytes = self.catalog.table_bytes().saturating_mul(SPACE_FACTOR);
        target::begin(target.as_ref(), NAMES, needed_bytes).await?;
        let mut keys = 0;
        if let Some(state) = &self.state {
            let history = OldHistory {
                source,
                catalog: &self.catalog,
                state,
                report,
            };
            keys = history.convert(&target, limits).await?;
        }
        let applied = self.state.as_ref().map_or(0, |state| state.applied.index);
        let migrated = Migrated::Node {
            name: self.identity.name.clone(),
            keys,
            revision: self.state.as_ref().map_or(1, |state| state.revision),
            unapplied_entries: self.log.last.index.saturating_sub(applied),
        };
        write_log(self.log, target.clone(), limits).await?;
        if let Some(lines) = &self.recoveries {
            write_file(target.as_ref(), RECOVERIES, lines).await?;
        }
        let written = write_identity(target.as_ref(), &self.identity).await;
        written.map_err(unwritable)?;
        target::finish(target.as_ref()).await?;
        Ok(migrated)
    }
}

/// Writes the log, durably.
async fn write_log(log: OldLog, target: Arc<dyn Disk>, limits: &Limits) -> Result<()> {
    let opened = LogStore::open(target, wal::DIR, limits.segment_bytes).await;
    let (mut store, _) = opened.map_err(unwritable)?;
    let mut batch = Persist {
        hard_state: Some(log.hard_state),
        reset: Some(log.base),
        damaged: log.damaged.then_some(true),
        ..Persist::default()
    };
    let mut batch_bytes = 0;
    for entry in log.entries {
        if batch_bytes >= BATCH_BYTES.min(limits.segment_bytes) {
            store.append(SHARD, &std::mem::take(&mut batch));
            store.commit().await.map_err(unwritable)?;
            batch_bytes = 0;
        }
        batch_bytes += entry.payload.data().len();
        batch.entries.push(entry);
    }
    store.append(SHARD, &batch);
    store.commit().await.map_err(unwritable)
}
