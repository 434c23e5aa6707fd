//! Transactions that write a key if it has a certain revision, as Kubernetes' updates and deletions do.
//!
//! The checker compares values, so the revision is replaced by the value that an earlier response has shown for it. A key can have
//! the same value at two revisions. Therefore a failed comparison counts as a request without effect; if the transaction then
//! reads the key, that read is recorded. A revision that no response has shown is not checked, but the write is.

use std::{cmp::Ordering, collections::BTreeMap};

use bytes::Bytes;
use sisyphus_checker::history::{Call, Outcome, Revision};

use super::calls::{self, RecordedCall};
use crate::proto::etcdserverpb::{TxnRequest, compare::TargetUnion};

/// The memory for known values, in bytes.
const KNOWN_BYTES_MAX: usize = 64 << 20;

/// The memory of a known value beside its bytes and those of its key.
const ENTRY_BYTES: usize = 128;

/// The latest value of each key that a response has shown, with its revision.
#[derive(Default)]
pub(super) struct KnownValues {
    latest: BTreeMap<Bytes, (Revision, Bytes)>,
    bytes: usize,
}

impl KnownValues {
    /// Takes note of a response.
    pub fn learn(&mut self, call: &Call, outcome: &Outcome) {
        let (revision, value) = match (call, outcome) {
            (
                _,
                Outcome::Get {
                    seen: Some(seen), ..
                },
            ) => (seen.mod_revision, &seen.value),
            (Call::Put { value, .. }, _)
            | (
                Call::CompareAndSet { new: value, .. },
                Outcome::CompareAndSet {
                    succeeded: true, ..
                },
            ) => (outcome.revision(), value),
            _ => return,
        };
        let key = call.key();
        let is_later = |revision: &Revision| self.latest.get(key).is_none_or(|it| it.0 < *revision);
        let Some(revision) = revision.filter(is_later) else {
            return;
        };
        if self.bytes > KNOWN_BYTES_MAX {
            *self = KnownValues::default();
        }
        let size = |value: &Bytes| ENTRY_BYTES + key.len() + value.len();
        self.bytes += size(value);
        // A key that is a slice of its request would keep the first value alive.
        let own = Bytes::copy_from_slice(key);
        if let Some((_, earlier)) = self.latest.insert(own, (revision, value.clone())) {
            self.bytes -= size(&earlier);
        }
    }

    /// Returns the calls of a transaction; `None` if it is not of this kind.
    pub fn calls(&self, request: &TxnRequest) -> Option<Vec<RecordedCall>> {
        let (compare, write) = calls::guarded_call(request)?;
        let Some(TargetUnion::ModRevision(revision @ 1..)) = compare.target_union else {
            return None;
        };
        let write = self.conditional(write, revision.unsigned_abs())?;
        let is_get = |call: &Call| matches!(call, Call::Get { key } if *key == compare.key);
        let read = match &request.failure[..] {
            [] => None,
            [read] => Some(calls::call(read.request.as_ref()?).filter(is_get)?),
            _ => return None,
        };
        let in_branch = |call, succeeded| RecordedCall {
            call,
            branch: Some(succeeded),
        };
        let read = read.map(|call| in_branch(call, false));
        Some([in_branch(write, true)].into_iter().chain(read).collect())
    }

    /// Returns the call that a write is if its key has this revision; `None` if it is no put or deletion.
    fn conditional(&self, write: Call, revision: Revision) -> Option<Call> {
        let new = match &write {
            Call::Put { value, .. } => Some(value.clone()),
            Call::Delete { .. } => None,
            Call::Get { .. } | Call::CompareAndSet { .. } => return None,
        };
        let key = write.key().clone();
        let known = self.latest.get(&key);
        let expected = match known.map(|(latest, value)| (revision.cmp(latest), value)) {
            Some((Ordering::Equal, value)) if new.is_some() => value.clone(),
            // The key had a later revision before this request began, so a success is a violation.
            Some((Ordering::Less, _)) => format!("(its value at revision {revision})").into(),
            _ => return Some(write),
        };
        Some(Call::CompareAndSet {
            key,
            expected: Some(expected),
            new: new.unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(value: &'static str) -> Call {
        Call::Put {
            key: "k".into(),
            value: value.into(),
        }
    }

    #[test]
    fn a_revision_stands_for_the_value_that_was_seen_with_it() {
        let mut known = KnownValues::default();
        for (value, revision) in [("seven", Some(7)), ("five", Some(5))] {
            known.learn(&put(value), &Outcome::Put { revision });
        }
        let expected = |revision| match known.conditional(put("new"), revision) {
            Some(Call::CompareAndSet { expected, .. }) => expected,
            other => {
                assert_eq!(other, Some(put("new")));
                None
            }
        };
        assert_eq!(expected(7), Some("seven".into()));
        assert_eq!(expected(5), Some("(its value at revision 5)".into()));
        assert_eq!(expected(8), None);
        assert_eq!(known.bytes, ENTRY_BYTES + "kseven".len());
    }
}
