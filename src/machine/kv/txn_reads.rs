//! The stored keys that a transaction may read, for readers that fetch them ahead.

use super::mvcc::part;
use crate::{
    Compare, KeyRange, Op, Query, Selection, SortBy, Target, Txn, kv::txn::readable,
    lsm::ValuePart, read::reader::View, types::Revision,
};

/// Visits the reads of both branches in the order of their execution: the keys, the revision or 0, and the part of the values.
pub(crate) fn visit_reads(txn: &Txn, each: &mut impl FnMut(&KeyRange, Revision, ValuePart)) {
    for Compare {
        key, end, target, ..
    } in &txn.compares
    {
        let start = key.clone();
        let end = end.clone();
        let reads_value = matches!(target, Target::Value(_));
        each(&KeyRange { start, end }, 0, part(reads_value));
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Txn(txn) => visit_reads(txn, each),
            Op::Put {
                key, want_previous, ..
            } => each(&KeyRange::single(key.clone()), 0, part(*want_previous)),
            Op::PutLeased {
                key,
                value,
                want_previous,
                ..
            } => {
                let reads_value = *want_previous || value.is_none();
                each(&KeyRange::single(key.clone()), 0, part(reads_value));
            }
            Op::Delete {
                keys,
                want_previous,
            } => each(keys, 0, part(*want_previous)),
            Op::Range(query) => each(&query.keys, query.revision, part_of(query, None)),
            Op::Select(query, selection) => {
                each(&query.keys, query.revision, part_of(query, Some(selection)));
            }
        }
    }
}

/// Returns the oldest revision that a transaction may read under a view. Only a compaction beyond it makes the result invalid.
pub(crate) fn oldest_read(txn: &Txn, view: &View) -> Revision {
    let mut oldest = view.revision;
    visit_reads(txn, &mut |_, asked, _| {
        oldest = oldest.min(readable(asked, view.compacted, view.revision).unwrap_or(oldest));
    });
    oldest
}

/// Returns the part of the values that a range in a transaction reads.
pub(super) fn part_of(query: &Query, selection: Option<&Selection>) -> ValuePart {
    let sorts_values = selection.is_some_and(|it| it.sort_by == SortBy::Value);
    part(!query.count_only && (sorts_values || !query.keys_only))
}
