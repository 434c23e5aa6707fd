//! The keys that a transaction may touch, in either branch.

use bytes::Bytes;

use super::{ShardSet, SlotMap, slot_of};
use crate::{KeyRange, Op, RangeEnd, Txn};

/// The keys and leases that a transaction may touch.
#[derive(Debug, Default)]
pub struct Footprint {
    /// The ranges, each with true if it may be written.
    ranges: Vec<(KeyRange, bool)>,
    leases: Vec<i64>,
}

/// The use of a range.
enum RangeUse {
    Read,
    /// With the lease that a key is attached to; 0 for none.
    Write(i64),
}

/// Returns the slot of a transaction; `None` if it has several, or none.
pub fn single_slot(txn: &Txn) -> Option<u16> {
    let (mut slot, mut is_single) = (None, true);
    visit(txn, &mut |key, end, _| {
        is_single = is_single && *end == RangeEnd::Single && {
            let own = slot_of(key);
            *slot.get_or_insert(own) == own
        };
    });
    slot.filter(|_| is_single)
}

fn visit(txn: &Txn, each: &mut impl FnMut(&Bytes, &RangeEnd, RangeUse)) {
    for compare in &txn.compares {
        each(&compare.key, &compare.end, RangeUse::Read);
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Txn(txn) => visit(txn, each),
            Op::Put { key, .. } => each(key, &RangeEnd::Single, RangeUse::Write(0)),
            Op::PutLeased { key, lease, .. } => {
                each(key, &RangeEnd::Single, RangeUse::Write(lease.unwrap_or(0)));
            }
            Op::Delete { keys, .. } => each(&keys.start, &keys.end, RangeUse::Write(0)),
            Op::Range(query) | Op::Select(query, _) => {
                each(&query.keys.start, &query.keys.end, RangeUse::Read);
            }
        }
    }
}

impl Footprint {
    /// Returns the footprint of a transaction.
    pub fn of(txn: &Txn) -> Footprint {
        let mut footprint = Footprint::default();
        visit(txn, &mut |start, end, used| {
            let (start, end) = (start.clone(), end.clone());
            let is_written = matches!(used, RangeUse::Write(_));
            footprint.ranges.push((KeyRange { start, end }, is_written));
            if let RangeUse::Write(lease) = used
                && lease != 0
            {
                footprint.leases.push(lease);
            }
        });
        footprint
    }

    /// Returns the memory of its transaction and itself beside their keys and values, in bytes.
    pub(super) fn element_bytes(&self) -> usize {
        // Lists grow by doubling.
        2 * self.ranges.len() * (size_of::<Op>() + size_of::<(KeyRange, bool)>())
    }

    /// Returns the number of keys and ranges that it names.
    pub fn ranges(&self) -> usize {
        self.ranges.len()
    }

    /// Returns the leases that keys may be attached to.
    pub fn leases(&self) -> &[i64] {
        &self.leases
    }

    /// Returns the shards that are read or written.
    pub fn touched(&self, map: &SlotMap) -> ShardSet {
        shards_of(self.ranges.iter().map(|(keys, _)| keys), map)
    }

    /// Returns the shards that may be written.
    pub fn written(&self, map: &SlotMap) -> ShardSet {
        shards_of(self.writes(), map)
    }

    /// Returns true if a key of this range is read or written.
    pub(super) fn touches(&self, other: &KeyRange) -> bool {
        let meets = |a: &KeyRange, b: &KeyRange| a.contains(&b.start) || b.contains(&a.start);
        self.ranges.iter().any(|(keys, _)| meets(keys, other))
    }

    pub(super) fn writes(&self) -> impl Iterator<Item = &KeyRange> {
        let written = self.ranges.iter().filter(|(_, is_written)| *is_written);
        written.map(|(keys, _)| keys)
    }
}

fn shards_of<'a>(ranges: impl Iterator<Item = &'a KeyRange>, map: &SlotMap) -> ShardSet {
    ShardSet(ranges.fold(0, |all, keys| all | map.shards_of(keys).0))
}
