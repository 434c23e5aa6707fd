//! Events: the changes of keys in the order of their revisions, for watches.
//!
//! The last changes are in memory, once for all watches (`RecentEvents`). Older ones are read from the store by the
//! revision index, so a watch that resumes costs as much as the events that it missed. There is no queue per watch:
//! whoever falls behind reads older events.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use parking_lot::RwLock;

use super::{
    KeyRange, KeyValue,
    cursor::{Change, TxnOverlay},
    page::answer_bytes,
};
use crate::{env::rare, types::Revision};

/// The number of changes in memory.
const RECENT_MAX: usize = 16_384;

/// Their size in bytes.
const RECENT_BYTES_MAX: usize = 16 << 20;

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeEvent {
    /// The revision that changed the key.
    pub revision: Revision,
    /// The key.
    pub key: Bytes,
    /// The key after the change; `None` if it was deleted.
    pub kv: Option<KeyValue>,
}

/// Events of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventPage {
    /// The events by revision, and by operation within a revision. Those of one revision are on one page.
    pub events: Vec<ChangeEvent>,
    /// There are no further events up to this revision.
    pub through: Revision,
}

/// The changes of the last revisions. Clones share them.
#[derive(Clone, Default)]
pub(super) struct RecentEvents {
    recent: Arc<RwLock<Recent>>,
}

#[derive(Default)]
struct Recent {
    events: VecDeque<ChangeEvent>,
    bytes: usize,
    /// All changes after this revision are there.
    after: Revision,
}

impl RecentEvents {
    /// Forgets all changes. The next ones follow `revision`.
    pub fn reset(&self, revision: Revision) {
        *self.recent.write() = Recent {
            after: revision,
            ..Recent::default()
        };
    }

    /// Adds the changes of the next revision.
    pub fn add(&self, changes: &TxnOverlay, revision: Revision) {
        let mut order: Vec<(&Bytes, &Change)> = changes.iter().collect();
        order.sort_unstable_by_key(|(_, change)| change.operation);
        let mut recent = self.recent.write();
        for (key, change) in order {
            let event = ChangeEvent {
                revision,
                key: key.clone(),
                kv: change.to.clone(),
            };
            recent.bytes += event.bytes();
            recent.events.push_back(event);
        }
        recent.shrink();
    }

    /// Returns the events of a range from revision `from` to `through`, of about `bytes_max` bytes. `None` if some of
    /// these revisions are not in memory.
    pub fn read(
        &self,
        keys: &KeyRange,
        from: Revision,
        through: Revision,
        bytes_max: usize,
    ) -> Option<EventPage> {
        let recent = self.recent.read();
        if from <= recent.after {
            return None;
        }
        let mut page = EventPage::default();
        let mut bytes = 0;
        let first = recent.events.partition_point(|event| event.revision < from);
        for event in recent.events.range(first..) {
            let is_next = page
                .events
                .last()
                .is_none_or(|last| last.revision < event.revision);
            if event.revision > through || is_next && bytes >= bytes_max {
                page.through = through.min(event.revision - 1);
                return Some(page);
            }
            if keys.contains(&event.key) {
                bytes += event.bytes();
                page.events.push(event.clone());
            }
        }
        page.through = through;
        Some(page)
    }
}

impl Recent {
    /// Removes the oldest revisions until the rest is within the limits.
    fn shrink(&mut self) {
        while self.events.len() > rare::bound("recent changes", RECENT_MAX, 1)
            || self.bytes > rare::bound("the size of recent changes", RECENT_BYTES_MAX, 256)
        {
            let Some(oldest) = self.events.pop_front() else {
                return;
            };
            self.bytes -= oldest.bytes();
            self.after = oldest.revision;
        }
    }
}

impl ChangeEvent {
    /// Returns the approximate size in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.key.len() + self.kv.as_ref().map_or(0, answer_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::RangeEnd;

    fn deletions(keys: &[&'static str]) -> TxnOverlay {
        let change = |(operation, key): (usize, &&'static str)| {
            let operation = operation as u32;
            (
                Bytes::from_static(key.as_bytes()),
                Change {
                    operation,
                    to: None,
                    lease_before: 0,
                },
            )
        };
        keys.iter().enumerate().map(change).collect()
    }

    #[test]
    fn a_page_has_whole_revisions_in_the_order_of_their_operations() {
        let recent = RecentEvents::default();
        recent.reset(1);
        recent.add(&deletions(&["b", "a"]), 2);
        recent.add(&deletions(&["c"]), 3);
        let page = recent.read(&KeyRange::all(), 2, 3, 1).unwrap();
        let keys: Vec<&[u8]> = page.events.iter().map(|event| &event.key[..]).collect();
        assert_eq!((keys, page.through), (vec![&b"b"[..], b"a"], 2));
        assert_eq!(recent.read(&KeyRange::all(), 3, 3, 1).unwrap().through, 3);
        assert_eq!(
            recent.read(&KeyRange::all(), 1, 3, 1),
            None,
            "older than the memory"
        );
        let only = KeyRange {
            start: Bytes::from_static(b"c"),
            end: RangeEnd::Single,
        };
        let page = recent.read(&only, 2, 3, 100).unwrap();
        assert_eq!((page.events.len(), page.through), (1, 3));
    }

    #[test]
    fn the_oldest_revisions_make_room() {
        let recent = RecentEvents::default();
        for revision in 1..=RECENT_MAX as u64 + 1 {
            recent.add(&deletions(&["a"]), revision);
        }
        assert_eq!(recent.read(&KeyRange::all(), 1, 2, 1), None);
        assert!(recent.read(&KeyRange::all(), 2, 2, 1).is_some());
    }
}
