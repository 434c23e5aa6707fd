//! The versions that a transaction writes into the storage engine.

use super::{
    Machine,
    cursor::{Change, TxnOverlay},
    mvcc,
};
use crate::{
    env::{
        rare,
        task::{spawn, yield_now},
    },
    lsm::Batch,
    types::Revision,
};

/// The number of changes after which the applier yields.
const SLICE_CHANGES: usize = 1_024;

impl Machine {
    /// Writes the changes as versions at `revision`, their leases, and their order into the revision index. Then lets readers
    /// see them: all or none. Many changes are written in slices, which stay invisible because every read names a revision.
    pub(super) async fn write(&mut self, changes: TxnOverlay, revision: Revision) {
        if changes.is_empty() {
            return;
        }
        let slice = rare::bound("the changes of a turn", SLICE_CHANGES, 2);
        if self.unyielded >= SLICE_CHANGES {
            self.unyielded = 0;
            yield_now().await;
        }
        self.batch.clear();
        for (number, (key, change)) in changes.iter().enumerate() {
            if number > 0 && number.is_multiple_of(slice) {
                self.db.write(&self.batch);
                self.batch.clear();
                yield_now().await;
            }
            put_change(&mut self.batch, key, change, revision);
            put_place(&mut self.batch, key, change, revision);
        }
        self.db.write(&self.batch);
        self.unyielded += changes.len();
        self.recent.add(&changes, revision);
        self.latest.update(&changes);
        self.state.revision = revision;
        self.view.send_modify(|view| view.revision = revision);
        if changes.len() > slice {
            spawn(drop_in_slices(changes));
        }
    }
}

/// Frees many changes without blocking the thread.
async fn drop_in_slices(changes: TxnOverlay) {
    let mut changes = changes.into_iter();
    while changes.nth(SLICE_CHANGES).is_some() {
        yield_now().await;
    }
}

/// Writes a change as a version, and the lease of its key.
pub(super) fn put_change(batch: &mut Batch, key: &[u8], change: &Change, revision: Revision) {
    let Change {
        operation,
        to,
        lease_before,
    } = change;
    let stored = mvcc::stored_key(key);
    match to {
        Some(kv) => batch.put(&stored, revision, &mvcc::encode_record(kv, *operation)),
        None => batch.delete(&stored, revision),
    }
    let lease = to.as_ref().map_or(0, |kv| kv.lease);
    for (attached, value) in mvcc::attachments(key, [*lease_before, lease]) {
        match value {
            Some(value) => batch.put(&attached, revision, value),
            None => batch.delete(&attached, revision),
        }
    }
}

/// Writes the place of a change into the revision index.
pub(super) fn put_place(batch: &mut Batch, key: &[u8], change: &Change, revision: Revision) {
    batch.put(&mvcc::index_key(revision, change.operation), revision, key);
}
