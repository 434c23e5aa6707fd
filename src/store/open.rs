//! Opening a store: the engine is opened, and the log is replayed from where it is flushed.

use std::{
    io::ErrorKind,
    sync::{Arc, atomic::AtomicU64},
};

use super::{
    batch::{Mutations, check},
    error::{Result, StoreError},
    handle::StoreInner,
    log::{SHARD, StoreLog, WRITES},
    metadata::StoreMetadata,
    options::{StoreOptions, SyncMode},
    queue::WriteQueue,
    segments,
};
use crate::{
    codec::DecodeError,
    env::{Disk, DiskError, task::Tasks},
    lsm::{Db, LsmError, Seq, names},
    wal::{LocatedRecord, RetiredFiles, SegmentId, Wal, WalError},
};

/// The directory of the tables.
const TABLES: &str = "tables";

/// The directory of the log.
const LOG: &str = "log";

/// The file that marks an unfinished migration from release 0.1 (`migration/format1/target`).
const MIGRATION_MARK: &str = "MIGRATING";

/// The longest segment, in sizes of a memtable. A segment ends with its memtable; one that is
/// longer ends its memtable.
const SEGMENT_PER_MEMTABLE: usize = 2;

/// Opens the store in `dir`.
pub(super) async fn open(
    disk: Arc<dyn Disk>,
    dir: &str,
    options: StoreOptions,
) -> Result<StoreInner> {
    refuse_unfinished_migration(disk.as_ref(), dir).await?;
    let (tables, log_dir) = (names::path(dir, TABLES), names::path(dir, LOG));
    let segment_bytes = (options.engine.memtable_bytes).saturating_mul(SEGMENT_PER_MEMTABLE);
    let db = Db::open(Arc::clone(&disk), &tables, options.engine.clone()).await?;
    let metadata = StoreMetadata::decode(&db.metadata()).map_err(|error| {
        let manifest = names::path(&tables, names::MANIFEST);
        LsmError::corrupt(&manifest, 0, error.what)
    })?;
    let retired = match options.sync {
        SyncMode::EachWrite | SyncMode::Group => RetiredFiles::Recycle,
        SyncMode::None => RetiredFiles::Delete,
    };
    let opened = Wal::open_from(disk, &log_dir, segment_bytes, metadata.segment, retired);
    let (wal, recovered) = opened.await?;
    let mut replay = LogReplay::new(&db, &log_dir, metadata);
    for placed in recovered.records {
        replay.record(&placed).await?;
    }
    let next = replay.next;
    let mut tasks = Tasks::default();
    let first_kept = Arc::new(AtomicU64::new(wal.first_segment().0));
    let removal = segments::run(
        wal.remover(),
        db.durable_metadata(),
        Arc::clone(&first_kept),
    );
    tasks.spawn(removal);
    let log = StoreLog::new(wal, db.clone(), &options, next, first_kept);
    Ok(StoreInner {
        queue: WriteQueue::new(log, db.clone(), options.sync),
        db,
        _tasks: tasks,
    })
}

/// Checks that the directory is not the result of an interrupted migration, which may lack any of its writes.
async fn refuse_unfinished_migration(disk: &dyn Disk, dir: &str) -> Result<()> {
    let mark = names::path(dir, MIGRATION_MARK);
    let reason = "a migration into this directory did not complete: repeat `sisyphus migrate`";
    let error = match disk.open(&mark).await {
        Err(error) if error.kind == ErrorKind::NotFound => return Ok(()),
        Err(error) => error,
        Ok(_) => DiskError::because("open", &mark, ErrorKind::InvalidData, reason),
    };
    Err(LsmError::Disk(error).into())
}

/// The replay of the log into memory.
struct LogReplay<'a> {
    db: &'a Db,
    dir: &'a str,
    /// The number of the next write.
    next: Seq,
    /// The segment of the last record.
    segment: SegmentId,
}

impl<'a> LogReplay<'a> {
    fn new(db: &'a Db, dir: &'a str, metadata: StoreMetadata) -> Self {
        LogReplay {
            db,
            dir,
            next: metadata.last + 1,
            segment: metadata.segment,
        }
    }

    async fn record(&mut self, placed: &LocatedRecord) -> Result<()> {
        if self.segment < placed.segment {
            self.end_segment(placed.segment).await?;
        }
        let record = &placed.record;
        let writes = match record.payload.split_first() {
            Some((first, writes)) if (record.kind, record.shard) == (WRITES, SHARD) => {
                if *first != check(self.next) {
                    return Err(self.corrupt(placed, "a record that follows the one before"));
                }
                writes
            }
            _ => return Err(self.corrupt(placed, "a record of a store")),
        };
        let mutations: std::result::Result<Vec<_>, DecodeError> =
            Mutations::new(writes, self.next).collect();
        let mutations = mutations.map_err(|error| self.corrupt(placed, error.what))?;
        self.next += mutations.len() as u64;
        self.db.apply(mutations.into_iter());
        Ok(())
    }

    /// Ends the replay of a segment. A memtable that it has filled can be flushed.
    async fn end_segment(&mut self, next: SegmentId) -> Result<()> {
        self.segment = next;
        self.db.set_gc_watermark(self.next - 1);
        if self.db.wants_freeze() {
            let metadata = StoreMetadata {
                segment: next,
                last: self.next - 1,
            };
            self.db.freeze(metadata.encode()).await?;
        }
        Ok(())
    }

    fn corrupt(&self, placed: &LocatedRecord, what: &'static str) -> StoreError {
        let file = names::path(self.dir, &placed.segment.to_string());
        StoreError::Log(WalError::Corrupt {
            file,
            offset: placed.offset,
            what,
        })
    }
}
