//! Beginning with the history of another store.
//!
//! The changes are written as transactions would have written them, with the revisions and versions that the other store
//! gave them. What compaction has left of older revisions is there too: the last version of each key, without its place in
//! the revision index. So the engine has the same contents as after the same requests and compactions.
//!
//! The import counts as the first entry of the log. Its content is the digest of the history, which thereby becomes part of
//! the state's hash.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use crate::{
    AuthStore, CarriedState, ChangeEvent, GrantedLease, ImportedUsers, KeyRange, Machine,
    MachineError, Members, MirrorSource, MirrorState, Refusal, RestoredState, VERSION,
    config::Limits,
    env::{Disk, rare},
    kv::{
        cursor::{Change, Cursor, TxnOverlay},
        write_batch::{ValueSource, put_change, put_place},
    },
    lsm::{Db, ValuePart},
    raft::{Base, Membership},
    state::{FIRST_REVISION, origin::Origin},
    types::{LogPosition, Revision},
};

/// The position of the import in the log.
const IMPORTED_AT: LogPosition = LogPosition { term: 1, index: 1 };

/// The size of the changes after which the engine may flush or delay the import, in bytes.
const BATCH_BYTES: usize = 64 << 10;

/// An empty state machine that is receiving a history. Nothing is valid before [`Self::finish`].
pub struct StateImport {
    machine: Machine,
    /// The compacted revision of the history.
    compacted: Revision,
    /// The revision of the last change, and its place there.
    last: (Revision, u32),
    /// The keys that are attached to leases.
    attached: BTreeMap<Bytes, i64>,
    /// The size of the changes since the engine last had time for its work, in bytes.
    unsettled_bytes: usize,
}

impl StateImport {
    /// Begins an import into an empty directory. Revisions before `compacted` will not be readable.
    pub async fn begin(
        disk: Arc<dyn Disk>,
        dir: &str,
        limits: &Limits,
        compacted: Revision,
    ) -> Result<StateImport, MachineError> {
        let machine = Machine::open(disk, dir, limits).await?;
        assert_eq!(machine.applied().index, 0, "the state machine is empty");
        // Superseded versions before it are not written to disk at all.
        machine.db().set_gc_watermark(compacted);
        Ok(StateImport {
            machine,
            compacted,
            last: (FIRST_REVISION, u32::MAX),
            attached: BTreeMap::new(),
            unsettled_bytes: 0,
        })
    }

    /// Adds a change, number `operation` of its revision. Panics if it does not follow the last one.
    pub async fn add_change(
        &mut self,
        event: ChangeEvent,
        operation: u32,
    ) -> Result<(), MachineError> {
        let ChangeEvent { revision, key, kv } = event;
        assert!(self.last < (revision, operation), "changes are in order");
        self.last = (revision, operation);
        let lease = kv.as_ref().map_or(0, |kv| kv.lease);
        let lease_before = match lease {
            0 => self.attached.remove(&key),
            // A copy, because the key may share the memory of much more.
            _ => self.attached.insert(Bytes::copy_from_slice(&key), lease),
        };
        let change = Change {
            operation,
            to: kv,
            lease_before: lease_before.unwrap_or(0),
        };
        self.unsettled_bytes += put_change(
            self.machine.db(),
            &key,
            &change,
            revision,
            ValueSource::Transient,
        );
        if revision >= self.compacted {
            self.unsettled_bytes += put_place(self.machine.db(), &key, &change, revision);
        }
        match self.unsettled_bytes >= rare::bound("a batch of an import", BATCH_BYTES, 64) {
            true => self.settle().await,
            false => Ok(()),
        }
    }

    /// Records that the history has reached a revision that changed no key.
    #[doc(hidden)]
    pub fn reach(&mut self, revision: Revision) {
        self.last = self.last.max((revision, 0));
    }

    /// Adds a lease.
    pub fn add_lease(&mut self, id: i64, lease: GrantedLease) -> Result<(), Refusal> {
        self.machine.state.leases.import(id, lease)
    }

