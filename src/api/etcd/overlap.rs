//! The rule that a transaction writes no key twice, and none that it deletes.
//!
//! As in etcd, it is checked before the transaction is executed, for both branches. Only one branch of a nested transaction
//! is executed, so a key may be in both.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::InvalidRequest;
use crate::machine::{KeyRange, Op, RangeEnd};

/// The keys that a list of operations changes.
#[derive(Default)]
struct BranchChanges<'a> {
    puts: BTreeSet<&'a Bytes>,
    deletions: DeletedKeys<'a>,
}

/// The union of ranges. A look-up takes logarithmic time, because nested transactions can have thousands of them.
#[derive(Default)]
struct DeletedKeys<'a> {
    singles: BTreeSet<&'a Bytes>,
    /// Disjoint ranges by their start, each with its end if it has one.
    ranges: BTreeMap<&'a Bytes, Option<&'a Bytes>>,
}

/// Checks the operations of a branch. Errors: one of them writes a key that another one changes.
pub(super) fn check_branch(ops: &[Op]) -> Result<(), InvalidRequest> {
    match ops {
        // Most transactions have a single operation.
        [] | [Op::Put { .. } | Op::PutLeased { .. } | Op::Delete { .. } | Op::Range(_)] => Ok(()),
        ops => changes(ops).map(drop),
    }
}

fn changes(ops: &[Op]) -> Result<BranchChanges<'_>, InvalidRequest> {
    let mut all = BranchChanges::default();
    for op in ops {
        if let Op::Delete { keys, .. } = op {
            all.deletions.add(keys);
        }
    }
    for op in ops {
        if let Op::Txn(txn) = op {
            let [success, failure] = [changes(&txn.success)?, changes(&txn.failure)?];
            let either = success.puts.union(&failure.puts);
            let either: Vec<&Bytes> = either.copied().collect();
            for key in either {
                all.put(key)?;
            }
            all.deletions.extend(success.deletions);
            all.deletions.extend(failure.deletions);
        }
    }
    for op in ops {
        if let Op::Put { key, .. } | Op::PutLeased { key, .. } = op {
            all.put(key)?;
        }
    }
    Ok(all)
}

impl<'a> BranchChanges<'a> {
    fn put(&mut self, key: &'a Bytes) -> Result<(), InvalidRequest> {
        let is_deleted = self.deletions.contains(key);
        if is_deleted || !self.puts.insert(key) {
            return Err(InvalidRequest::DuplicateKey);
        }
        Ok(())
    }
}

impl<'a> DeletedKeys<'a> {
    fn contains(&self, key: &Bytes) -> bool {
        self.singles.contains(key) || self.range_with(key).is_some()
    }

    fn add(&mut self, keys: &'a KeyRange) {
        match &keys.end {
            RangeEnd::Single => _ = self.singles.insert(&keys.start),
            RangeEnd::Before(end) if *end <= keys.start => {}
            RangeEnd::Before(end) => self.add_range(&keys.start, Some(end)),
            RangeEnd::Unbounded => self.add_range(&keys.start, None),
        }
    }

    fn extend(&mut self, other: DeletedKeys<'a>) {
        self.singles.extend(other.singles);
        for (start, end) in other.ranges {
            self.add_range(start, end);
        }
    }

    /// Adds a range that is not empty, joined with those that it overlaps.
    fn add_range(&mut self, start: &'a Bytes, mut end: Option<&'a Bytes>) {
        let start = self.range_with(start).unwrap_or(start);
        while let Some((&next, &next_end)) = self.ranges.range::<Bytes, _>(start..).next()
            && end.is_none_or(|end| next < end)
        {
            self.ranges.remove(next);
            end = end.zip(next_end).map(|(end, next_end)| end.max(next_end));
        }
        self.ranges.insert(start, end);
    }

    /// Returns the start of the range that contains a key.
    fn range_with(&self, key: &Bytes) -> Option<&'a Bytes> {
        let (start, end) = self.ranges.range::<Bytes, _>(..=key).next_back()?;
        end.is_none_or(|end| key < end).then_some(*start)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::machine::Txn;

    proptest! {
        #[test]
        fn the_union_contains_the_keys_of_each_range(bounds in prop::collection::vec((0..20_u8, 0..24_u8), 0..8)) {
            let key = |byte| Bytes::from(vec![byte]);
            let range = |(start, end)| KeyRange {
                start: key(start),
                end: match end {
                    21 | 22 => RangeEnd::Single,
                    23 => RangeEnd::Unbounded,
                    end => RangeEnd::Before(key(end)),
                },
            };
            let ranges: Vec<KeyRange> = bounds.into_iter().map(range).collect();
            let mut union = DeletedKeys::default();
            ranges.iter().for_each(|keys| union.add(keys));
            for key in (0..22).map(key) {
                prop_assert_eq!(union.contains(&key), ranges.iter().any(|keys| keys.contains(&key)));
            }
        }
    }

    fn put(key: &'static str) -> Op {
        Op::put(key.into(), Bytes::new())
    }

    fn delete(start: &'static str, end: &'static str) -> Op {
        Op::delete(KeyRange {
            start: start.into(),
            end: RangeEnd::Before(end.into()),
        })
    }

    fn nested(success: Vec<Op>, failure: Vec<Op>) -> Op {
        Op::Txn(Txn {
            compares: vec![],
            success,
            failure,
        })
    }

    #[test]
    fn a_key_is_written_once_and_not_deleted_as_well() {
        let is_valid = |ops: &[Op]| check_branch(ops).is_ok();
        assert!(is_valid(&[
            put("a"),
            put("b"),
            delete("c", "d"),
            delete("c", "e")
        ]));
        assert!(!is_valid(&[put("a"), put("a")]));
        assert!(!is_valid(&[put("a"), delete("a", "b")]));
        assert!(!is_valid(&[delete("a", "b"), put("a")]));
        let both = nested(vec![put("a")], vec![put("a")]);
        assert!(is_valid(std::slice::from_ref(&both)));
        assert!(!is_valid(&[both, put("a")]));
        assert!(!is_valid(&[
            nested(vec![], vec![delete("a", "b")]),
            put("a")
        ]));
        assert!(!is_valid(&[nested(vec![put("a"), put("a")], vec![])]));
    }
}
