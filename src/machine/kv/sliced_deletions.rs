//! The writing of deletions whose keys are not in memory.
//!
//! Their keys are read again at the revision before, a slice at a time, and a full memtable is flushed between two slices. Such a
//! flush has the state from before the entry, and versions of a revision that this state has not reached. Nothing shows them,
//! because every read, snapshot and digest names a revision. After a crash the entry is applied again, finds the same keys, and
//! writes the same versions.

use bytes::Bytes;

use super::{
    cursor::{Change, Cursor, TxnOverlay},
    deletions::{CHANGE_BYTES, DeletedRanges, DeletionScope, PlannedWrites, SlicedDeletion},
    write_batch::{ValueSource, put_change, put_place},
};
use crate::{
    KeyRange, MachineError, RangeEnd,
    bounds::deletion_bytes,
    env::{rare, task::yield_now},
    lease::attached_keys::AttachedKeys,
    lsm::{Db, ValuePart},
    types::{Revision, key_after},
};

/// The memory of the changes at which a slice ends, in bytes.
const SLICE_BYTES: usize = 128 << 10;

/// Consecutive keys of a deletion, each with its lease.
#[derive(Default)]
struct Slice {
    keys: Vec<(Bytes, i64)>,
    bytes: usize,
}

impl Slice {
    fn add(&mut self, key: Bytes, lease: i64) {
        self.bytes += CHANGE_BYTES + key.len();
        self.keys.push((key, lease));
    }

    fn is_full(&self) -> bool {
        self.bytes >= deletion_bytes(SLICE_BYTES)
    }
}

/// The writer of the sliced deletions of one revision.
struct SliceWriter<'a> {
    db: &'a Db,
    revision: Revision,
    /// The encoded state before the entry.
    state_before: &'a Bytes,
    /// The changes of the revision that are in memory.
    changes: &'a TxnOverlay,
    /// The ranges of the deletions that were written.
    deleted: DeletedRanges,
}

/// Writes the sliced deletions at `revision`. Returns a range for each, from its first key to its last. After an error a part of
/// them may be written.
pub(super) async fn write(
    db: &Db,
    writes: &PlannedWrites,
    revision: Revision,
) -> Result<Vec<KeyRange>, MachineError> {
    let mut writer = SliceWriter {
        db,
        revision,
        state_before: &writes.state_before,
        changes: &writes.changes,
        deleted: DeletedRanges::default(),
    };
    let mut spans = Vec::with_capacity(writes.sliced.len());
    for deletion in &writes.sliced {
        spans.push(writer.write(deletion).await?);
        if let DeletionScope::Range(keys) = &deletion.keys {
            writer.deleted.add(keys);
        }
    }
    Ok(spans)
}

impl SliceWriter<'_> {
    async fn write(&self, deletion: &SlicedDeletion) -> Result<KeyRange, MachineError> {
        let mut operation = deletion.operation;
        let mut first = None;
        let mut next = Bytes::new();
        loop {
            let slice = self.read(&deletion.keys, &next).await?;
            for (key, lease) in &slice.keys {
                let change = Change::deletion(operation, *lease);
                put_change(self.db, key, &change, self.revision, ValueSource::Transient);
                put_place(self.db, key, &change, self.revision);
                operation += 1;
            }
            if let Some((last, _)) = slice.keys.last() {
                first.get_or_insert_with(|| slice.keys[0].0.clone());
                next = key_after(last).into();
            }
            if self.db.wants_freeze() || rare::buggify("flush amid a deletion") {
                rare::probe("a part of a deletion was flushed");
                self.db.freeze(self.state_before.clone()).await?;
            }
            yield_now().await;
            if !slice.is_full() {
                let start = first.unwrap_or_default();
                let end = RangeEnd::Before(next);
                return Ok(KeyRange { start, end });
            }
        }
    }

    /// Reads the keys from `next` on. Each slice has a cursor of its own, which would otherwise keep flushed memtables.
    async fn read(&self, keys: &DeletionScope, next: &Bytes) -> Result<Slice, MachineError> {
        let before = self.revision - 1;
        let mut slice = Slice::default();
        match keys {
            DeletionScope::Range(keys) => {
                let rest = KeyRange {
                    start: next.max(&keys.start).clone(),
                    end: keys.end.clone(),
                };
                let cursor =
                    Cursor::new(self.db.into(), self.changes, &rest, before, ValuePart::Head);
                let mut cursor = cursor.without(&self.deleted);
                while !slice.is_full()
                    && let Some(hit) = cursor.next().await?
                {
                    let kv = hit.decode()?;
                    slice.add(kv.key, kv.lease);
                }
            }
            DeletionScope::Lease(id) => {
                let mut attached = AttachedKeys::from(self.db.into(), *id, next, before);
                while !slice.is_full()
                    && let Some(key) = attached.next().await?
                {
                    slice.add(key, *id);
                }
            }
        }
        Ok(slice)
    }
}
