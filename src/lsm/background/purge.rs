//! Keys that the owner has given up, as a shard does in a split. They are scattered, so no range tombstone can cover them.
//!
//! The owner first *hides* them from ranges. When it no longer needs them after a crash either, it has them *purged*: merges leave
//! them out, and a table is rewritten if one of its first keys is among them. Hiding stays in force, so a key that this sample misses
//! only takes space. Neither filter is stored, and the owner sets both again after opening.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::{Mutex, RwLock};

use super::state::DbState;
use crate::lsm::{
    error::Result,
    iter::{KeyFilter, MergeIter, MergeSource, RunCursor},
    table::Caching,
    version::{LEVELS, Version},
};

/// The number of versions at the beginning of a table that are examined.
const SAMPLED_VERSIONS: usize = 512;

/// The filters of a database.
#[derive(Default)]
pub(crate) struct KeyFilters {
    /// Accepts the keys that ranges show.
    pub visible: RwLock<Option<KeyFilter>>,
    purge: Mutex<Purge>,
}

#[derive(Default)]
struct Purge {
    /// Accepts the keys that merges keep.
    kept: Option<KeyFilter>,
    /// The examined tables by id, each with true if it has other keys.
    sampled: BTreeMap<u64, bool>,
}

impl KeyFilters {
    /// Has all keys but these purged.
    pub fn keep_only(&self, kept: KeyFilter) {
        *self.purge.lock() = Purge {
            kept: Some(kept),
            sampled: BTreeMap::new(),
        };
    }

    /// Returns the filter of merges.
    pub fn kept(&self) -> Option<KeyFilter> {
        self.purge.lock().kept.clone()
    }

    /// Returns the ids of the tables that are to be rewritten.
    pub fn purgeable(&self) -> BTreeSet<u64> {
        let purge = self.purge.lock();
        let found = purge.sampled.iter().filter(|(_, has_others)| **has_others);
        found.map(|(id, _)| *id).collect()
    }
}

/// Examines the tables that have not been, if keys are being purged.
pub(super) async fn sample_tables(db: &DbState) {
    let Some(kept) = db.filters.kept() else {
        return;
    };
    let version = Arc::clone(&db.versions.load().version);
    let known = db.filters.purge.lock().sampled.clone();
    let mut sampled = BTreeMap::new();
    for level in 0..LEVELS {
        for (place, table) in version.level(level).iter().enumerate() {
            let id = table.info().id;
            let has_others = match known.get(&id) {
                Some(known) => Ok(*known),
                None => begins_with_others(&version, level, place, &kept).await,
            };
            // Readers and the scrub report a table that cannot be read.
            sampled.extend(has_others.map(|it| (id, it)));
        }
    }
    let mut purge = db.filters.purge.lock();
    if (purge.kept.as_ref()).is_some_and(|present| Arc::ptr_eq(present, &kept)) {
        purge.sampled = sampled;
    }
}

/// Returns true if a filter rejects one of the first keys of a table.
async fn begins_with_others(
    version: &Arc<Version>,
    level: usize,
    place: usize,
    kept: &KeyFilter,
) -> Result<bool> {
    let table = place..place + 1;
    let cursor = RunCursor::seek(Arc::clone(version), level, table, &[], Caching::Pass).await?;
    let mut versions = MergeIter::new(vec![MergeSource::Run(Box::new(cursor))]);
    for _ in 0..SAMPLED_VERSIONS {
        match versions.entry() {
            Some(entry) if kept(entry.key) => versions.advance().await?,
            other => return Ok(other.is_some()),
        }
    }
    Ok(false)
}
