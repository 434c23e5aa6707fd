//! Compactions: tables are merged as the picker chooses, and obsolete files are removed.

use std::sync::{Arc, atomic::Ordering};

use super::{
    job::CompactionJob,
    pool::WorkKind,
    purge::sample_tables,
    requests::VersionChange,
    retry::Attempts,
    state::{DbState, guarded},
    work::Worker,
};
use crate::{
    env::{
        rare,
        task::{Tasks, oneshot},
    },
    lsm::{
        compaction::{CompactionAction, ExpiringKeyspace, Subcompaction, TableWriter, VersionGc},
        error::{LsmError, Result},
        iter::{MergeIter, MergeSource, RunCursor},
        key_version::{KeyVersion, ValuePart},
        range_tombstones::RangeTombstones,
        table::{Caching, ValueFiles, large_bytes},
        version::{LEVELS, LiveTable, Version},
        yielding::Yielder,
    },
};

/// Performs one compaction after another until the background work stops. Several tasks run this.
pub(super) async fn run(db: Arc<DbState>) {
    let attempts = Attempts::new(&db.work, Worker::Compactor);
    let mut changes = db.work.changes.subscribe();
    while !db.work.has_stopped() {
        changes.borrow_and_update();
        let gc_watermark = db.versions.gc_watermark();
        db.files.remove_obsolete().await;
        sample_tables(&db).await;
        let room_bytes = db.room_bytes().await;
        match CompactionJob::begin(&db, room_bytes) {
            Some(job) => match perform(&db, Arc::new(job)).await {
                Ok(()) => attempts.succeed(),
                Err(error) => _ = attempts.fail(error).await,
            },
            None => {
                // A compaction that failed is not wanted any more.
                if db.work.claims.lock().is_empty() {
                    attempts.succeed();
                }
                db.plan_next_sweep(gc_watermark);
                // The sender lives as long as this task.
                let _ = changes.changed().await;
            }
        }
    }
}

async fn perform(db: &Arc<DbState>, job: Arc<CompactionJob>) -> Result<()> {
    let removed: Vec<u64> = job.inputs.tables().map(|table| table.info().id).collect();
    let tables = match job.choice.action {
        CompactionAction::Merge => {
            let kind = match job.inputs.level(0).is_empty() {
                true => WorkKind::OtherCompaction,
                false => WorkKind::Level0Compaction,
            };
            let _slot = db.slot(kind).await?;
            merge(db, &job).await?
        }
        CompactionAction::Move => job.inputs.tables().cloned().collect(),
        CompactionAction::Expire => Vec::new(),
    };
    let bytes = TableWriter::bytes(&tables);
    let level = job.choice.output_level;
    let change = VersionChange::Compaction {
        generation: job.generation,
        removed,
        added: tables.into_iter().map(|table| (level, table)).collect(),
    };
    if db.commit(change).await? {
        count(db, &job, bytes);
    }
    Ok(())
}

fn count(db: &DbState, job: &CompactionJob, written: u64) {
    let counters = &db.work.counters;
    match job.choice.action {
        CompactionAction::Merge => {
            let read = job.inputs.tables().map(|table| table.info().bytes).sum();
            counters.compactions.fetch_add(1, Ordering::Relaxed);
            rare::probe("a compaction merged tables");
            counters
                .compaction_read_bytes
                .fetch_add(read, Ordering::Relaxed);
            counters
                .compaction_bytes
                .fetch_add(written, Ordering::Relaxed);
        }
        CompactionAction::Move => {
            counters.moves.fetch_add(1, Ordering::Relaxed);
            rare::probe("a table was moved to the next level without rewriting");
        }
        CompactionAction::Expire => {
            let tables = job.inputs.tables().count() as u64;
            counters.expired_tables.fetch_add(tables, Ordering::Relaxed);
        }
    }
}

/// Merges the inputs, all subcompactions side by side.
async fn merge(db: &Arc<DbState>, job: &Arc<CompactionJob>) -> Result<Vec<Arc<LiveTable>>> {
    let (first, others) = job.parts.split_first().expect("a compaction has a part");
    // Dropping the tasks cancels those that are not done when an error ends this.
    let mut tasks = Tasks::default();
    let others: Vec<_> = others
        .iter()
        .map(|part| spawn_part(db, job, part.clone(), &mut tasks))
        .collect();
    let mut merged = merge_part(db, job, first).await;
    for other in others {
        // After a close they end by themselves, and leave no operation under way.
        if merged.is_ok() || db.work.is_closed() {
            let part = other.await.unwrap_or(Err(LsmError::Panicked));
            merged = merged.and_then(|tables| Ok([tables, part?].concat()));
        }
    }
    merged
}

