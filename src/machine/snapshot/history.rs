//! Handing the history to another store: the counterpart of `import`.
//!
//! The engine orders versions by key, so the receiver sorts them by revision. A tombstone does not record its place in its
//! revision. The revision index does, but does not tell deletions from puts. So both are read, and the receiver joins them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;

use crate::{
    ClusterSettings, Expiry, GrantedLease, KeyValue, LeaseChange, MachineError,
    codec::DecodeError,
    exported_lease_id,
    kv::{keyspace::AllVersions, mvcc},
    lsm::VersionedValue,
    types::Revision,
};

/// The number of bytes that a version counts besides its key and value, so that a step over tiny ones is short as well.
const VERSION_BYTES: usize = 128;

/// Everything that clients can read in a [`Snapshot`](crate::Snapshot).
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
    /// The ids of the added leases, by their durations in seconds.
    added: BTreeMap<u64, i64>,
    /// The ids of all leases.
    ids: BTreeSet<i64>,
    /// The last stored key whose version at the compacted revision was found. Its older versions cannot be read.
    settled: Bytes,
    /// The number of versions after the compacted revision, less the number of their entries in the index.
    unindexed: i64,
}

/// A part of a history.
#[derive(Debug)]
pub enum HistoryItem {
    /// A value.
    Put(KeyValue, PutDetails),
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

/// The facts about a put that its value does not have.
#[derive(Debug)]
pub struct PutDetails {
    /// The place in its revision.
    pub operation: u32,
    /// The time that is left until its deadline, in milliseconds; `None` if it has none. Its lease lasts at least as long.
    pub remaining_ms: Option<u64>,
}

impl StoredHistory {
    /// Creates the history from `compacted` to `revision`.
    pub(crate) fn new(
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
        let leases = Vec::from_iter(leases);
        StoredHistory {
            revision,
            compacted,
            ids: leases.iter().map(|(id, _)| *id).collect(),
            leases,
            settings,
            entries,
            now_ms,
            added: BTreeMap::new(),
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
        let mut details = PutDetails {
            operation,
            remaining_ms: None,
        };
        if let Some((expiry, now_ms)) = Expiry::of(kv.lease).zip(self.now_ms) {
            kv.lease = self.lease_for(expiry.exported_ttl_s(now_ms));
            details.remaining_ms = Some(expiry.remaining_ms(now_ms));
        }
        Ok(Some(HistoryItem::Put(kv, details)))
    }

    /// Returns the id of the lease of this duration that stands for deadlines. Adds it if it is new.
    fn lease_for(&mut self, ttl_s: u64) -> i64 {
        *self.added.entry(ttl_s).or_insert_with(|| {
            let id = exported_lease_id(ttl_s, 0, |id| self.ids.contains(&id));
            let remaining_s = 0;
            self.ids.insert(id);
            self.leases.push((id, GrantedLease { ttl_s, remaining_s }));
            id
        })
    }
}
