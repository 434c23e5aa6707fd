//! The versions that a transaction writes into the storage engine.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    change_counts::ChangeCounts,
    cursor::{Change, TxnOverlay},
    deletions::PlannedWrites,
    latest_keys::LatestKeys,
    mvcc,
    scan_turns::Slices,
    sequence::sequence_writes_max,
    sliced_deletions,
    txn::{Stop, TxnPlan, plan},
};
use crate::{
    Bounds, KeyRange, KeyValue, MachineError, SEPARATE_VALUE_BYTES, Txn,
    env::{
        rare,
        task::{spawn, yield_now},
    },
    lsm::Db,
    read::{publisher::ViewPublisher, reader::View},
    state::State,
    types::Revision,
};

/// The number of changes after which the applier yields.
const SLICE_CHANGES: usize = 1_024;

/// The origin of the values that are written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueSource {
    /// Entries that stay in memory until their changes are flushed. The engine refers to their large values.
    Log,
    /// Buffers that the engine must not keep alive.
    Transient,
}

/// Plans and writes the changes of keys. It knows the keys that it wrote last, and yields between slices of its work.
pub(crate) struct KeyWriter {
    /// The keys that were written last, for the next writes.
    latest: LatestKeys,
    /// The number of changes that were written since the applier has yielded for them.
    unyielded: usize,
    /// The origin of all values.
    pub source: ValueSource,
    /// The size of the entries since the last revision.
    pub entry_bytes: usize,
    counts: Arc<ChangeCounts>,
}

impl KeyWriter {
    /// Creates a writer that knows no keys.
    pub fn new(counts: Arc<ChangeCounts>) -> Self {
        KeyWriter {
            counts,
            latest: LatestKeys::new(),
            unyielded: 0,
            source: ValueSource::Transient,
            entry_bytes: 0,
        }
    }

    /// Returns a key that was written recently, with an empty value; `None` if it must be read from the engine.
    pub fn latest(&self, key: &Bytes) -> Option<KeyValue> {
        self.latest.get(key)
    }

    /// Forgets the keys that were written last. To be called when the engine has other contents.
    pub fn forget_keys(&mut self) {
        self.latest.clear();
    }

    /// Evaluates a transaction at the revision of the state. Nothing is written.
    pub async fn plan(
        &self,
        db: &Db,
        state: &State,
        bounds: &Bounds,
        txn: &Txn,
    ) -> Result<TxnPlan, Stop> {
        let view = View::of(state);
        let latest = Some(&self.latest);
        plan(
            db.into(),
            latest,
            view,
            bounds,
            &state.leases,
            txn,
            Slices::default(),
        )
        .await
    }

    /// Writes the changes as versions at `revision`, their leases, and their order into the revision index. Then lets readers
    /// see them: all or none. Many changes are written in slices, which stay invisible because every read names a revision.
    /// After an error a part of them may be written.
    pub async fn write(
        &mut self,
        db: &Db,
        state: &mut State,
        publisher: &ViewPublisher,
        writes: PlannedWrites,
        revision: Revision,
    ) -> Result<(), MachineError> {
        if writes.count() == 0 {
            return Ok(());
        }
        let slice = rare::bound("the changes of a turn", SLICE_CHANGES, 2);
        if self.unyielded >= SLICE_CHANGES {
            self.unyielded = 0;
            yield_now().await;
        }
        for (number, (key, change)) in writes.changes.iter().enumerate() {
            if number > 0 && number.is_multiple_of(slice) {
                yield_now().await;
            }
            put_change(db, key, change, revision, self.source);
            put_place(db, key, change, revision);
        }
        let mut spans = Vec::new();
        if !writes.sliced.is_empty() {
            spans = Box::pin(sliced_deletions::write(db, &writes, revision)).await?;
        }
        self.counts.add(&writes.changes, writes.count());
        let changes = writes.changes;
        self.unyielded += changes.len();
        self.show(state, publisher, &changes, &spans, revision);
        if changes.len() > slice {
            spawn(drop_in_slices(changes));
        }
        Ok(())
    }

