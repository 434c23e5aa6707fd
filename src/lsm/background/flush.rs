//! Flushes: frozen memtables are written to disk, in the order of freezing.

use std::sync::{Arc, atomic::Ordering};

use super::{
    job::{Claimed, claim_last_level},
    pool::WorkKind,
    requests::VersionChange,
    retry::Attempts,
    state::DbState,
    work::Worker,
};
use crate::lsm::{
    compaction::{ExpiringKeyspace, TableWriter, VersionGc},
    error::Result,
    range_tombstones::RangeTombstones,
    version::{FrozenMemtable, LEVELS, LiveTable, SuperVersion},
    yielding::Yielder,
};

/// Flushes whatever is frozen, until the background work stops.
pub(super) async fn run(db: Arc<DbState>) {
    let is_due = |current: &SuperVersion| is_due(current, &db);
    let attempts = Attempts::new(&db.work, Worker::Flusher);
    while db.wait_until(is_due).await.is_ok() {
        let current = db.versions.load();
        // A restore may have come between.
        let Some(oldest) = current.frozen.first() else {
            continue;
        };
        match flush(&db, oldest, current.generation).await {
            Ok(()) => attempts.succeed(),
            // The next attempt writes new files.
            Err(error) => _ = attempts.fail(error).await,
        }
    }
}

/// True if a memtable is frozen, and level 0 is not so full that compaction must come first.
fn is_due(current: &SuperVersion, db: &DbState) -> bool {
    let level0 = current.version.level(0).len();
    !current.frozen.is_empty() && level0 < db.files.options().level0_stall()
}

/// Writes a memtable into tables, and makes them durable together with its metadata.
async fn flush(db: &Arc<DbState>, frozen: &FrozenMemtable, generation: u64) -> Result<()> {
    let tables = write(db, frozen).await?;
    let bytes = TableWriter::bytes(&tables);
    let (claims, added): (Vec<_>, Vec<_>) = tables
        .into_iter()
        .map(|table| {
            let claim = claim_for(db, &table);
            let level = claim.as_ref().map_or(0, |_| LEVELS - 1);
            (claim, (level, table))
        })
        .unzip();
    let change = VersionChange::Flush {
        generation,
        memtable: frozen.memtable.number(),
        added,
        metadata: frozen.metadata.clone(),
    };
    if db.commit(change).await? {
        let counter = &db.work.counters.flush_bytes;
        counter.fetch_add(bytes, Ordering::Relaxed);
    }
    drop(claims);
    Ok(())
}

/// Writes what must be kept of a memtable: one table, and one more for each border of the expiring
/// keyspace that it crosses.
async fn write(db: &DbState, frozen: &FrozenMemtable) -> Result<Vec<Arc<LiveTable>>> {
    let _slot = db.slot(WorkKind::Flush).await?;
    let sets = frozen.memtable.tombstones().sets();
    let tombstones = RangeTombstones::merge(sets.iter().map(Arc::as_ref));
    let expiring = ExpiringKeyspace::of(db.files.options());
    let gc_watermark = db.versions.gc_watermark();
    // There may be older versions in the tables.
    let mut gc = VersionGc::new(gc_watermark, false, tombstones);
    let mut writer = TableWriter::new(Arc::clone(&db.files), 0, usize::MAX);
    writer.add_range_tombstones(gc.tombstones());
    let mut cursor = frozen.memtable.first();
    let mut yielder = Yielder::new(None);
    while let Some(entry) = cursor.entry() {
        let tail = cursor.shared_tail();
        let is_due = yielder.count(entry.bytes() + tail.len());
        if gc.keeps(entry) && !expiring.has_expired(entry, gc_watermark) {
            writer.add_joined(entry, tail).await?;
        }
        cursor.advance();
        if is_due {
            if may_take_time(db, frozen) {
                db.work
                    .pool
                    .keep_pace(WorkKind::Flush, yielder.bytes(), &db.work.clock)
                    .await;
            }
            yielder.turn().await;
        }
    }
    writer.finish().await
}

/// True if nobody is likely to wait for a flush. A memtable that is not full was frozen for somebody's sake.
fn may_take_time(db: &DbState, frozen: &FrozenMemtable) -> bool {
    let current = db.versions.load();
    let full_bytes = db.versions.memtable_bytes();
    frozen.memtable.bytes() >= full_bytes
        && current.frozen.len() == 1
        && current.active.bytes() < full_bytes / 2
        && !db.work.reclaims()
}

/// Claims the last level for a table of the expiring keyspace. `None` if the table belongs into
/// level 0.
fn claim_for(db: &Arc<DbState>, table: &LiveTable) -> Option<Claimed> {
    let expiring = ExpiringKeyspace::of(db.files.options());
    let is_inside = expiring.holds(&table.info().properties);
    is_inside.then(|| claim_last_level(db, table.info()))?
}
