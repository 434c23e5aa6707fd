//! A skip list: an ordered map that one thread extends while any number read, without waiting for
//! each other (Pugh, "Skip lists: a probabilistic alternative to balanced trees", 1990).
//!
//! Versions are stored in *leaves* of a few each (`leaf`), and the leaves form a sorted linked
//! list. Above them are several lanes of *nodes*: one node for each leaf on the lowest
//! lane, and about a quarter of the nodes of a lane on the next one. A search follows the highest
//! lane as far as it can and then steps down (`towers`). Leaves instead of single versions mean ten
//! times fewer nodes to pass (Rao and Ross, "Cache conscious indexing for decision-support in main
//! memory", 1999). Each link has the prefix of the next key beside it, so that a search reads few
//! nodes that it does not pass. The newest version of a key usually needs no search (`hash_index`).
//!
//! ```text
//! node:  the version it begins with │ leaf │ link of lane 0 │ … │ link of its top lane
//! link:  prefix │ next node
//! ```
//!
//! A full leaf is replaced by two, of which the second gets a node of its own; the old leaf does
//! not change. Reading without locks is safe because:
//! 1. A version is complete before the store that adds it to the order of its leaf, a leaf before
//!    the store that links it to its node, and a node before the store that links it. Readers
//!    follow these links with acquire loads, so they see all that was written before.
//! 2. The lanes only lead near the target. A search that ends at the end of a leaf also reads the
//!    node behind that leaf, and continues there if it must. This chain of leaves is always
//!    complete.
//! 3. Nodes are never removed. The prefix beside a link is stored after the link and loaded before
//!    it, so it is at least the prefix of the node to which the link leads.
//! 4. A leaf that was replaced still leads to the node behind its last version, so a reader in it
//!    continues as before.
//! 5. Nothing is unlinked or freed while a [`SkipList`] or a [`SkipListCursor`] lives: each holds
//!    the arena.
//!
//! `tests/skiplist_loom.rs` runs these files under every interleaving of a writer and a reader, and
//! `.ci/valgrind` runs their tests under valgrind.

#![allow(unsafe_code, reason = "nodes of variable size, linked by pointers")]
#![deny(clippy::undocumented_unsafe_blocks)]

use std::sync::Arc;

use super::{
    leaf::SeekTarget,
    record,
    towers::{LeafPlace, Towers},
};
use crate::lsm::key_version::{KeyVersion, Seq};

/// A skip list, as its readers share it.
#[derive(Clone)]
pub(crate) struct SkipList {
    pub(super) list: Arc<Towers>,
}

/// A cursor in a skip list: on a version, or behind the last one.
pub(crate) struct SkipListCursor {
    list: Arc<Towers>,
    place: LeafPlace,
}

// SAFETY: the leaf lies in memory that `list` keeps alive, and leaves may be read from any thread.
unsafe impl Send for SkipListCursor {}
// SAFETY: a shared cursor only reads.
unsafe impl Sync for SkipListCursor {}

impl SkipList {
    /// Returns a cursor on the first version at or behind `(key, seq)`.
    pub(crate) fn seek(&self, key: &[u8], seq: Seq) -> SkipListCursor {
        self.cursor(self.list.seek(&SeekTarget::new(key, seq)))
    }

    /// Returns the first version at or behind `(key, seq)` and its shared tail, if it belongs to `key`.
    pub(crate) fn get(&self, key: &[u8], seq: Seq) -> Option<(KeyVersion<'_>, &[u8])> {
        // SAFETY: the records belong to the list, which `self` keeps alive.
        let read = |record| unsafe { (record::entry(record), record::shared_tail(record)) };
        let bucket = self.list.index.bucket(key);
        if bucket.is_absent() {
            return None;
        }
        let newest = bucket.newest().map(read);
        newest.filter(|(entry, _)| entry.seq <= seq).or_else(|| {
            let next = self.list.seek(&SeekTarget::new(key, seq)).record();
            next.map(read).filter(|(entry, _)| entry.key == key)
        })
    }

    /// Returns a cursor on the last version in front of `(key, seq)`, or on the last of all if
    /// there is no target. Of equal versions it is the one that hides the others.
    pub(crate) fn before(&self, target: Option<(&[u8], Seq)>) -> SkipListCursor {
        let place = match target {
            Some((key, seq)) => self.list.locate(&SeekTarget::new(key, seq)),
            None => self.list.end(),
        };
        self.cursor(self.list.step_back(place))
    }

    /// Returns a cursor on the first version of all.
    pub(crate) fn first(&self) -> SkipListCursor {
        self.cursor(self.list.start_of(self.list.head))
    }

    fn cursor(&self, place: LeafPlace) -> SkipListCursor {
        SkipListCursor {
            list: Arc::clone(&self.list),
            place,
        }
    }
}

impl SkipListCursor {
    /// The version under the cursor, without its shared tail; `None` behind the last one.
    pub(crate) fn entry(&self) -> Option<KeyVersion<'_>> {
        let record = self.place.record()?;
        // SAFETY: the record belongs to the list, which the cursor keeps alive longer than the
        // borrow that is returned.
        Some(unsafe { record::entry(record) })
    }

    /// The rest of that version's value, which is outside the arena.
    pub(crate) fn shared_tail(&self) -> &[u8] {
        // SAFETY: as in `entry`.
        let read = |record| unsafe { record::shared_tail(record) };
        self.place.record().map_or(&[], read)
    }

    /// Moves to the next version. Has no effect behind the last one.
    pub(crate) fn advance(&mut self) {
        if self.place.is_end() {
            return;
        }
        self.place.at += 1;
        if self.place.is_end()
            && let Some(next) = self.place.next()
        {
            self.place = self.list.start_of(next);
        }
    }

    /// Moves to the first version at or behind `(key, seq)`.
    pub(crate) fn seek(&mut self, key: &[u8], seq: Seq) {
        self.place = self.list.seek(&SeekTarget::new(key, seq));
    }

    /// Moves to the previous version, past versions that are hidden by equal ones; from the first
    /// version to behind the last. Links lead forwards only, so at the beginning of a leaf this
    /// takes a search.
    pub(crate) fn retreat(&mut self) {
        if let Some(entry) = self.entry() {
            let place = match self.place.at {
                0 => self.list.locate(&SeekTarget::new(entry.key, entry.seq)),
                _ => self.place,
            };
            self.place = self.list.step_back(place);
        }
    }
}
