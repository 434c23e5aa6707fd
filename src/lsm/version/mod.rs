//! Versions: immutable sets of tables, and the super-versions that readers pin.
//!
//! A [`Version`] lists the tables of all levels. It never changes: an edit makes a new one, and
//! readers keep the one with which they began. A [`SuperVersion`] adds the memtables; the
//! [`VersionSet`] holds the current one and swaps it as a whole. A table's file becomes obsolete
//! when the manifest no longer names it and nobody refers to it any more (`obsolete_files`).
//!
//! # Invariants
//! 1. In each level below 0, tables are sorted by key and do not overlap.
//! 2. Level 0 is sorted from new to old.
//! 3. The versions of a level are newer than those of the same key in the levels below.

mod files;
mod obsolete_files;
mod shape;
mod super_version;
mod version_set;

use std::{
    ops::{Bound, Range},
    sync::Arc,
};

use bytes::Bytes;

use super::{
    error::Result,
    key_version::{Seq, ValuePart},
    memtable::FoundVersion,
    table::{TableInfo, ValueFiles},
};

pub(crate) use files::Files;
pub(crate) use obsolete_files::{LiveTable, ObsoleteFiles};
pub(crate) use shape::VersionShape;
pub(crate) use super_version::{FrozenMemtable, SuperVersion};
pub(crate) use version_set::VersionSet;

/// The number of levels.
pub(crate) const LEVELS: usize = 7;

/// An immutable set of tables, by level.
#[derive(Clone, Default)]
pub(crate) struct Version {
    /// The tables of each level: in level 0 from new to old, in the others by key.
    levels: [Vec<Arc<LiveTable>>; LEVELS],
    /// The tables that have range tombstones, in the same order.
    tombstoned: [Vec<Arc<LiveTable>>; LEVELS],
    /// The value files that the tables use.
    value_files: ValueFiles,
}

impl Version {
    /// The tables of a level, in the order of the level.
    pub(crate) fn level(&self, level: usize) -> &[Arc<LiveTable>] {
        &self.levels[level]
    }

    /// The tables of a level that have range tombstones, in the order of the level.
    pub(crate) fn tombstoned(&self, level: usize) -> &[Arc<LiveTable>] {
        &self.tombstoned[level]
    }

    /// The value files that the tables use.
    pub(crate) fn value_files(&self) -> &ValueFiles {
        &self.value_files
    }

    /// The number of tables and value files.
    pub(crate) fn file_count(&self) -> u64 {
        let tables: usize = self.levels.iter().map(Vec::len).sum();
        (tables + self.value_files.iter().count()) as u64
    }