fn spawn_part(
    db: &Arc<DbState>,
    job: &Arc<CompactionJob>,
    part: Subcompaction,
    tasks: &mut Tasks,
) -> oneshot::Receiver<Result<Vec<Arc<LiveTable>>>> {
    let (done, outcome) = oneshot::channel();
    let (db, job) = (Arc::clone(db), Arc::clone(job));
    tasks.spawn(guarded(Arc::clone(&db), async move {
        // The receiver may have been dropped meanwhile.
        let _ = done.send(merge_part(&db, &job, &part).await);
    }));
    outcome
}

/// Merges the versions of the inputs that lie in one subcompaction.
async fn merge_part(
    db: &DbState,
    job: &CompactionJob,
    part: &Subcompaction,
) -> Result<Vec<Arc<LiveTable>>> {
    let mut merge = MergeIter::new(sources(&job.inputs, part).await?);
    let tombstones = tombstones(&job.inputs, part).await?;
    let options = db.files.options();
    let expiring = ExpiringKeyspace::of(options);
    let gc_watermark = db.versions.gc_watermark();
    let mut gc = VersionGc::new(gc_watermark, job.choice.is_bottom, tombstones);
    let level = job.choice.output_level;
    let mut writer = TableWriter::new(Arc::clone(&db.files), level, options.table_bytes);
    writer.limit_overlap(job.grandparents());
    writer.add_range_tombstones(gc.tombstones());
    let large_bytes = large_bytes(options);
    let kept = db.filters.kept();
    let mut yielder = Yielder::new(Some(&db.work.pool.compaction_rate));
    while let Some(entry) = merge.entry().filter(|entry| !part.is_beyond(entry.key)) {
        let mut bytes = entry.bytes();
        let is_wanted = kept.as_ref().is_none_or(|kept| kept(entry.key));
        if is_wanted && gc.keeps(entry) && !expiring.has_expired(entry, gc_watermark) {
            bytes = copy(&mut merge, &mut writer, &job.choice.kept, large_bytes).await?;
        }
        merge.advance().await?;
        if yielder.count(bytes) {
            let work = &db.work;
            if db.write_stall.is_on() {
                yielder.ignore_rate();
            } else if !work.reclaims() {
                work.pool
                    .keep_pace(WorkKind::OtherCompaction, yielder.bytes(), &work.clock)
                    .await;
            }
            yielder.turn().await;
        }
    }
    writer.finish().await
}

/// Writes the current version. A value of `large_bytes` or more stays where it is if its file is kept. Returns the number
/// of bytes that were copied.
async fn copy(
    merge: &mut MergeIter,
    writer: &mut TableWriter,
    kept: &ValueFiles,
    large_bytes: usize,
) -> Result<usize> {
    let reference = merge.reference().await?;
    if let Some(value) = reference.as_ref().filter(|it| it.length >= large_bytes)
        && let Some(file) = kept.get(value.file)
    {
        rare::probe("a compaction left a value in its file");
        let entry = merge.entry().expect("there is a current version");
        writer.add_foreign(entry, value, file).await?;
        return Ok(entry.bytes());
    }
    let separate = match reference.is_some() {
        true => merge.value(ValuePart::Whole).await?,
        false => None,
    };
    let entry = merge.entry().expect("there is a current version");
    let value = separate.as_deref().or(entry.value);
    let entry = KeyVersion { value, ..entry };
    writer.add(entry).await?;
    Ok(entry.bytes())
}

/// The range tombstones of the inputs, clipped to a subcompaction.
async fn tombstones(inputs: &Version, part: &Subcompaction) -> Result<RangeTombstones> {
    let mut sets = Vec::new();
    for table in (0..LEVELS).flat_map(|level| inputs.tombstoned(level)) {
        sets.push(table.tombstones().await?);
    }
    let start: &[u8] = part.start.as_deref().unwrap_or_default();
    let all = RangeTombstones::merge(sets.iter().map(Arc::as_ref));
    Ok(all.clip(start, part.end.as_deref()))
}

/// Cursors over the inputs, from new to old, on the first version of a subcompaction.
async fn sources(inputs: &Arc<Version>, part: &Subcompaction) -> Result<Vec<MergeSource>> {
    let start: &[u8] = part.start.as_deref().unwrap_or_default();
    let mut sources = Vec::new();
    for level in 0..LEVELS {
        let count = inputs.level(level).len();
        // Tables of level 0 overlap and are read side by side, others one after another.
        let runs: Vec<_> = match level {
            0 => (0..count).map(|table| table..table + 1).collect(),
            _ => std::iter::once(0..count).collect(),
        };
        for run in runs {
            let run = inputs.skip_before(level, run, start);
            if !run.is_empty() {
                let inputs = Arc::clone(inputs);
                let cursor = RunCursor::seek(inputs, level, run, start, Caching::Pass).await?;
                sources.push(MergeSource::Run(Box::new(cursor)));
            }
        }
    }
    Ok(sources)
}
