//! The super-version: the memtables and tables that readers see, as one value.

use std::sync::Arc;

use bytes::Bytes;

use super::Version;
use crate::lsm::{
    error::Result,
    key_version::{Seq, ValuePart},
    memtable::{FoundVersion, Memtable},
};

/// The contents of the database at one moment.
#[derive(Clone)]
pub(crate) struct SuperVersion {
    /// The memtable that takes writes.
    pub(crate) active: Arc<Memtable>,
    /// The memtables that wait for their flush, the oldest first.
    pub(crate) frozen: Vec<FrozenMemtable>,
    /// The tables.
    pub(crate) version: Arc<Version>,
    /// The number of restores so far. Tables that were begun in an earlier generation must not be
    /// added.
    pub(crate) generation: u64,
}

/// A memtable that takes no more writes.
#[derive(Clone)]
pub(crate) struct FrozenMemtable {
    /// The memtable.
    pub(crate) memtable: Arc<Memtable>,
    /// The owner's metadata, which becomes durable together with the memtable.
    pub(crate) metadata: Bytes,
}

impl SuperVersion {
    /// Returns the newest version of `key` at or below `at`, unless a range tombstone hides it.
    pub(crate) async fn get(
        &self,
        key: &[u8],
        at: Seq,
        part: ValuePart,
    ) -> Result<Option<FoundVersion>> {
        // Versions of a key are written in their order. So the first source from new to old that
        // has one has the newest, and no older source has a range tombstone that hides it.
        let mut hidden_below = 0;
        for memtable in self.memtables() {
            let covering = memtable.tombstones().newest(key, at);
            hidden_below = hidden_below.max(covering.unwrap_or(0));
            if let Some(hit) = memtable.get(key, at, part) {
                return Ok(Some(hit).filter(|(seq, _)| *seq >= hidden_below));
            }
        }
        self.version.get(key, at, part, hidden_below).await
    }

    /// Announces the read of the newest version of `key`, if that is in a table.
    pub(crate) fn prefetch(&self, key: &[u8]) {
        if !self.memtables().any(|memtable| memtable.contains(key)) {
            self.version.covering(key).any(|table| table.prefetch(key));
        }
    }

    /// Returns the memtables from new to old.
    fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        let frozen = self.frozen.iter().rev().map(|frozen| &frozen.memtable);
        std::iter::once(&self.active).chain(frozen)
    }
}
