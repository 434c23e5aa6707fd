//! The versions that a transaction writes into the storage engine.

use super::{
    cursor::{Change, TxnOverlay},
    mvcc,
};
use crate::{
    Machine,
    env::{
        rare,
        task::{spawn, yield_now},
    },
    lsm::Db,
    types::Revision,
};

/// The number of changes after which the applier yields.
const SLICE_CHANGES: usize = 1_024;

impl Machine {
    /// Writes the changes as versions at `revision`, their leases, and their order into the revision index. Then lets readers
    /// see them: all or none. Many changes are written in slices, which stay invisible because every read names a revision.
    pub(crate) async fn write(&mut self, changes: TxnOverlay, revision: Revision) {
        if changes.is_empty() {
            return;
        }
        let slice = rare::bound("the changes of a turn", SLICE_CHANGES, 2);
        if self.unyielded >= SLICE_CHANGES {
            self.unyielded = 0;
            yield_now().await;
        }
        for (number, (key, change)) in changes.iter().enumerate() {
            if number > 0 && number.is_multiple_of(slice) {
                yield_now().await;
            }
            put_change(&self.db, key, change, revision);
            put_place(&self.db, key, change, revision);
        }
        self.unyielded += changes.len();
        self.show(&changes, revision);
        if changes.len() > slice {
            spawn(drop_in_slices(changes));
        }
    }

    /// Lets readers and watches see a revision whose changes are in the engine.
    pub(super) fn show(&mut self, changes: &TxnOverlay, revision: Revision) {
        self.recent.add(changes, revision);
        self.latest.update(changes);
        self.state.revision = revision;
        self.view.send_modify(|view| view.revision = revision);
        if self.state.leases.has_deadlines() {
            let stored = changes.values().flat_map(|change| &change.to);
            stored.for_each(|kv| self.caches.deadlines.record(kv.lease));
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

/// Writes a change as a version, and the lease of its key. Returns their size in bytes.
pub(crate) fn put_change(db: &Db, key: &[u8], change: &Change, revision: Revision) -> usize {
    let Change {
        operation,
        to,
        lease_before,
    } = change;
    let stored = mvcc::stored_key(key);
    let mut bytes = match to {
        Some(kv) => {
            let head = mvcc::record_head(kv, *operation);
            db.write_joined(&stored, revision, Some([&head, &kv.value]))
        }
        None => db.write_joined(&stored, revision, None),
    };
    let lease = to.as_ref().map_or(0, |kv| kv.lease);
    for (attached, value) in mvcc::attachments(key, [*lease_before, lease]) {
        bytes += db.write_joined(&attached, revision, value.map(|value| [value, &[]]));
    }
    bytes
}

/// Writes the place of a change into the revision index. Returns its size in bytes.
pub(crate) fn put_place(db: &Db, key: &[u8], change: &Change, revision: Revision) -> usize {
    let place = mvcc::index_key(revision, change.operation);
    db.write_joined(&place, revision, Some([key, &[]]))
}
