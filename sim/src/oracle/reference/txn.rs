//! The evaluation of transactions.

use std::{cmp::Ordering, collections::BTreeMap};

use bytes::Bytes;
use sisyphus::{
    env::rare,
    machine::{
        Compare, KeyRange, KeyValue, Op, OpResult, Page, Query, RangeEnd, Refusal, Relation, Reply,
        Selection, SortBy, Target, Txn, kept_bytes_max, since,
    },
};

use super::StoreMoment;

/// The changes of a transaction in the order of its operations: keys with their new versions, `None` for a deleted one.
pub type Changes = Vec<(Bytes, Option<KeyValue>)>;

/// The bytes that each key of a response counts besides itself and its value.
const NUMBERS_BYTES: usize = 40;

/// A transaction in progress.
struct Evaluator<'a> {
    moment: StoreMoment<'a>,
    changes: Changes,
    /// The number of stored keys that ranges have read, and the most that they may.
    reads: (u64, u64),
    /// The size of the results, and the largest one.
    bytes: (usize, usize),
    /// The size of the stored values that its puts keep.
    kept_bytes: usize,
}

impl StoreMoment<'_> {
    /// Returns the changes and the reply of `txn`, which may read so many stored keys.
    pub fn evaluate(self, txn: &Txn, reads_max: u64) -> Result<(Changes, Reply), Refusal> {
        if is_written_twice(txn) {
            return Err(Refusal::DuplicateKey(Bytes::new()));
        }
        let mut evaluator = Evaluator {
            moment: self,
            changes: Changes::new(),
            reads: (0, reads_max),
            bytes: (0, rare::bound("the size of a reply", 16 << 20, 256)),
            kept_bytes: 0,
        };
        let (succeeded, results) = evaluator.txn(txn)?;
        let revision = self.revision() + u64::from(!evaluator.changes.is_empty());
        Ok((
            evaluator.changes,
            Reply {
                revision,
                succeeded,
                results,
            },
        ))
    }

    /// Errors: the puts of one command may not keep so many bytes of stored values.
    pub(super) fn check_kept(self, bytes: usize) -> Result<(), Refusal> {
        let is_bounded = (self.next).is_some_and(|it| it.version >= since::REPEATED_VALUES);
        let bytes_max = kept_bytes_max() as u64;
        (!is_bounded || bytes as u64 <= bytes_max)
            .then_some(())
            .ok_or(Refusal::ReplyTooLarge { bytes_max })
    }

    /// Returns the result of a read outside of a transaction.
    pub fn read(self, query: &Query, selection: &Selection) -> Result<Page, Refusal> {
        let found = self
            .store
            .range(&query.keys, self.readable(query.revision)?);
        Ok(page_of(query, Some(selection), found.cloned().collect()))
    }
}

