//! The committer: the only task that changes the set of tables. It takes changes one after another,
//! makes each durable by one edit of the manifest, and only then shows it to readers.

use std::sync::Arc;

use super::{
    requests::{CommitRequest, CommittedState, VersionChange},
    retry::Attempts,
    state::DbState,
    work::Worker,
};
use crate::{
    env::task::Receiver,
    lsm::{
        error::Result,
        manifest::{Edit, Manifest},
        version::{LiveTable, SuperVersion},
    },
};

/// Serves requests until one fails, or the database is closed.
pub(super) async fn run(
    db: Arc<DbState>,
    mut manifest: Manifest,
    mut requests: Receiver<CommitRequest>,
) {
    let attempts = Attempts::new(&db.work, Worker::Committer);
    while let Some(request) = requests.recv().await {
        let (change, done) = match request {
            CommitRequest::Change { change, done } => (change, done),
            CommitRequest::Close => return,
            CommitRequest::Read { done } => {
                let state = CommittedState {
                    catalog: manifest.catalog().clone(),
                    current: db.versions.load(),
                    reread: manifest.reread().await,
                };
                let _ = done.send(state);
                continue;
            }
        };
        let outcome = commit(&db, &mut manifest, &attempts, change).await;
        if let Err(error) = &outcome {
            db.work.fail(error.clone());
        }
        let failed = outcome.is_err();
        // The worker may have been dropped meanwhile.
        let _ = done.send(outcome);
        if failed {
            return;
        }
    }
}

async fn commit(
    db: &DbState,
    manifest: &mut Manifest,
    attempts: &Attempts,
    change: VersionChange,
) -> Result<bool> {
    let before = db.versions.load();
    if change.is_late(before.generation) {
        return Ok(false);
    }
    let edit = change.edit(&before, db.files.next_id());
    // From here on the manifest may name these tables, whether or not the attempt succeeds.
    change.added().iter().for_each(|(_, table)| table.keep());
    make_durable(manifest, attempts, &edit).await?;
    install(db, &edit, change);
    db.update_write_stall();
    // A table that only changes its level is both removed and added.
    let is_kept = |id| edit.added.iter().any(|(_, info)| info.id == id);
    let is_removed = |table: &&Arc<LiveTable>| {
        let id = table.info().id;
        edit.removed.contains(&id) && !is_kept(id)
    };
    let removed = before.version.tables().filter(is_removed);
    removed.for_each(|table| table.dispose());
    if let Some(metadata) = edit.metadata {
        db.versions.set_metadata(metadata);
    }
    db.work.wake();
    Ok(true)
}

/// Appends an edit to the manifest. After a failed append it is unknown whether the edit is on
/// disk, so a new manifest that contains it is written, as often as it takes.
async fn make_durable(manifest: &mut Manifest, attempts: &Attempts, edit: &Edit) -> Result<()> {
    let mut done = manifest.append(edit).await;
    while let Err(error) = done {
        if !attempts.fail(error.clone()).await {
            return Err(error);
        }
        done = manifest.rewrite().await;
    }
    attempts.succeed();
    Ok(())
}

/// Shows a durable change to readers.
fn install(db: &DbState, edit: &Edit, change: VersionChange) {
    let next_version =
        |current: &SuperVersion| Arc::new(current.version.edit(&edit.removed, change.added()));
    match &change {
        VersionChange::Flush { memtable, .. } => {
            db.versions.update(|current| {
                let flushed = current.frozen.remove(0);
                assert_eq!(
                    flushed.memtable.number(),
                    *memtable,
                    "memtables are flushed in the order of freezing"
                );
                current.version = next_version(current);
            });
        }
        VersionChange::Compaction { .. } => {
            db.versions.update(|current| {
                current.version = next_version(current);
            });
        }
        VersionChange::Restore { .. } => db.versions.replace_all(next_version),
    }
}