    /// All tables.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<LiveTable>> {
        self.levels.iter().flatten()
    }

    /// Returns this version without the tables of `removed` and with those of `added`, given with
    /// their levels.
    pub(crate) fn edit(&self, removed: &[u64], added: &[(usize, Arc<LiveTable>)]) -> Version {
        let mut levels = self.levels.clone();
        for tables in &mut levels {
            tables.retain(|table| !removed.contains(&table.info().id));
        }
        for (level, table) in added {
            levels[*level].push(Arc::clone(table));
        }
        let version = Version {
            levels,
            ..Version::default()
        }
        .sorted();
        assert!(version.is_ordered(), "tables of one level do not overlap");
        version
    }

    /// Returns the version of these tables, or `None` if tables overlap that must not.
    pub(crate) fn of(tables: Vec<(usize, Arc<LiveTable>)>) -> Option<Version> {
        let mut version = Version::default();
        for (level, table) in tables {
            version.levels[level].push(table);
        }
        Some(version.sorted()).filter(Version::is_ordered)
    }

    /// Returns the newest version of `key` at or below `at` in any table, unless its number is
    /// below `hidden_below` or a range tombstone hides it.
    pub(crate) async fn get(
        &self,
        key: &[u8],
        at: Seq,
        part: ValuePart,
        mut hidden_below: Seq,
    ) -> Result<Option<FoundVersion>> {
        // From new to old: the first table that has a version at or below `at` has the newest one.
        for table in self.covering(key) {
            let properties = &table.info().properties;
            if properties.seq_max < hidden_below {
                continue;
            }
            if properties.range_tombstones > 0 {
                let covering = table.tombstones().await?.newest(key, at);
                hidden_below = hidden_below.max(covering.unwrap_or(0));
            }
            if let Some(hit) = table.get_part(key, at, part).await? {
                return Ok(Some(hit).filter(|(seq, _)| *seq >= hidden_below));
            }
        }
        Ok(None)
    }

    /// Returns the tables whose range contains `key`, from new to old.
    fn covering(&self, key: &[u8]) -> impl Iterator<Item = &Arc<LiveTable>> {
        let level0 = self.levels[0].iter().filter(|table| covers(table, key));
        let below = self.levels[1..].iter().filter_map(|tables| {
            let place = tables.partition_point(|table| ends_before(table, key));
            tables.get(place).filter(|table| covers(table, key))
        });
        level0.chain(below)
    }

    /// Returns the tables of a run without those that end before `key`.
    pub(crate) fn skip_before(&self, level: usize, run: Range<usize>, key: &[u8]) -> Range<usize> {
        let tables = &self.levels[level][run.clone()];
        let before = tables.partition_point(|table| ends_before(table, key));
        run.start + before..run.end
    }

    /// Returns the tables of a run without those that begin at or behind `key`.
    pub(crate) fn skip_from(&self, level: usize, run: Range<usize>, key: &[u8]) -> Range<usize> {
        let tables = &self.levels[level][run.clone()];
        let before = tables.partition_point(|table| table.info().properties.smallest < key);
        run.start..run.start + before
    }

    /// Returns the tables of a run without those that begin behind the end of a range.
    pub(crate) fn skip_beyond(
        &self,
        level: usize,
        run: Range<usize>,
        end: Bound<&[u8]>,
    ) -> Range<usize> {
        let tables = &self.levels[level][run.clone()];
        let inside = |table: &Arc<LiveTable>| !is_beyond(end, &table.info().properties.smallest);
        run.start..run.start + tables.partition_point(inside)
    }

    /// Returns a version of only these tables, given as places in their levels.
    pub(crate) fn only(&self, tables: &[(usize, Range<usize>)]) -> Version {
        let mut only = Version::default();
        for (level, tables) in tables {
            only.levels[*level].extend_from_slice(&self.levels[*level][tables.clone()]);
        }
        only.sorted()
    }

    /// The descriptions of all tables, for the choice of compactions.
    pub(crate) fn shape(&self) -> VersionShape<'_> {
        VersionShape::new(
            self.levels.each_ref().map(|tables| infos(tables)),
            &self.value_files,
        )
    }

    fn sorted(mut self) -> Version {
        let (level0, below) = self.levels.split_first_mut().expect("there is a level 0");
        // Ids ascend in the order of flushes.
        level0.sort_by_key(|table| std::cmp::Reverse(table.info().id));
        for tables in below {
            tables.sort_by(|a, b| {
                a.info()
                    .properties
                    .smallest
                    .cmp(&b.info().properties.smallest)
            });
        }
        for (level, tables) in self.levels.iter().enumerate() {
            let has_some = |table: &&Arc<LiveTable>| table.info().properties.range_tombstones > 0;
            self.tombstoned[level] = tables.iter().filter(has_some).cloned().collect();
        }
        let uses = self
            .tables()
            .flat_map(|table| table.info().values.files.iter());
        self.value_files = uses.collect();
        self
    }

    fn is_ordered(&self) -> bool {
        let disjoint = |pair: &[Arc<LiveTable>]| {
            pair[0].info().properties.end <= pair[1].info().properties.smallest
        };
        let mut below = self.levels[1..].iter();
        below.all(|tables| tables.windows(2).all(disjoint))
    }
}

fn infos(tables: &[Arc<LiveTable>]) -> Vec<&TableInfo> {
    tables.iter().map(|table| table.info()).collect()
}

/// True if a key lies behind the end of a range.
pub(crate) fn is_beyond(end: Bound<&[u8]>, key: &[u8]) -> bool {
    match end {
        Bound::Unbounded => false,
        Bound::Included(end) => key > end,
        Bound::Excluded(end) => key >= end,
    }
}

/// True if a key lies in the table's range.
fn covers(table: &LiveTable, key: &[u8]) -> bool {
    (&table.info().properties.smallest as &Bytes) <= key && !ends_before(table, key)
}

/// True if a key lies behind the table's range.
fn ends_before(table: &LiveTable, key: &[u8]) -> bool {
    table.info().properties.ends_before(key)
}