impl Evaluator<'_> {
    fn txn(&mut self, txn: &Txn) -> Result<(bool, Vec<OpResult>), Refusal> {
        let mut succeeded = true;
        for compare in &txn.compares {
            succeeded = succeeded && self.compare(compare)?;
        }
        let ops = if succeeded {
            &txn.success
        } else {
            &txn.failure
        };
        let results = ops.iter().map(|op| self.op(op));
        Ok((succeeded, results.collect::<Result<_, _>>()?))
    }

    /// Evaluates a condition on the keys as they were before the transaction.
    fn compare(&mut self, compare: &Compare) -> Result<bool, Refusal> {
        let mut compare = compare.clone();
        if let Target::Lease(id) = &mut compare.target {
            *id = self.moment.timed(*id);
        }
        let start = compare.key.clone();
        let end = compare.end.clone();
        let compare = &compare;
        let keys = self
            .moment
            .store
            .range(&KeyRange { start, end }, self.moment.revision());
        let keys: Vec<&KeyValue> = keys.collect();
        let failing = keys.iter().position(|kv| !holds(compare, Some(kv)));
        if compare.end != RangeEnd::Single {
            self.count_reads(failing.map_or(keys.len(), |at| at + 1))?;
        }
        Ok(failing.is_none() && (!keys.is_empty() || holds(compare, None)))
    }

    fn op(&mut self, op: &Op) -> Result<OpResult, Refusal> {
        match op {
            Op::Txn(nested) => {
                let (succeeded, results) = self.txn(nested)?;
                Ok(OpResult::Txn { succeeded, results })
            }
            Op::Put {
                key,
                value,
                want_previous,
            } => self.put(key, Some(value), Some(0), *want_previous),
            Op::PutLeased {
                key,
                value,
                lease,
                want_previous,
            } => self.put(key, value.as_ref(), *lease, *want_previous),
            Op::Delete {
                keys,
                want_previous,
            } => {
                let (mut previous, stored) = self.present(keys);
                let deleted = previous.len() as u64;
                self.count_reads(
                    stored
                        - if self.counts_deletions() {
                            0
                        } else {
                            previous.len()
                        },
                )?;
                let first = self.changes.len();
                previous
                    .iter()
                    .try_for_each(|kv| self.change(&kv.key, None))?;
                self.moment.sort_deletions(&mut self.changes[first..]);
                previous.retain(|_| *want_previous);
                self.count_bytes(&previous)?;
                Ok(OpResult::Delete { deleted, previous })
            }
            Op::Range(query) => self.range(query, &Selection::default()),
            Op::Select(query, selection) => self.range(query, selection),
        }
    }

    /// Writes a key. `None` keeps its value or its lease.
    fn put(
        &mut self,
        key: &Bytes,
        value: Option<&Bytes>,
        lease: Option<i64>,
        want_previous: bool,
    ) -> Result<OpResult, Refusal> {
        let revision = self.moment.revision() + 1;
        let before = self.moment.store.get(key, revision - 1);
        let missing = || Refusal::KeyNotFound(key.clone());
        let lease = lease.map(|id| self.moment.timed(id));
        let kv = KeyValue {
            key: key.clone(),
            create_revision: before.map_or(revision, |kv| kv.create_revision),
            mod_revision: revision,
            version: before.map_or(1, |kv| kv.version + 1),
            lease: lease.or(before.map(|kv| kv.lease)).ok_or_else(missing)?,
            value: value
                .or(before.map(|kv| &kv.value))
                .ok_or_else(missing)?
                .clone(),
        };
        if !self.moment.can_have_keys(kv.lease) {
            return Err(Refusal::LeaseNotFound(kv.lease));
        }
        if value.is_none() {
            self.kept_bytes += kv.value.len();
            self.moment.check_kept(self.kept_bytes)?;
        }
        self.change(key, Some(kv))?;
        let previous = before.filter(|_| want_previous).cloned();
        self.count_bytes(previous.as_slice())?;
        Ok(OpResult::Put(previous))
    }

    fn range(&mut self, query: &Query, selection: &Selection) -> Result<OpResult, Refusal> {
        let found = match query.revision {
            0 => {
                let (found, stored) = self.present(&query.keys);
                self.count_reads(stored)?;
                found
            }
            past => {
                let found = self
                    .moment
                    .store
                    .range(&query.keys, self.moment.readable(past)?);
                let found: Vec<KeyValue> = found.cloned().collect();
                self.count_reads(found.len())?;
                found
            }
        };
        if !query.count_only && *selection != Selection::default() {
            self.check_candidates(query, selection, &found)?;
        }
        let page = page_of(query, Some(selection), found);
        self.count_bytes(&page.kvs)?;
        Ok(OpResult::Range(page))
    }

    /// Errors: the candidates of a sorted range are too large, at one of the times when a server drops those beyond the
    /// limit: whenever they are twice as many or twice as large as permitted, and in the end.
    fn check_candidates(
        &self,
        query: &Query,
        selection: &Selection,
        found: &[KeyValue],
    ) -> Result<(), Refusal> {
        let keys_only = query.keys_only && selection.sort_by != SortBy::Value;
        let unlimited = Query {
            limit: 0,
            keys_only,
            ..query.clone()
        };
        let limited = Query {
            limit: query.limit,
            ..unlimited.clone()
        };
        let (bytes_max, mut candidates) = (self.bytes.1, Vec::new());
        for (at, kv) in found.iter().enumerate() {
            candidates.extend(page_of(&unlimited, Some(selection), vec![kv.clone()]).kvs);
            let are_many = query.limit > 0 && candidates.len() as u64 / 2 >= query.limit;
            if are_many || stored_bytes(&candidates) / 2 > bytes_max || at + 1 == found.len() {
                candidates = page_of(&limited, Some(selection), candidates).kvs;
                if stored_bytes(&candidates) > bytes_max {
                    return Err(Refusal::ReplyTooLarge {
                        bytes_max: bytes_max as u64,
                    });
                }
            }
        }
        Ok(())
    }

    /// Returns true if deleted keys count as changes and as reads.
    fn counts_deletions(&self) -> bool {
        (self.moment.next).is_some_and(|next| next.version < since::UNLIMITED_DELETIONS)
    }

    /// Reads the keys of a range, with the changes so far. Also returns the number of stored ones.
    fn present(&self, keys: &KeyRange) -> (Vec<KeyValue>, usize) {
        let stored = self.moment.store.range(keys, self.moment.revision());
        let mut present: BTreeMap<Bytes, Option<KeyValue>> = stored
            .map(|kv| (kv.key.clone(), Some(kv.clone())))
            .collect();
        let stored = present.len();
        present.extend(
            self.changes
                .iter()
                .filter(|(key, _)| is_inside(key, keys))
                .cloned(),
        );
        (present.into_values().flatten().collect(), stored)
    }

    fn change(&mut self, key: &Bytes, kv: Option<KeyValue>) -> Result<(), Refusal> {
        let keys_max = rare::bound("the changes of a transaction", 1 << 20, 2) as u64;
        self.changes.push((key.clone(), kv));
        let is_counted =
            |(_, kv): &&(Bytes, Option<KeyValue>)| kv.is_some() || self.counts_deletions();
        let fits = self.changes.iter().filter(is_counted).count() as u64 <= keys_max;
        fits.then_some(())
            .ok_or(Refusal::TooManyChanges { keys_max })
    }

    fn count_reads(&mut self, keys: usize) -> Result<(), Refusal> {
        self.reads.0 += keys as u64;
        let (reads, keys_max) = self.reads;
        (reads <= keys_max)
            .then_some(())
            .ok_or(Refusal::TooManyReads { keys_max })
    }

    fn count_bytes(&mut self, kvs: &[KeyValue]) -> Result<(), Refusal> {
        self.bytes.0 += stored_bytes(kvs);
        let (bytes, bytes_max) = (self.bytes.0 as u64, self.bytes.1 as u64);
        (bytes <= bytes_max)
            .then_some(())
            .ok_or(Refusal::ReplyTooLarge { bytes_max })
    }
}

