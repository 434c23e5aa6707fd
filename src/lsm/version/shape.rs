//! The shape of a version: its tables by their descriptions alone, without access to the files.

use std::ops::Range;

use super::LEVELS;
use crate::lsm::table::{TableInfo, ValueFiles};

/// The descriptions of all tables, level by level, each level in the order of its version.
pub(crate) struct VersionShape<'a> {
    levels: [Vec<&'a TableInfo>; LEVELS],
    /// The value files that they use.
    pub(crate) value_files: &'a ValueFiles,
}

impl<'a> VersionShape<'a> {
    /// The shape of these levels.
    pub(crate) fn new(levels: [Vec<&'a TableInfo>; LEVELS], value_files: &'a ValueFiles) -> Self {
        VersionShape {
            levels,
            value_files,
        }
    }

    /// The tables of a level.
    pub(crate) fn level(&self, level: usize) -> &[&'a TableInfo] {
        &self.levels[level]
    }

    /// The bytes of all tables of a level.
    pub(crate) fn bytes(&self, level: usize) -> u64 {
        bytes(&self.levels[level])
    }

    /// The tables of a level below 0 that have keys from `smallest` on and before `end`.
    pub(crate) fn overlap(&self, level: usize, smallest: &[u8], end: &[u8]) -> Range<usize> {
        assert!(level > 0, "level 0 is not sorted by key");
        let tables = &self.levels[level];
        let from = tables.partition_point(|table| table.properties.ends_before(smallest));
        let to = tables.partition_point(|table| table.properties.smallest < end);
        from..to.max(from)
    }

    /// True if a table of any level overlaps these keys.
    pub(crate) fn overlaps(&self, smallest: &[u8], end: &[u8]) -> bool {
        let touches = |table: &&TableInfo| {
            &table.properties.smallest[..] < end && !table.properties.ends_before(smallest)
        };
        self.levels[0].iter().any(touches)
            || (1..LEVELS).any(|level| !self.overlap(level, smallest, end).is_empty())
    }

    /// The bytes of the tables of a level that overlap these keys; 0 below the last level.
    pub(crate) fn overlap_bytes(&self, level: usize, smallest: &[u8], end: &[u8]) -> u64 {
        match level < LEVELS {
            true => bytes(&self.levels[level][self.overlap(level, smallest, end)]),
            false => 0,
        }
    }
}

/// The total size of some tables, in bytes.
fn bytes(tables: &[&TableInfo]) -> u64 {
    tables.iter().map(|table| table.weight()).sum()
}
