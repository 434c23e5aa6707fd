//! The keys that a transaction may touch, in either branch.

use bytes::Bytes;

use super::{ShardSet, SlotMap, slot_of};
use crate::{KeyRange, Op, RangeEnd, Txn, env::rare};

/// The most ranges that a batch may write. Each later transaction is compared with all of them.
const WRITTEN_MAX: usize = 128;

/// The most ranges that are examined for one batch.
const EXAMINED_MAX: usize = 2_048;

/// The most transactions of a batch that touch what an earlier one may write. Each may waste its reservation.
const TENTATIVE_MAX: usize = 16;

/// The keys and leases that a transaction may touch.
#[derive(Debug, Default)]
pub struct Footprint {
    /// The ranges, each with true if it may be written.
    ranges: Vec<(KeyRange, bool)>,
    leases: Vec<i64>,
    has_compares: bool,
}

/// Transactions that are reserved together. One that touches what an earlier one may write is *tentative*: it can be decided only if
/// that one writes nothing. Of many that compare the same key, all but one do.
#[derive(Default)]
pub struct TxnBatch {
    /// The ranges that may be written, each with true if that depends on a compare.
    written: Vec<(KeyRange, bool)>,
    examined: usize,
    tentative: usize,
    has_refused: bool,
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
        let mut footprint = Footprint {
            has_compares: !txn.compares.is_empty(),
            ..Footprint::default()
        };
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

impl TxnBatch {
    /// Returns true if no further transaction is to be tried.
    pub fn is_full(&self) -> bool {
        self.written.len() >= rare::bound("ranges of a batch", WRITTEN_MAX, 1)
            || self.examined >= rare::bound("the ranges examined for a batch", EXAMINED_MAX, 1)
    }

    /// Adds a transaction at the end. False if it has to wait for a later batch.
    pub fn add(&mut self, txn: &Footprint) -> bool {
        self.examined += txn.ranges.len().max(1);
        let tentative_max = rare::bound("the tentative transactions", TENTATIVE_MAX, 1);
        // A tentative one may return to the head of the queue, so none must have passed another.
        let has_room = self.tentative < tentative_max && !self.has_refused;
        let mut is_tentative = false;
        for (_, is_conditional) in self.written.iter().filter(|(keys, _)| txn.touches(keys)) {
            if !(has_room && *is_conditional) {
                self.has_refused = true;
                return false;
            }
            is_tentative = true;
        }
        self.tentative += usize::from(is_tentative);
        let writes = txn.writes().map(|keys| (keys.clone(), txn.has_compares));
        self.written.extend(writes);
        true
    }
}