    /// Lets keys have deadlines. No lease may have one of their ids.
    #[doc(hidden)]
    pub fn enable_deadlines(&mut self) {
        self.machine.state.leases.has_deadlines = true;
    }

    /// Makes the cluster a mirror of the store that has this history.
    #[doc(hidden)]
    pub fn make_mirror(&mut self, source: MirrorSource) {
        self.machine.state.mirror = MirrorState::of(Some(source));
    }

    /// Sets the users and roles.
    pub fn set_users(&mut self, users: ImportedUsers) -> Result<(), Refusal> {
        let auth = AuthStore::imported(users).map_err(Refusal::Auth)?;
        Arc::make_mut(&mut self.machine.state.settings).auth = auth;
        Ok(())
    }

    /// Completes the state, durably: it belongs to a cluster of these founders, and `digest` identifies the history. Returns
    /// the base of the log that continues it, the number of keys, and the last revision.
    pub async fn finish(
        mut self,
        founders: &Members,
        digest: &[u8],
    ) -> Result<(Base, u64, Revision), MachineError> {
        self.end_history(digest).await?;
        let machine = &mut self.machine;
        let membership = Membership::of_voters(founders.iter().map(|member| member.id));
        machine.found(&membership, founders);
        machine.state.begin_cluster(false);
        let revision = machine.state.revision;
        let keys = count_keys(machine).await?;
        machine.storage.freeze(&machine.state).await?;
        machine.db().flush().await?;
        let base = Base {
            at: IMPORTED_AT,
            membership,
        };
        Ok((base, keys, revision))
    }

    /// Completes the history as that of a lost cluster, whose clients may have seen later revisions.
    #[doc(hidden)]
    pub async fn finish_as_lost(mut self, digest: &[u8]) -> Result<RestoredState, MachineError> {
        self.end_history(digest).await?;
        let machine = self.machine;
        Ok(RestoredState::of(machine))
    }

    /// Makes the history the first entry of the log.
    async fn end_history(&mut self, digest: &[u8]) -> Result<(), MachineError> {
        self.settle().await?;
        let state = &mut self.machine.state;
        // The changes of the last revisions may have been deletions, which a compaction has removed.
        state.revision = self.last.0.max(self.compacted);
        state.compacted = self.compacted;
        state.version = VERSION;
        state.origin = Origin::ETCD;
        // An earlier release makes leases of the same file, and so another state.
        let outcome: &[u8] = if state.leases.has_deadlines() {
            b"deadlines"
        } else {
            b""
        };
        state.advance(IMPORTED_AT, 0, digest, outcome);
        state.revision_times.record(0, state.revision);
        Ok(())
    }

    /// Completes the state, durably, as that of a node of release 0.1. Returns the number of keys.
    #[doc(hidden)]
    pub async fn finish_carried_over(mut self, state: &CarriedState) -> Result<u64, MachineError> {
        self.settle().await?;
        let machine = &mut self.machine;
        machine.state = state.to_state();
        machine.storage.freeze(&machine.state).await?;
        machine.db().flush().await?;
        count_keys(machine).await
    }

    /// Returns the storage engine, so that its background work can be observed.
    #[doc(hidden)]
    pub fn engine(&self) -> Db {
        self.machine.db().clone()
    }

    async fn settle(&mut self) -> Result<(), MachineError> {
        self.unsettled_bytes = 0;
        self.machine.settle().await
    }
}

/// Counts the keys at the last revision.
async fn count_keys(machine: &Machine) -> Result<u64, MachineError> {
    let nothing = TxnOverlay::new();
    let all = KeyRange::all();
    let mut cursor = Cursor::new(
        machine.db().into(),
        &nothing,
        &all,
        machine.state.revision,
        ValuePart::Head,
    );
    while cursor.next().await?.is_some() {}
    Ok(cursor.reads())
}
