//! The writes of an entry, in bounded memory.
//!
//! A few bytes of a request can delete any number of keys, and a committed entry cannot be refused. So a deletion keeps its keys
//! only while they are few. Of a larger one the plan has the range or the lease, and its keys are read again when they are written
//! (`sliced_deletions`). Both ways write the same versions, so replicas need not agree on the limit.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::cursor::{Change, TxnOverlay};
use crate::{KeyRange, RangeEnd, SlotMap, env::rare, types::ShardId};

/// The memory of a planned deletion beside the bytes of its key.
pub(super) const CHANGE_BYTES: usize = 256;

/// The changes of one revision.
#[derive(Default)]
pub(crate) struct PlannedWrites {
    /// The changes that are in memory.
    pub changes: TxnOverlay,
    /// The other deletions, in their order.
    pub sliced: Vec<SlicedDeletion>,
    /// The ranges of those deletions.
    pub deleted: DeletedRanges,
    /// The encoded state from before the entry, which a flush amid those deletions stores. Empty until it is needed.
    pub state_before: Bytes,
    /// The place of the first change.
    first: u32,
    /// The number of all changes.
    count: u64,
    /// The memory that further deletions may take, in bytes.
    room_bytes: usize,
}

/// The keys that one operation deletes.
pub(crate) enum DeletionScope {
    /// Those of a range, unless an earlier operation has deleted them.
    Range(KeyRange),
    /// Those of a lease.
    Lease(i64),
}

/// A deletion whose keys are not in memory.
pub(crate) struct SlicedDeletion {
    pub keys: DeletionScope,
    /// The place of its first change. The others follow in the order of their keys.
    pub operation: u32,
    /// The number of its keys in each shard; empty unless it was planned for several shards.
    pub by_shard: BTreeMap<ShardId, u64>,
}

/// A deletion whose keys are being found.
pub(crate) struct Deletion<'a> {
    /// The keys so far, each with its lease; `None` once they are too many.
    held: Option<Vec<(Bytes, i64)>>,
    room_bytes: usize,
    /// The number of keys so far.
    pub count: u64,
    map: Option<&'a SlotMap>,
    by_shard: BTreeMap<ShardId, u64>,
}

/// Disjoint ranges of keys: the first key of each, with its excluded end; `None` stands for no end.
#[derive(Default)]
pub(crate) struct DeletedRanges(BTreeMap<Bytes, Option<Bytes>>);

impl PlannedWrites {
    /// Begins without changes. They take the places from `first` on, and deletions up to `room_bytes` of memory.
    pub fn new(first: u32, room_bytes: usize) -> Self {
        PlannedWrites {
            first,
            room_bytes,
            ..PlannedWrites::default()
        }
    }

    /// Returns the number of keys that change.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Adds the change of a key.
    pub fn add(&mut self, key: Bytes, change: impl FnOnce(u32) -> Change) {
        self.changes.insert(key, change(self.next_place()));
        self.count += 1;
    }

    /// Begins a deletion. With a `map` it counts the keys of each shard.
    pub fn begin_deletion<'a>(
        &self,
        keys: &DeletionScope,
        map: Option<&'a SlotMap>,
    ) -> Deletion<'a> {
        let is_single = matches!(keys, DeletionScope::Range(keys) if keys.end == RangeEnd::Single);
        Deletion {
            held: Some(Vec::new()),
            // The request itself holds such a key.
            room_bytes: if is_single {
                usize::MAX
            } else {
                self.room_bytes
            },
            count: 0,
            map,
            by_shard: BTreeMap::new(),
        }
    }

    /// Adds a deletion that has found all of its keys.
    pub fn end_deletion(&mut self, keys: DeletionScope, deletion: Deletion<'_>) {
        let Some(held) = deletion.held else {
            rare::probe("a deletion was too large for memory");
            if let DeletionScope::Range(keys) = &keys {
                self.deleted.add(keys);
            }
            self.sliced.push(SlicedDeletion {
                keys,
                operation: self.next_place(),
                by_shard: deletion.by_shard,
            });
            self.count += deletion.count;
            return;
        };
        self.room_bytes = self.room_bytes.min(deletion.room_bytes);
        for (key, lease) in held {
            self.add(key, |operation| Change::deletion(operation, lease));
        }
    }

    /// Returns the place of each change in memory, and the first one of each other deletion.
    pub fn places_mut(&mut self) -> impl Iterator<Item = &mut u32> {
        let held = self.changes.values_mut().map(|it| &mut it.operation);
        held.chain(self.sliced.iter_mut().map(|it| &mut it.operation))
    }

    fn next_place(&self) -> u32 {
        self.first + self.count as u32
    }
}

impl Deletion<'_> {
    /// Adds the next key, which is attached to this lease.
    pub fn add(&mut self, key: &Bytes, lease: i64) {
        self.count += 1;
        if let Some(map) = self.map {
            *self.by_shard.entry(map.shard_of(key)).or_default() += 1;
        }
        let room_bytes = self.room_bytes.checked_sub(CHANGE_BYTES + key.len());
        match (&mut self.held, room_bytes) {
            (Some(held), Some(room_bytes)) => {
                held.push((key.clone(), lease));
                self.room_bytes = room_bytes;
            }
            _ => self.held = None,
        }
    }
}

impl DeletedRanges {
    /// Returns true if there is no range.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if a range has this key.
    pub fn contains(&self, key: &Bytes) -> bool {
        self.around(key).is_some()
    }

    /// Adds a range of more than one key, and joins it with those that it overlaps.
    pub fn add(&mut self, keys: &KeyRange) {
        let start = self.around(&keys.start).unwrap_or(&keys.start).clone();
        let mut end = match &keys.end {
            RangeEnd::Before(end) => Some(end.clone()),
            RangeEnd::Unbounded => None,
            RangeEnd::Single => unreachable!("a single key is always in memory"),
        };
        while let Some((first, _)) = self.0.range::<Bytes, _>(&start..).next()
            && end.as_ref().is_none_or(|end| first < end)
        {
            let other = self.0.remove(&first.clone()).flatten();
            end = end.zip(other).map(|(own, other)| own.max(other));
        }
        self.0.insert(start, end);
    }

    /// Returns the first key of the range that has this key.
    fn around(&self, key: &Bytes) -> Option<&Bytes> {
        let (start, end) = self.0.range::<Bytes, _>(..=key).next_back()?;
        end.as_ref().is_none_or(|end| key < end).then_some(start)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn deleted_ranges_have_the_keys_of_all_that_were_added(
            bounds in prop::collection::vec((0..20_u8, prop::option::weighted(0.9, 1..8_u8)), 0..8),
        ) {
            let key = |byte: u8| Bytes::from(vec![byte]);
            let range = |(start, length): (u8, Option<u8>)| KeyRange {
                start: key(start),
                end: length.map_or(RangeEnd::Unbounded, |it| RangeEnd::Before(key(start + it))),
            };
            let ranges: Vec<KeyRange> = bounds.into_iter().map(range).collect();
            let mut deleted = DeletedRanges::default();
            ranges.iter().for_each(|keys| deleted.add(keys));
            for key in (0..30).map(key) {
                prop_assert_eq!(deleted.contains(&key), ranges.iter().any(|it| it.contains(&key)));
            }
        }
    }
}
