//! The changes of one revision, ordered by key, so that those of a range are found by bisection.

use std::{cmp::Ordering, sync::Arc};

use bytes::Bytes;

use super::{events::ChangeEvent, filter::EventFilter};
use crate::{
    KeyRange,
    kv::cursor::{Change, TxnOverlay},
    types::Revision,
};

/// The changes of one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevisionEvents {
    pub(crate) revision: Revision,
    /// The changes by key, each with the number of its operation.
    pub(crate) events: Arc<[(u32, ChangeEvent)]>,
    /// Their size, and the memory that they may keep alive, in bytes.
    pub(super) bytes: usize,
    pub(super) held_bytes: usize,
}

impl RevisionEvents {
    pub(super) fn new(changes: &TxnOverlay, revision: Revision) -> Self {
        let event = |(key, change): (&Bytes, &Change)| {
            let (key, kv) = (key.clone(), change.to.clone());
            (change.operation, ChangeEvent { revision, key, kv })
        };
        RevisionEvents::of(revision, changes.iter().map(event).collect())
    }

    /// Takes changes that are ordered by key.
    pub(crate) fn of(revision: Revision, events: Arc<[(u32, ChangeEvent)]>) -> Self {
        let bytes = events.iter().map(|(_, event)| event.bytes()).sum();
        RevisionEvents {
            revision,
            events,
            bytes,
            held_bytes: bytes,
        }
    }

    /// Counts the changes as at least so much memory.
    pub(super) fn holding(self, bytes: usize) -> Self {
        let held_bytes = self.bytes.max(bytes);
        RevisionEvents { held_bytes, ..self }
    }

    /// Returns the changes that a filter accepts; `None` if there are none.
    pub(super) fn passing(&self, filter: &EventFilter) -> Option<Self> {
        let passing = || self.events.iter().filter(|(_, it)| filter.accepts(&it.key));
        match passing().count() {
            0 => None,
            count if count == self.events.len() => Some(self.clone()),
            _ => Some(RevisionEvents::of(
                self.revision,
                passing().cloned().collect(),
            )),
        }
    }

    /// Joins the changes of several shards at one revision.
    pub(super) fn join(parts: &[RevisionEvents]) -> Self {
        if let [only] = parts {
            return only.clone();
        }
        let mut events = Vec::from_iter(parts.iter().flat_map(|part| part.events.iter().cloned()));
        events.sort_by(|(_, a), (_, b)| a.key.cmp(&b.key));
        let held_bytes = parts.iter().map(|part| part.held_bytes).sum();
        RevisionEvents::of(parts[0].revision, events.into()).holding(held_bytes)
    }

    /// Returns the changes of a range.
    pub(super) fn within(&self, keys: &KeyRange) -> &[(u32, ChangeEvent)] {
        part_within(&self.events, keys, |(_, event)| &event.key)
    }

    /// Appends the events of a range, in the order of their operations.
    pub(super) fn select(&self, keys: &KeyRange, out: &mut Vec<ChangeEvent>) {
        match self.within(keys) {
            [] => {}
            [(_, event)] => out.push(event.clone()),
            several => {
                let mut order: Vec<_> = several.iter().collect();
                order.sort_by_key(|(operation, _)| *operation);
                out.extend(order.into_iter().map(|(_, event)| event.clone()));
            }
        }
    }
}

/// Returns the items whose keys lie in a range. The keys of all items must ascend.
pub(super) fn part_within<'a, 'k, T>(
    items: &'a [T],
    keys: &KeyRange,
    key: impl Fn(&'a T) -> &'k Bytes,
) -> &'a [T] {
    let bisect = |items: &'a [T], is_before: &dyn Fn(&Bytes) -> bool| {
        items.binary_search_by(|item| match is_before(key(item)) {
            true => Ordering::Less,
            false => Ordering::Greater,
        })
    };
    let (Ok(first) | Err(first)) = bisect(items, &|key| *key < keys.start);
    let rest = &items[first..];
    let (Ok(count) | Err(count)) = bisect(rest, &|key| keys.contains(key));
    &rest[..count]
}
