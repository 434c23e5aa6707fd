//! Background work: flushes, compactions, the scrub, and the committer, which applies their
//! changes.
//!
//! [`DbState`] is the state of an open database in three parts: the memtables and tables that
//! readers see ([`VersionSet`]), the control of writers (`write_stall`), and the state of the
//! background work (`work`). Flushes and compactions build new tables on their own and send them to
//! the committer (`commit`), which writes the manifest and then swaps the super-version, one change
//! at a time.
//!
//! Workers that meet a disk error retry (`retry`). Writers that are faster than flushes and
//! compactions are slowed down, and in the end wait (`write_stall`). Until then compactions leave
//! the disk to writers (`pacing`). Databases that share a disk also share these limits (`pool`).
//!
//! # Invariants
//! 1. The committer alone changes the set of tables.
//! 2. An edit is durable before readers see the change, and before a file is removed.
//! 3. Two compactions in progress have no level and key in common (`job`).
//! 4. A change that began before a restore is discarded.

mod commit;
mod compact;
mod counters;
mod flush;
mod job;
mod pacing;
mod pool;
mod purge;
mod requests;
mod retry;
mod scrub;
mod state;
mod work;
mod write_stall;

use std::sync::Arc;

use bytes::Bytes;

use super::{
    manifest::Manifest,
    version::{Files, Version, VersionSet},
};
use crate::env::{
    rare,
    task::{Tasks, channel, watch},
};
use requests::REQUESTS_MAX;
use state::guarded;
use work::WorkState;
use write_stall::WriteStall;

pub use write_stall::StallCounts;

pub(crate) use counters::Counters;
pub(crate) use pool::WorkerPool;
pub(crate) use requests::{CommittedState, VersionChange};
pub(crate) use state::DbState;

/// Starts the background work of a database that was opened. It ends when the tasks are dropped.
pub(crate) fn start(
    files: Files,
    version: Version,
    manifest: Manifest,
    changes: watch::Sender<()>,
    metadata: Bytes,
) -> (Arc<DbState>, Tasks) {
    let options = files.options().clone();
    let (requests, receiver) = channel(rare::bound("requests of workers", REQUESTS_MAX, 1));
    let share = Arc::clone(files.share());
    let pool = share.workers(&options);
    let db = Arc::new(DbState {
        files: Arc::new(files),
        versions: VersionSet::new(version, options.memtable_bytes, share, metadata),
        filters: Default::default(),
        write_stall: WriteStall::default(),
        work: Arc::new(WorkState::new(&options, pool, changes, requests)),
    });
    db.update_write_stall();
    let mut tasks = Tasks::default();
    let clone = || Arc::clone(&db);
    tasks.spawn(guarded(clone(), commit::run(clone(), manifest, receiver)));
    tasks.spawn_background(guarded(clone(), flush::run(clone())));
    for _ in 0..options.compactions_max.max(1) {
        tasks.spawn_background(guarded(clone(), compact::run(clone())));
    }
    if options.scrub_bytes_per_second > 0 {
        tasks.spawn_background(guarded(clone(), scrub::run(clone())));
    }
    (db, tasks)
}
