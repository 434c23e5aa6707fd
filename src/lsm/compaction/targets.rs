//! Target sizes of the levels.
//!
//! The last level holds nearly all data and has no limit. While it is small, level 0 is merged
//! straight into it: a level in between would only add writes. Once it exceeds the minimum size of
//! a level a few times, the level above comes into use, smaller by a factor, and so on upwards. So
//! each byte is written about as often as there are levels in use, and outdated versions take a
//! fraction of the whole.

use super::ExpiringKeyspace;
use crate::lsm::{
    options::Options,
    version::{LEVELS, VersionShape},
};

/// The size at which a level gets another one above it, in minimum sizes of a level. Below that,
/// skipping a level is cheaper than writing data once more.
const SPLIT_FACTOR: u64 = 4;

/// The score at which a level is due for compaction.
pub(crate) const SCORE_DUE: u64 = 1000;

/// The target size of each level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Targets {
    /// The base level, into which level 0 is compacted.
    pub(crate) base: usize,
    /// The target sizes in bytes; 0 for the levels above `base`, which should be empty.
    pub(crate) bytes: [u64; LEVELS],
}

impl Targets {
    /// The target sizes for the present tables. The expiring keyspace does not count: its tables
    /// never pass through the levels.
    pub(crate) fn of(shape: &VersionShape<'_>, options: &Options) -> Targets {
        let base_bytes = (options.level_base_bytes as u64).max(1);
        let factor = (options.level_factor as u64).max(2);
        let expiring = ExpiringKeyspace::of(options);
        let bytes_of = |level: usize| -> u64 {
            let tables = shape.level(level).iter();
            let ordinary = tables.filter(|table| !expiring.holds(&table.properties));
            ordinary.map(|table| table.weight()).sum()
        };
        let largest = (1..LEVELS).map(bytes_of).max();
        let mut bytes = [0; LEVELS];
        let mut level = LEVELS - 1;
        bytes[level] = largest.unwrap_or(0).max(base_bytes);
        while level > 1 && bytes[level] > SPLIT_FACTOR * base_bytes {
            bytes[level - 1] = (bytes[level] / factor).max(base_bytes);
            level -= 1;
        }
        Targets { base: level, bytes }
    }

    /// The score of a level below 0 with this many bytes, in thousandths of its target size. The
    /// last level is never due.
    pub(super) fn score(&self, level: usize, bytes: u64) -> u64 {
        match self.bytes[level] {
            _ if level == LEVELS - 1 || bytes == 0 => 0,
            0 => SCORE_DUE,
            target => (u128::from(bytes) * 1000 / u128::from(target)) as u64,
        }
    }

    /// The compaction debt: the bytes by which levels exceed their target sizes.
    pub(crate) fn debt(&self, shape: &VersionShape<'_>) -> u64 {
        let excess = |level| shape.bytes(level).saturating_sub(self.bytes[level]);
        (1..LEVELS - 1).map(excess).sum()
    }
}

/// The score of level 0 with this many tables, in thousandths.
pub(super) fn level0_score(tables: usize, options: &Options) -> u64 {
    tables as u64 * 1000 / (options.level0_tables_max as u64 + 1)
}