/// Returns the size that keys count in a response, in bytes.
pub fn stored_bytes(kvs: &[KeyValue]) -> usize {
    kvs.iter()
        .map(|kv| kv.key.len() + kv.value.len() + NUMBERS_BYTES)
        .sum()
}

/// Cuts the page of a range in key order after the keys that were `found`, if its query has a limit and it is too large for one
/// response. At least one key remains.
pub fn end_early(page: &mut Page, query: &Query, found: usize) {
    if query.limit > 0
        && (1..page.kvs.len()).contains(&found)
        && stored_bytes(&page.kvs) > rare::bound("the size of a range", 128 << 20, 512)
    {
        page.kvs.truncate(found);
        page.more = true;
    }
}

/// Returns true if two operations of a branch may write one key, unless both delete it.
pub fn is_written_twice(txn: &Txn) -> bool {
    /// Adds the keys that an operation may write, each with true for a put.
    fn writes(op: &Op, found: &mut Vec<(KeyRange, bool)>) {
        match op {
            Op::Put { key, .. } | Op::PutLeased { key, .. } => {
                found.push((KeyRange::single(key.clone()), true))
            }
            Op::Delete { keys, .. } => found.push((keys.clone(), false)),
            Op::Txn(txn) => txn
                .success
                .iter()
                .chain(&txn.failure)
                .for_each(|op| writes(op, found)),
            Op::Range(_) | Op::Select(..) => {}
        }
    }
    let covers = |(keys, _): &(KeyRange, bool), (put, is_put): &(KeyRange, bool)| {
        *is_put && is_inside(&put.start, keys)
    };
    [&txn.success, &txn.failure].into_iter().any(|ops| {
        let mut written = Vec::new();
        ops.iter().any(|op| {
            let earlier = written.len();
            writes(op, &mut written);
            let (earlier, own) = written.split_at(earlier);
            own.iter().any(|own| {
                earlier
                    .iter()
                    .any(|other| covers(own, other) || covers(other, own))
            }) || matches!(op, Op::Txn(nested) if is_written_twice(nested))
        })
    })
}