    /// Writes the steps of a sequence, each at the next revision, and lets readers see them. `count` is the number of steps
    /// in the request, with those that change nothing.
    pub async fn write_steps(
        &mut self,
        db: &Db,
        state: &mut State,
        publisher: &ViewPublisher,
        steps: &[TxnOverlay],
        count: usize,
    ) {
        // Nothing is awaited from the first write on, so the entry is applied wholly or not at all.
        self.unyielded += count;
        if self.unyielded >= sequence_writes_max() {
            self.unyielded = 0;
            yield_now().await;
        }
        for changes in steps {
            let revision = state.revision + 1;
            self.write_revision(db, state, publisher, (revision, changes), &[]);
        }
    }

    /// Writes the changes of a revision without a pause, and lets readers see it. The `spans` have those of its keys whose
    /// events are read from the engine.
    pub fn write_revision(
        &mut self,
        db: &Db,
        state: &mut State,
        publisher: &ViewPublisher,
        (revision, changes): (Revision, &TxnOverlay),
        spans: &[KeyRange],
    ) {
        for (key, change) in changes {
            put_change(db, key, change, revision, self.source);
            put_place(db, key, change, revision);
        }
        self.counts.add(changes, changes.len() as u64);
        self.show(state, publisher, changes, spans, revision);
    }

    /// Lets readers and watches see a revision whose changes are in the engine. The `spans` have its sliced deletions.
    fn show(
        &mut self,
        state: &mut State,
        publisher: &ViewPublisher,
        changes: &TxnOverlay,
        spans: &[KeyRange],
        revision: Revision,
    ) {
        let entry_bytes = std::mem::take(&mut self.entry_bytes);
        if spans.is_empty() {
            publisher.recent().add(changes, revision, entry_bytes);
            self.latest.update(changes);
        } else {
            publisher.recent().pass(changes, spans, revision);
            self.latest.clear();
        }
        state.revision = revision;
        publisher.update(|view| view.revision = revision);
        if state.leases.has_deadlines() {
            let stored = changes.values().flat_map(|change| &change.to);
            stored.for_each(|kv| publisher.deadlines().record(kv.lease));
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
pub(crate) fn put_change(
    db: &Db,
    key: &[u8],
    change: &Change,
    revision: Revision,
    source: ValueSource,
) -> usize {
    let Change {
        operation,
        to,
        lease_before,
    } = change;
    let stored = mvcc::stored_key(key);
    let mut bytes = match to {
        Some(kv) => {
            let head = mvcc::record_head(kv, *operation);
            put_record(db, &stored, revision, (&head, &kv.value), source)
        }
        None => db.write_joined(&stored, revision, None),
    };
    let lease = to.as_ref().map_or(0, |kv| kv.lease);
    for (attached, value) in mvcc::attachments(key, [*lease_before, lease]) {
        bytes += db.write_joined(&attached, revision, value.map(|value| [value, &[]]));
    }
    bytes
}

/// Writes a version of any keyspace, from a snapshot.
pub(crate) fn put_received(db: &Db, stored: &[u8], seq: Revision, value: Option<&Bytes>) {
    match value.and_then(|value| mvcc::split_record(stored, value)) {
        Some((head, own)) => put_record(db, stored, seq, (head, &own), ValueSource::Transient),
        None => db.write_joined(stored, seq, value.map(|value| [&value[..], &[]])),
    };
}

/// Writes a user's value behind its numbers. A large one stays apart from them, so that the engine notices if it is repeated.
fn put_record(
    db: &Db,
    stored: &[u8],
    seq: Revision,
    (head, value): (&[u8], &Bytes),
    source: ValueSource,
) -> usize {
    match source {
        _ if value.len() < SEPARATE_VALUE_BYTES => {
            db.write_joined(stored, seq, Some([head, value]))
        }
        ValueSource::Log => db.write_shared(stored, seq, head, value),
        ValueSource::Transient => {
            db.write_shared(stored, seq, head, &Bytes::copy_from_slice(value))
        }
    }
}

/// Writes the place of a change into the revision index. Returns its size in bytes.
pub(crate) fn put_place(db: &Db, key: &[u8], change: &Change, revision: Revision) -> usize {
    let place = mvcc::index_key(revision, change.operation);
    db.write_joined(&place, revision, Some([key, &[]]))
}
