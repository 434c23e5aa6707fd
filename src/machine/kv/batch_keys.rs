//! The stored keys that the transactions of a batch share in memory: the ranges that several of them read, and the *overlay* of
//! their changes. A later transaction reads the overlay on top of the engines, which get those changes only after the batch.

use std::{collections::BTreeMap, iter::Peekable, ops::Bound, sync::Arc, vec};

use bytes::Bytes;

use super::{
    cursor::TxnOverlay,
    keyspace::{MergedSources, ShardRange},
    mvcc,
};
use crate::{
    lsm::{LsmError, ValuePart, VersionedValue},
    types::Revision,
};

/// A stored key with its version.
pub(crate) type StoredKey = (Bytes, VersionedValue);

/// The bounds of a range of stored keys, and true if it is read with whole values.
pub(crate) type StoredRangeRead = ([Bytes; 2], bool);

/// The keys of a batch. Other reads have none.
#[derive(Default)]
pub(crate) struct BatchKeys {
    /// The last revision before the batch.
    base: Revision,
    /// The ranges that were read at that revision.
    ranges: BTreeMap<StoredRangeRead, Arc<[StoredKey]>>,
    /// The last version of each stored key that has changed since; `None` if it was deleted.
    overlay: BTreeMap<Bytes, Option<VersionedValue>>,
}

/// The keys of a range, with the overlay on top.
pub(crate) struct BatchRange {
    below: KeysBelow,
    /// The next key of those, once it was read.
    head: Option<StoredKey>,
    overlay: Peekable<vec::IntoIter<(Bytes, Option<VersionedValue>)>>,
}

/// The keys of a range before the batch.
enum KeysBelow {
    /// Those in memory, and the place of the next one.
    Shared(Arc<[StoredKey]>, usize),
    /// Those in the engines.
    Engines(MergedSources<ShardRange, VersionedValue>),
}

impl BatchKeys {
    /// Begins a batch after a revision, with the ranges that were read there.
    pub fn new(base: Revision, ranges: BTreeMap<StoredRangeRead, Arc<[StoredKey]>>) -> BatchKeys {
        BatchKeys {
            base,
            ranges,
            overlay: BTreeMap::new(),
        }
    }

    /// Returns the number of stored keys in the overlay.
    pub fn changed(&self) -> usize {
        self.overlay.len()
    }

    /// Adds the changes of a revision, as the engines will store them.
    pub fn add(&mut self, changes: &TxnOverlay, seq: Revision) {
        let mut insert = |stored: Vec<u8>, value: Option<Bytes>| {
            let version = value.map(|value| VersionedValue { seq, value });
            self.overlay.insert(stored.into(), version);
        };
        for (key, change) in changes {
            let record = change.to.as_ref().map(|kv| {
                let head = mvcc::record_head(kv, change.operation);
                [&head[..], &kv.value].concat().into()
            });
            insert(mvcc::stored_key(key), record);
            let lease = change.to.as_ref().map_or(0, |kv| kv.lease);
            for (attached, value) in mvcc::attachments(key, [change.lease_before, lease]) {
                insert(attached, value.map(Bytes::from_static));
            }
        }
    }

    /// Returns the version of a stored key; `None` if the engines have the one for this revision.
    pub(super) fn get(&self, stored: &[u8], at: Revision) -> Option<Option<VersionedValue>> {
        self.overlay.get(stored).filter(|_| at > self.base).cloned()
    }

    /// Begins a range at a revision; `None` if the `engines` alone have it.
    pub(super) fn range(
        &self,
        [start, end]: [&[u8]; 2],
        at: Revision,
        part: ValuePart,
        engines: impl FnOnce() -> MergedSources<ShardRange, VersionedValue>,
    ) -> Option<BatchRange> {
        if at < self.base || self.ranges.is_empty() && self.overlay.is_empty() {
            return None;
        }
        let bounds = (Bound::Included(start), Bound::Excluded(end));
        let changes = self.overlay.range::<[u8], _>(bounds);
        let changes = changes.filter(|_| at > self.base);
        let overlay = Vec::from_iter(changes.map(|(key, found)| (key.clone(), found.clone())));
        let read = (
            [start, end].map(Bytes::copy_from_slice),
            part == ValuePart::Whole,
        );
        let below = match self.ranges.get(&read) {
            Some(keys) => KeysBelow::Shared(keys.clone(), 0),
            None if overlay.is_empty() => return None,
            None => KeysBelow::Engines(engines()),
        };
        Some(BatchRange {
            below,
            head: None,
            overlay: overlay.into_iter().peekable(),
        })
    }
}

impl BatchRange {
    /// Returns the next key with its version.
    pub(super) async fn next(&mut self) -> Result<Option<StoredKey>, LsmError> {
        loop {
            if self.head.is_none() {
                self.head = self.below.next().await?;
            }
            let head = self.head.as_ref().map(|(key, _)| key);
            let is_due = |(key, _): &(Bytes, _)| head.is_none_or(|head| key <= head);
            let Some((key, changed)) = self.overlay.next_if(is_due) else {
                return Ok(self.head.take());
            };
            self.head.take_if(|(hidden, _)| *hidden == key);
            if let Some(version) = changed {
                return Ok(Some((key, version)));
            }
        }
    }
}

impl KeysBelow {
    async fn next(&mut self) -> Result<Option<StoredKey>, LsmError> {
        match self {
            KeysBelow::Shared(keys, place) => {
                *place += 1;
                Ok(keys.get(*place - 1).cloned())
            }
            KeysBelow::Engines(engines) => engines.next().await,
        }
    }
}
