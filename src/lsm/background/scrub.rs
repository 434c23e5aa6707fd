//! The scrub: all tables are read and checked continuously, at a limited rate. It finds damage that
//! no reader has met while there is still a good copy elsewhere.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use super::state::DbState;
use crate::{
    env::task::select,
    lsm::{
        table::{Finding, VerifyReport},
        version::LiveTable,
        yielding::Yielder,
    },
};

/// The pause between two passes. The rate alone would have a tiny store read thousands of times a second.
const PASS_PAUSE: Duration = Duration::from_millis(200);

/// Checks one table after another, from old to new, and starts again at the end.
pub(super) async fn run(db: Arc<DbState>) {
    let mut changes = db.work.changes.subscribe();
    let mut last_id = 0;
    while !db.work.is_closed() {
        changes.borrow_and_update();
        match next(&db, last_id) {
            Some(table) => {
                last_id = table.info().id;
                // A removed table keeps its space for as long as it is checked.
                select! {
                    biased;
                    () = scrub(&db, &table) => {}
                    _ = changes.wait_for(|()| db.work.is_closed() || !is_live(&db, last_id)) => {}
                }
            }
            None if last_id > 0 => {
                last_id = 0;
                db.work.clock.sleep(PASS_PAUSE).await;
            }
            // There are no tables.
            None => _ = changes.changed().await,
        }
    }
}

/// The oldest table that is newer than the one of this id.
fn next(db: &DbState, last_id: u64) -> Option<Arc<LiveTable>> {
    let current = db.versions.load();
    let newer = current.version.tables();
    newer
        .filter(|table| table.info().id > last_id)
        .min_by_key(|table| table.info().id)
        .cloned()
}

fn is_live(db: &DbState, id: u64) -> bool {
    let current = db.versions.load();
    current.version.tables().any(|table| table.info().id == id)
}

async fn scrub(db: &DbState, table: &LiveTable) {
    let mut report = VerifyReport::default();
    let mut yielder = Yielder::new(Some(&db.work.pool.scrub_rate));
    table.check(&mut report, &mut yielder).await;
    if db.work.is_closed() {
        return;
    }
    let counters = &db.work.counters;
    counters.scrubbed_tables.fetch_add(1, Ordering::Relaxed);
    counters
        .scrubbed_bytes
        .fetch_add(report.bytes, Ordering::Relaxed);
    for finding in &report.findings {
        if db.work.add_finding(finding) {
            counters.damaged.fetch_add(1, Ordering::Relaxed);
            let Finding {
                file, offset, what, ..
            } = finding;
            tracing::error!(file, offset, what, "table is corrupt");
        }
    }
}
