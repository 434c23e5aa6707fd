//! The keys that a transaction may touch, in either branch.

use bytes::Bytes;

use super::{ShardSet, SlotMap, slot_of};
use crate::{KeyRange, Op, RangeEnd, Txn, env::rare};

/// The most ranges that a batch may write. Each later transaction is compared with all of them.
const WRITTEN_MAX: usize = 128;

/// The most ranges that are examined for one batch.
const EXAMINED_MAX: usize = 2_048;

/// The keys and leases that a transaction may touch.
#[derive(Debug, Default)]
pub struct Footprint {
    /// The ranges, each with true if it may be written.
    ranges: Vec<(KeyRange, bool)>,
    leases: Vec<i64>,
}

/// Transactions of which none touches what an earlier one may write. Each has the same result before the batch as at its turn.
#[derive(Default)]
pub struct TxnBatch {
    written: Vec<KeyRange>,
    examined: usize,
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

    fn writes(&self) -> impl Iterator<Item = &KeyRange> {
        let written = self.ranges.iter().filter(|(_, is_written)| *is_written);
        written.map(|(keys, _)| keys)
    }
}

fn shards_of<'a>(ranges: impl Iterator<Item = &'a KeyRange>, map: &SlotMap) -> ShardSet {
    ShardSet(ranges.fold(0, |all, keys| all | map.shards_of(keys).0))
}

impl TxnBatch {
    /// Returns true if no further transaction is to be tried.
    pub fn is_full(&self) -> bool {
        self.written.len() >= rare::bound("ranges of a batch", WRITTEN_MAX, 1)
            || self.examined >= rare::bound("the ranges examined for a batch", EXAMINED_MAX, 1)
    }

    /// Adds a transaction at the end. False if it has to wait for a later batch.
    pub fn add(&mut self, txn: &Footprint) -> bool {
        self.examined += txn.ranges.len().max(1);
        let meets = |a: &KeyRange, b: &KeyRange| a.contains(&b.start) || b.contains(&a.start);
        let mut touched = txn.ranges.iter();
        if touched.any(|(keys, _)| self.written.iter().any(|written| meets(keys, written))) {
            return false;
        }
        self.written.extend(txn.writes().cloned());
        true
    }
}
