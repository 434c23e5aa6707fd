//! Handing the history to another store: the counterpart of `import`.
//!
//! The engine orders versions by key, so the receiver sorts them by revision. A tombstone does not record its place in its
//! revision. The revision index does, but does not tell deletions from puts. So both are read, and the receiver joins them.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;

use super::{
    ClusterSettings, Expiry, GrantedLease, KeyValue, LeaseChange, MachineError,
    keyspace::AllVersions, mvcc,
};
use crate::{codec::DecodeError, lsm::VersionedValue, types::Revision};

/// The number of bytes that a version counts besides its key and value, so that a step over tiny ones is short as well.
const VERSION_BYTES: usize = 128;

/// Everything that clients can read in a [`Snapshot`](super::Snapshot).
pub struct StoredHistory {
    /// The last revision.
    pub revision: Revision,
    /// The oldest revision that can be read.
    pub compacted: Revision,
    /// The leases. Those that stand for deadlines are added while the keys are read.
    pub leases: Vec<(i64, GrantedLease)>,
    /// The users and roles.
    pub settings: Arc<ClusterSettings>,
    entries: AllVersions,
    /// The log time; `None` if keys cannot have deadlines.
    now_ms: Option<u64>,
    /// The ids of the added leases.
    added: BTreeSet<i64>,
    /// The last stored key whose version at the compacted revision was found. Its older versions cannot be read.
    settled: Bytes,
    /// The number of versions after the compacted revision, less the number of their entries in the index.
    unindexed: i64,
}

/// A part of a history.
#[derive(Debug)]
pub enum HistoryItem {
    /// A value, and the place of its put in its revision.
    Put(KeyValue, u32),
    /// A change of a key that watches can still read. It is a deletion unless there is a put with the same place.
    Change {
        /// The revision.
        revision: Revision,
        /// The place in the revision.
        operation: u32,
        /// The key.
        key: Bytes,
    },
}

impl StoredHistory {
    /// Creates the history from `compacted` to `revision`.
    pub(super) fn new(
        entries: AllVersions,
        [compacted, revision]: [Revision; 2],
        leases: impl Iterator<Item = LeaseChange>,
        now_ms: Option<u64>,
        settings: Arc<ClusterSettings>,
    ) -> StoredHistory {
        let leases = leases.filter_map(|lease| match lease {
            LeaseChange::Set(id, lease) => Some((id, lease)),
            _ => None,
        });
        StoredHistory {
            revision,
            compacted,
            leases: leases.collect(),
            settings,
            entries,
            now_ms,
            added: BTreeSet::new(),
            settled: Bytes::new(),
            unindexed: 0,
        }
    }

    /// Reads about `bytes_max` bytes, and returns the items among them, in no order. `None` after the end.
    pub async fn next_items(
        &mut self,
        bytes_max: usize,
    ) -> Result<Option<Vec<HistoryItem>>, MachineError> {
        let (mut items, mut bytes) = (Vec::new(), 0);
        while bytes < bytes_max
            && let Some((key, seq, value)) = self.entries.next().await?
        {
            bytes += VERSION_BYTES + key.len() + value.as_ref().map_or(0, Bytes::len);
            if seq <= self.revision {
                items.extend(self.item(key, seq, value)?);
            }
        }
        if bytes == 0 && self.unindexed != 0 {
            let (what, offset) = ("changes that differ from the versions of the keys", 0);
            return Err(MachineError::Record {
                what: "revision index".to_owned(),
                error: DecodeError { what, offset },
            });
        }
        Ok((bytes > 0).then_some(items))
    }

    /// Returns the item of a stored version; `None` if clients cannot read it, or if the index has it.
    fn item(
        &mut self,
        stored: Bytes,
        seq: Revision,
        value: Option<Bytes>,
    ) -> Result<Option<HistoryItem>, MachineError> {
        let wrong = |error| MachineError::record(&stored, seq, error);
        let is_recent = seq > self.compacted;
        if let Ok((revision, operation)) = mvcc::index_place(&stored) {
            self.unindexed -= i64::from(is_recent);
            let key = value.filter(|_| seq >= self.compacted);
            return Ok(key.map(|key| HistoryItem::Change {
                revision,
                operation,
                key,
            }));
        }
        let Ok(key) = mvcc::user_key(&stored) else {
            // The keys of leases follow from the values.
            return Ok(None);
        };
        self.unindexed += i64::from(is_recent);
        if !is_recent && std::mem::replace(&mut self.settled, stored.clone()) == stored {
            return Ok(None);
        }
        let Some(value) = value else {
            return Ok(None);
        };
        let operation = mvcc::record(value.clone()).map_err(wrong)?.operation;
        let mut kv = mvcc::decode_record(key, VersionedValue { seq, value })?;
        if let Some((expiry, now_ms)) = Expiry::of(kv.lease).zip(self.now_ms) {
            let lease = expiry.exported(now_ms);
            self.leases
                .extend(self.added.insert(lease.0).then_some(lease));
            kv.lease = lease.0;
        }
        Ok(Some(HistoryItem::Put(kv, operation)))
    }
}
