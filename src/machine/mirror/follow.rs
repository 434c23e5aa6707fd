//! The writing of a source's revisions, with the numbers that the source gave them.
//!
//! etcd can change a key twice in one revision. The last change counts, and a deletion only if the key existed before the revision.
//!
//! A large revision has an entry of its own, and consists nearly all of deletions. They are written as in `kv/sliced_deletions`: a slice
//! at a time, invisibly, and with flushes in between.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{FollowedRevisions, RevisionChanges, SourceKind};
use crate::{
    Expiry, KeyRange, Machine, MachineError,
    env::{rare, task::yield_now},
    kv::{
        cursor::{Change, TxnOverlay},
        mvcc,
        write_batch::{ValueSource, put_change, put_place},
    },
    lsm::ValuePart,
    types::LogPosition,
};

/// The number of changes after which other tasks run, and from which on the deletions of a revision are not kept in memory.
const SLICE_CHANGES: usize = 1_024;

/// The lease of each key that an entry has changed so far; `None` if it has deleted the key.
type EarlierChanges = BTreeMap<Bytes, Option<i64>>;

/// A revision before it is written.
struct PlannedRevision<'a> {
    source: &'a RevisionChanges,
    /// The changes that are in memory.
    changes: TxnOverlay,
    /// True if the deletions of other keys are not among them.
    is_sliced: bool,
    /// True if the revision deletes a key and creates it again.
    recreates: bool,
}

fn slice_changes() -> usize {
    rare::bound("a slice of a followed revision", SLICE_CHANGES, 2)
}

impl Machine {
    /// Writes the revisions of the entry at `at`, and lets readers see them. After an error none is visible.
    pub(super) async fn follow(
        &mut self,
        at: LogPosition,
        kind: SourceKind,
        followed: &FollowedRevisions,
    ) -> Result<(), MachineError> {
        self.leave_partial_snapshot().await?;
        let mut earlier = EarlierChanges::new();
        let mut planned = Vec::with_capacity(followed.revisions.len());
        for source in &followed.revisions {
            let is_sliced = followed.revisions.len() == 1 && source.count > slice_changes() as u64;
            let revision = self.plan_revision(at, source, is_sliced, &earlier).await?;
            for (key, change) in &revision.changes {
                earlier.insert(key.clone(), change.to.as_ref().map(|kv| kv.lease));
            }
            if is_sliced {
                self.write_deletions(at, &revision).await?;
            }
            planned.push(revision);
        }

        // Nothing is awaited from here on, so the entry is applied wholly or not at all.
        self.take_leases_of(kind, &followed.leases, &planned);
        for revision in &planned {
            // Counts that follow from the events in memory would take a key that is created again for a further one.
            let passes = revision.is_sliced || revision.recreates;
            let spans = passes.then(KeyRange::all);
            self.writer.write_revision(
                self.storage.db(),
                &mut self.state,
                &self.publisher,
                (revision.source.revision, &revision.changes),
                spans.as_slice(),
            );
        }
        let gap = followed.through - self.state.revision;
        self.state.revision = followed.through;
        (self.publisher.recent().dispatcher).dispatch(&TxnOverlay::new(), followed.through);
        self.change_source(|source| {
            source.gap = gap + if planned.is_empty() { source.gap } else { 0 };
            source.followed_ms = followed.wall_ms;
        });
        Ok(())
    }

    /// Returns the last change of each key in a revision. If that `is_sliced`, only keys with a put are included.
    async fn plan_revision<'a>(
        &self,
        at: LogPosition,
        source: &'a RevisionChanges,
        is_sliced: bool,
        earlier: &EarlierChanges,
    ) -> Result<PlannedRevision<'a>, MachineError> {
        let mut changes = TxnOverlay::new();
        let mut recreates = false;
        for (operation, event) in (0..).zip(source.events()) {
            let event = event.map_err(|error| MachineError::Command { at, error })?;
            if (operation as usize + 1).is_multiple_of(slice_changes()) {
                yield_now().await;
            }
            if is_sliced && event.kv.is_none() && !changes.contains_key(&event.key) {
                continue;
            }
            let before = match earlier.get(&event.key) {
                Some(lease) => *lease,
                None => self.stored_lease(&event.key).await?,
            };
            if before.is_none() && event.kv.is_none() {
                changes.remove(&event.key);
                continue;
            }
            recreates |= before.is_some() && event.is_creation();
            let change = Change {
                operation,
                to: event.kv,
                lease_before: before.unwrap_or(0),
            };
            changes.insert(event.key, change);
        }
        Ok(PlannedRevision {
            source,
            changes,
            is_sliced,
            recreates,
        })
    }

    /// Writes the deletions of a revision that are not in memory.
    async fn write_deletions(
        &mut self,
        at: LogPosition,
        planned: &PlannedRevision<'_>,
    ) -> Result<(), MachineError> {
        self.storage.record_slow_entry();
        let state_before = self.state.encode();
        let revision = planned.source.revision;
        for (operation, event) in (0..).zip(planned.source.events()) {
            let event = event.map_err(|error| MachineError::Command { at, error })?;
            if event.kv.is_none()
                && !planned.changes.contains_key(&event.key)
                && let Some(lease) = self.stored_lease(&event.key).await?
            {
                let change = Change::deletion(operation, lease);
                let source = ValueSource::Transient;
                put_change(self.db(), &event.key, &change, revision, source);
                put_place(self.db(), &event.key, &change, revision);
            }
            if (operation as usize + 1).is_multiple_of(slice_changes()) {
                if self.db().wants_freeze() || rare::buggify("flush amid a deletion") {
                    self.db().freeze(state_before.clone()).await?;
                }
                yield_now().await;
            }
        }
        Ok(())
    }

    /// Returns the lease of a key before the entry, or 0; `None` if the key does not exist.
    async fn stored_lease(&self, key: &Bytes) -> Result<Option<i64>, MachineError> {
        let stored = match self.writer.latest(key) {
            Some(kv) => Some(kv),
            None => mvcc::read(self.db().into(), key, self.state.revision, ValuePart::Head).await?,
        };
        Ok(stored.map(|kv| kv.lease))
    }

    /// Makes sure that the leases of these keys exist. One that is not `granted` has ended, and gets a placeholder without a duration.
    fn take_leases_of(
        &mut self,
        kind: SourceKind,
        granted: &[(i64, u64)],
        planned: &[PlannedRevision<'_>],
    ) {
        let leases = &mut self.state.leases;
        for (id, ttl_s) in granted {
            leases.adopt(*id, *ttl_s);
        }
        let changes = planned.iter().flat_map(|it| it.changes.values());
        for id in changes.filter_map(|it| Some(it.to.as_ref()?.lease)) {
            if leases.can_have_keys(id) {
                continue;
            }
            let is_deadline = kind == SourceKind::Sisyphus && Expiry::of(id).is_some();
            if is_deadline && leases.enable_deadlines().is_ok() {
                self.publisher.update(|view| view.has_deadlines = true);
            } else {
                leases.adopt(id, 0);
            }
        }
        self.publisher.show_leases(&self.state);
    }
}
