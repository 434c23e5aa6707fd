//! The keys of a lease.

use bytes::Bytes;

use crate::{
    Access, KeyRange, MachineError, QueryError, Reader,
    auth::check_lease,
    kv::{
        deletions::{DeletionScope, PlannedWrites},
        keyspace::{Keyspace, StoredRange},
        mvcc,
        scan_turns::{ScanTurns, Slices},
    },
    lsm::ValuePart,
    read::attempts::ReadAttempts,
    types::Revision,
};

/// The keys of a lease at a revision, ascending. Other tasks run now and then while they are read.
pub(crate) struct AttachedKeys {
    range: StoredRange,
    /// The length of the lease's part of a stored key.
    prefix_bytes: usize,
    slices: Slices<'static>,
}

impl AttachedKeys {
    /// Begins at the first key.
    pub fn new(db: Keyspace<'_>, id: i64, at: Revision) -> Self {
        AttachedKeys::from(db, id, &[], at)
    }

    /// Begins at the first key that is not below `first`.
    pub fn from(db: Keyspace<'_>, id: i64, first: &[u8], at: Revision) -> Self {
        let (prefix, end) = mvcc::attached_range(id);
        let start = mvcc::attached_key(id, first);
        AttachedKeys {
            range: db.range([&start, &end], at, ValuePart::Whole),
            prefix_bytes: prefix.len(),
            slices: Slices::default(),
        }
    }

    /// Returns the next key.
    pub async fn next(&mut self) -> Result<Option<Bytes>, MachineError> {
        let Some((stored, _)) = self.range.next().await? else {
            return Ok(None);
        };
        if self.slices.ends_with(stored.len()) {
            self.slices.next().await;
        }
        Ok(Some(stored.slice(self.prefix_bytes..)))
    }

    /// Returns the keys until their memory reaches `bytes_max`. Few readers at a time hold such a list.
    async fn collect(
        mut self,
        turns: &ScanTurns,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, MachineError> {
        let (mut keys, mut slices) = (Vec::new(), Slices::taking(turns));
        while slices.all_bytes() < bytes_max
            && let Some(key) = self.next().await?
        {
            if slices.ends_with(size_of::<Bytes>() + key.len()) {
                slices.next().await;
            }
            keys.push(key);
        }
        Ok(keys)
    }
}

impl PlannedWrites {
    /// Adds the deletion of all keys that a lease has at a revision.
    pub async fn end_lease(
        &mut self,
        db: Keyspace<'_>,
        id: i64,
        at: Revision,
    ) -> Result<(), MachineError> {
        let keys = DeletionScope::Lease(id);
        let mut deletion = self.begin_deletion(&keys, None);
        let mut attached = AttachedKeys::new(db, id, at);
        while let Some(key) = attached.next().await? {
            deletion.add(&key, id);
        }
        self.end_deletion(keys, deletion);
        Ok(())
    }
}

impl Reader {
    /// Returns the keys of a lease, ascending. Errors: the caller does not have this access to all of them.
    pub async fn lease_keys(&self, id: i64, access: Access) -> Result<Vec<Bytes>, QueryError> {
        self.first_lease_keys(id, access, usize::MAX).await
    }

    /// Errors: the caller does not have this access to all keys of a lease. It holds none of them in memory.
    #[doc(hidden)]
    pub async fn check_lease(&self, id: i64, access: Access) -> Result<(), QueryError> {
        self.first_lease_keys(id, access, 0).await.map(drop)
    }

    /// Checks that the caller has this access to all keys of a lease. Returns the first ones, until their memory reaches `bytes_max`.
    #[doc(hidden)]
    pub async fn first_lease_keys(
        &self,
        id: i64,
        access: Access,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, QueryError> {
        let mut attempts = ReadAttempts::new(self);
        loop {
            let view = attempts.view().await;
            let at = view.revision;
            let view = self.gather(view, &KeyRange::all(), at).await;
            let db = view.keyspace(&self.db);
            let checked = check_lease(db, &view, &self.caller, access, id).await;
            let keys = AttachedKeys::new(db, id, view.revision);
            let keys = keys.collect(&self.turns, bytes_max).await;
            if attempts.end(&view, view.revision) {
                checked?;
                return Ok(keys?);
            }
        }
    }
}
