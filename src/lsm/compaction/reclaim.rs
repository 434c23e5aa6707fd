//! Compactions that reclaim space: tables most of whose versions no reader can see any more, and those that
//! hide versions below them.
//!
//! While the disk is nearly full, a small part of a table is reason enough. This costs more writes, but then
//! there are few others.

use super::{Choice, Situation, level0, targets::Targets};
use crate::lsm::{
    key_version::Seq,
    table::TableInfo,
    version::{LEVELS, VersionShape},
};

/// A table is rewritten to reclaim space if so many times its hidden versions are all of its versions.
pub(super) const WASTE_SHARE: u64 = 2;

/// The same while the disk is nearly full.
const WASTE_SHARE_RECLAIMING: u64 = 16;

/// A wasteful table of level 0 goes down early if so many times its size exceeds the level that is rewritten for it.
const LEVEL0_SHARE: u64 = 4;

/// Versions are much smaller than others if those have this multiple of their size.
const SIZE_FACTOR: u64 = 4;

impl Situation<'_> {
    /// A table to rewrite in place, because no reader can see most of it any more.
    pub(super) fn sweep(&self) -> Option<Choice> {
        if !self.has_room_below() {
            return None;
        }
        (1..LEVELS).rev().find_map(|level| {
            let tables = self.shape.level(level).iter().enumerate();
            let wasteful = tables.filter(|(_, table)| self.is_wasteful(table));
            wasteful.map(|(table, _)| table).find_map(|table| {
                let choice = self.complete(vec![(level, table..table + 1)], level)?;
                choice.is_bottom.then_some(choice)
            })
        })
    }

    /// A table with keys that the owner has given up, to be rewritten in place. One of level 0 goes down.
    pub(super) fn purge(&self, targets: &Targets) -> Option<Choice> {
        if self.purgeable.is_empty() || !self.has_room_below() {
            return None;
        }
        let is_due = |level: usize, table: usize| {
            self.purgeable.contains(&self.shape.level(level)[table].id)
        };
        let has_due = |group: &[usize]| group.iter().any(|table| is_due(0, *table));
        level0::choose(self, targets.base, has_due).or_else(|| {
            (1..LEVELS).find_map(|level| {
                let mut due = (0..self.shape.level(level).len()).filter(|it| is_due(level, *it));
                due.find_map(|table| self.complete(vec![(level, table..table + 1)], level))
            })
        })
    }

    /// True if a table should be rewritten to reclaim space.
    pub(super) fn is_wasteful(&self, table: &TableInfo) -> bool {
        is_wasteful(table, self.gc_watermark, self.waste_share())
    }

    pub(super) fn waste_share(&self) -> u64 {
        match self.reclaims {
            true => WASTE_SHARE_RECLAIMING,
            false => WASTE_SHARE,
        }
    }

    /// A table that has little but range tombstones or much smaller values, towards the versions below that they hide from
    /// all readers; or a wasteful table of level 0, such as one of a few keys that were often overwritten.
    pub(super) fn sink(&self, targets: &Targets) -> Option<Choice> {
        if !self.has_room_below() {
            return None;
        }
        let is_heavy = |level: usize, table: &TableInfo| {
            deletes_much(table, self.waste_share()) && self.is_wasteful(table)
                || table.properties.seq_max <= self.gc_watermark
                    && shrinks_much(&self.shape, level, table, self.waste_share())
        };
        let base = self.shape.level(targets.base).iter();
        let base_bytes: u64 = base.map(|table| table.weight()).sum();
        // Tables of level 0 are not rewritten in place.
        let is_due = |table: &TableInfo| {
            let is_worth = self.reclaims || table.weight() * LEVEL0_SHARE > base_bytes;
            is_heavy(0, table) || is_worth && self.is_wasteful(table)
        };
        let level0 = level0::choose(self, targets.base, |group| {
            let mut tables = group.iter().map(|table| self.shape.level(0)[*table]);
            tables.any(is_due) || self.hides_history(group, targets.base)
        });
        level0.or_else(|| {
            (1..LEVELS - 1).find_map(|level| {
                let tables = self.shape.level(level).iter().enumerate();
                let mut heavy = tables.filter(|(_, table)| is_heavy(level, table));
                heavy.find_map(|(table, _)| {
                    self.complete(vec![(level, table..table + 1)], level + 1)
                })
            })
        })
    }

    /// True if the tables of a group of level 0 whose history is compacted may hide much of each other, or of the base
    /// level. No table knows that of itself, and without further writes level 0 never fills.
    fn hides_history(&self, group: &[usize], base: usize) -> bool {
        let tables = group.iter().map(|table| self.shape.level(0)[*table]);
        let (old, young): (Vec<_>, Vec<_>) =
            tables.partition(|table| table.properties.seq_max <= self.compacted);
        let smallest = old.iter().map(|table| &table.properties.smallest).min();
        let end = old.iter().map(|table| &table.properties.end).max();
        let Some((smallest, end)) = smallest.zip(end) else {
            return false;
        };
        let below = self.shape.overlap_bytes(base, smallest, end);
        let weight = |tables: &[&TableInfo]| tables.iter().map(|it| it.weight()).sum::<u64>();
        let share = LEVEL0_SHARE.max(self.waste_share());
        (old.len() > 1 || below > 0) && weight(&old) * share > weight(&young) + below
    }
}

/// True if a table has range tombstones, or at least one tombstone for each `share` versions: below it there is
/// probably as much to remove.
fn deletes_much(table: &TableInfo, share: u64) -> bool {
    let properties = &table.properties;
    let tombstones = properties.tombstones;
    properties.range_tombstones > 0 || tombstones > 0 && share * tombstones >= properties.entries
}

/// True if a table has a key for each `share` versions below it, and those are much larger. It probably hides them, and is
/// too small to go down for its size.
pub(super) fn shrinks_much(
    shape: &VersionShape<'_>,
    level: usize,
    table: &TableInfo,
    share: u64,
) -> bool {
    let properties = &table.properties;
    let (mut entries, mut bytes) = (0, 0);
    for below in level + 1..LEVELS {
        for other in
            &shape.level(below)[shape.overlap(below, &properties.smallest, &properties.end)]
        {
            entries += other.properties.entries;
            bytes += other.weight();
        }
    }
    (1..=share * properties.keys).contains(&entries)
        && bytes / entries >= SIZE_FACTOR * table.weight() / properties.entries.max(1)
}

/// True if the invisible part of a table is at least one `share`-th: tombstones, and versions that a newer one of
/// their key hides, all at or below the GC watermark.
pub(super) fn is_wasteful(table: &TableInfo, gc_watermark: Seq, share: u64) -> bool {
    let properties = &table.properties;
    let hidden = properties.entries.saturating_sub(properties.keys);
    let waste = hidden + properties.tombstones + properties.range_tombstones;
    waste > 0 && share * waste >= properties.entries && properties.seq_max <= gc_watermark
}