/// Returns the result of a query whose range has these keys. The limit applies to the selected keys, the number to all.
pub(super) fn page_of(
    query: &Query,
    selection: Option<&Selection>,
    mut kvs: Vec<KeyValue>,
) -> Page {
    let count = kvs.len() as u64;
    kvs.retain(|_| !query.count_only);
    if let Some(selection) = selection {
        kvs.retain(|kv| {
            selection.created.contains(&kv.create_revision)
                && selection.modified.contains(&kv.mod_revision)
        });
        kvs.sort_by(|a, b| {
            let (a, b) = if selection.is_descending {
                (b, a)
            } else {
                (a, b)
            };
            match selection.sort_by {
                SortBy::Key => a.key.cmp(&b.key),
                SortBy::Version => a.version.cmp(&b.version),
                SortBy::CreateRevision => a.create_revision.cmp(&b.create_revision),
                SortBy::ModRevision => a.mod_revision.cmp(&b.mod_revision),
                SortBy::Value => a.value.cmp(&b.value),
            }
        });
    }
    let more = query.limit > 0 && kvs.len() as u64 > query.limit;
    if more {
        kvs.truncate(query.limit as usize);
    }
    if query.keys_only {
        kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
    }
    Page { kvs, more, count }
}

pub(super) fn is_inside(key: &Bytes, keys: &KeyRange) -> bool {
    match &keys.end {
        RangeEnd::Single => *key == keys.start,
        RangeEnd::Before(end) => *key < *end && *key >= keys.start,
        RangeEnd::Unbounded => *key >= keys.start,
    }
}

fn holds(compare: &Compare, stored: Option<&KeyValue>) -> bool {
    let number = |of: fn(&KeyValue) -> u64| stored.map_or(0, of);
    let order = match &compare.target {
        Target::Version(right) => number(|kv| kv.version).cmp(right),
        Target::CreateRevision(right) => number(|kv| kv.create_revision).cmp(right),
        Target::ModRevision(right) => number(|kv| kv.mod_revision).cmp(right),
        Target::Lease(right) => stored.map_or(0, |kv| kv.lease).cmp(right),
        Target::Value(right) => match stored {
            Some(kv) => kv.value.cmp(right),
            None => return false,
        },
    };
    match compare.relation {
        Relation::Equal => order == Ordering::Equal,
        Relation::Greater => order == Ordering::Greater,
        Relation::Less => order == Ordering::Less,
        Relation::NotEqual => order != Ordering::Equal,
    }
}
