//! The conversion of an embedded store.
//!
//! ```text
//! tables/     the storage engine; its metadata is: first needed segment u64 | number of the last flushed write u64
//! log/        records of kind 1, each with a group of writes
//! ```
//!
//! Only the checksums have changed. So tables and records are copied, and the store needs no options for that.

use std::sync::Arc;

use super::{
    Migrated,
    directory::ReportProgress,
    error::{Result, damaged, undecodable, unwritable},
    manifest::{self, OldCatalog},
    table::OldTable,
    target::{self, write_file},
    wal::{self, OldRecord},
};
use crate::{
    codec::{DecodeError, Decoder},
    env::Disk,
    lsm,
    types::ShardId,
    wal::{PAYLOAD_BYTES_MAX, Wal},
};

/// The directory of the tables.
const TABLES: &str = "tables";

/// The names that a migration creates in the target. The first one identifies a store.
pub(super) const NAMES: &[&str] = &["tables/", "log/"];

/// The log is written in batches of about this size, in bytes.
const BATCH_BYTES: usize = 1 << 20;

/// The size by which the files of the log are allocated. Segments end where the old ones did.
const SEGMENT_BYTES: usize = 1 << 20;

/// A store of which everything but the tables was read.
pub struct OldStore {
    catalog: OldCatalog,
    /// The number of the last flushed write.
    last: u64,
    /// The writes after it.
    records: Vec<OldRecord>,
}

impl OldStore {
    /// Reads the directory of a store.
    pub async fn read(source: &dyn Disk) -> Result<OldStore> {
        let catalog = OldCatalog::read(source, TABLES).await?;
        let (segment, last) = flushed(&catalog).map_err(undecodable(&manifest_path(), 0))?;
        let records = wal::read(source, segment).await?;
        let is_foreign = |record: &&OldRecord| {
            (record.kind, record.shard) != (1, 0) || record.payload.len() > PAYLOAD_BYTES_MAX
        };
        if let Some(record) = records.iter().find(is_foreign) {
            let what = "not a record of a store";
            return Err(damaged(&wal::path(record.segment), record.offset, what));
        }
        Ok(OldStore {
            catalog,
            last,
            records,
        })
    }

    /// Writes the new directory, and reads its tables back.
    pub async fn convert(
        self,
        source: &dyn Disk,
        target: Arc<dyn Disk>,
        report: ReportProgress<'_>,
    ) -> Result<Migrated> {
        let (total_bytes, mut copied_bytes) = (self.catalog.table_bytes(), 0);
        target::begin(target.as_ref(), NAMES, total_bytes).await?;
        target.create_dir(TABLES).await.map_err(unwritable)?;
        for listed in self.catalog.tables.values() {
            let table = OldTable::open(source, TABLES, listed).await?;
            table.copy_to(target.as_ref()).await?;
            copied_bytes += listed.bytes;
            report(copied_bytes as f64 / total_bytes as f64);
        }
        let segment = self.write_log(target.clone()).await?;
        let metadata = [segment, self.last].map(u64::to_le_bytes).concat();
        let manifest = self.catalog.to_format_2(&metadata);
        write_file(target.as_ref(), &manifest_path(), &manifest).await?;
        target.sync_dir(TABLES).await.map_err(unwritable)?;
        let verified = lsm::verify(target.clone(), TABLES).await;
        if let Some(finding) = verified.map_err(unwritable)?.findings.first() {
            let (file, what) = (&finding.file, &finding.what);
            return Err(unwritable(format!("{file} is not as written: {what}")));
        }
        target::finish(target.as_ref()).await?;
        Ok(Migrated::Store {
            tables: self.catalog.tables.len() as u64,
            log_records: self.records.len() as u64,
        })
    }

    /// Writes the log, durably. Returns its first segment.
    async fn write_log(&self, target: Arc<dyn Disk>) -> Result<u64> {
        let opened = Wal::open(target, wal::DIR, SEGMENT_BYTES).await;
        let (mut log, _) = opened.map_err(unwritable)?;
        // The store flushes between the segments that it replays, which bounds its memory.
        for segment in self
            .records
            .chunk_by(|one, next| one.segment == next.segment)
        {
            log.rotate().await.map_err(unwritable)?;
            let mut batch_bytes = 0;
            for record in segment {
                log.append(record.kind, ShardId(0), &[&record.payload]);
                batch_bytes += record.payload.len();
                if batch_bytes >= BATCH_BYTES {
                    log.commit().await.map_err(unwritable)?;
                    batch_bytes = 0;
                }
            }
            log.commit().await.map_err(unwritable)?;
        }
        log.close().await;
        Ok(log.first_segment().0)
    }
}

fn manifest_path() -> String {
    format!("{TABLES}/{}", manifest::FILE)
}

/// Returns the first needed segment and the number of the last flushed write; zeros if nothing was flushed.
fn flushed(catalog: &OldCatalog) -> std::result::Result<(u64, u64), DecodeError> {
    if catalog.metadata.is_empty() {
        return Ok((0, 0));
    }
    let mut input = Decoder::new(catalog.metadata.clone());
    let flushed = (input.u64("a segment")?, input.u64("a number")?);
    input.finish()?;
    Ok(flushed)
}
