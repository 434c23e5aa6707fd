//! The choice of compactions: a pure function of the present tables.
//!
//! Level 0 receives the flushed memtables. When it has too many tables, they are merged into the
//! *base* level, the highest level below 0 that is in use (`targets`). A level that exceeds its
//! target size gives one table to the level below, where it is merged with the tables that it
//! overlaps. The level that is fullest for its size comes first; in it, the table that costs least:
//! the one with the fewest bytes below it for its own.
//!
//! Other reasons for a compaction:
//! * A table that overlaps nothing in the next level *moves* there as it is, by one edit of the
//!   manifest, unless the next level is compressed in another way.
//! * A table most of whose versions no reader can see any more is rewritten in place. So space
//!   comes back also where nothing new arrives.
//! * A table that has little but range tombstones sinks through the versions that they hide. So does one
//!   with about as many keys as the tables below it, and much smaller values.
//! * Tables of level 0 go down early once their history is compacted, unless they are small beside those below.
//! * Tables of the expiring keyspace are removed without being read (`expiring`).
//! * A table whose large values keep a sparse file in place is rewritten with them (`value_files`).
//!
//! A merge needs space for its output before its inputs are removed. One that does not fit is not chosen.
//! While the disk is nearly full, tables are rewritten already if a small part of them is hidden, and
//! those with tombstones sink to the data that they hide.
//!
//! The rest of the folder serves those who write tables: which versions to keep (`version_gc`), and
//! where to cut tables (`table_writer`).
//!
//! # Invariants of a choice
//! 1. Tables of level 0 are chosen together with all others of level 0 that they overlap, directly
//!    or through others: no version goes down past an older one.
//! 2. Between input and output level nothing overlaps the keys of the choice; in the output level
//!    all tables that do are inputs.
//! 3. `is_bottom` is true only if nothing below the output level overlaps any of its keys.
//! 4. A choice has no level and key in common with a compaction in progress (`claim`).
//!
//! # What is left out
//! Merging tables of level 0 among themselves, which would shorten reads while the base level is
//! busy. Merging small neighbouring tables of the expiring keyspace.

mod claim;
mod expiring;
mod grandparents;
mod level0;
mod reclaim;
mod subcompactions;
mod table_writer;
mod targets;
mod value_files;
mod version_gc;

use std::{cmp::Reverse, collections::BTreeSet, ops::Range};

use bytes::Bytes;

use super::{
    key_version::Seq,
    options::Options,
    table::{TableInfo, ValueFiles},
    version::{LEVELS, VersionShape},
};
pub(crate) use claim::CompactionClaim;
pub(crate) use expiring::ExpiringKeyspace;
pub(crate) use grandparents::Grandparents;
use reclaim::is_wasteful;
pub(crate) use subcompactions::{Subcompaction, split};
pub(crate) use table_writer::TableWriter;
pub(crate) use targets::Targets;
pub(crate) use version_gc::VersionGc;

#[cfg(test)]
mod tests;

/// The most bytes of the next level that one output table may overlap, in tables of the usual size.
/// It bounds the later compaction of that table.
pub(crate) const GRANDPARENTS_FACTOR: u64 = 10;

/// The input of the decision.
pub(crate) struct Situation<'a> {
    /// The tables.
    pub(crate) shape: VersionShape<'a>,
    /// The target sizes.
    pub(crate) options: &'a Options,
    /// The GC watermark: no reader asks for an older state.
    pub(crate) gc_watermark: Seq,
    /// The GC watermark of the last [compaction of the history](super::Db::compact_history), or 0.
    pub(crate) compacted: Seq,
    /// The claims of compactions in progress.
    pub(crate) running: &'a [CompactionClaim],
    /// The free space on the disk in bytes.
    pub(crate) room_bytes: u64,
    /// True while the disk is nearly full.
    pub(crate) reclaims: bool,
    /// The ids of the tables with keys that the owner has given up.
    pub(crate) purgeable: BTreeSet<u64>,
}

/// A compaction to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Choice {
    /// The work on the input tables.
    pub(crate) action: CompactionAction,
    /// The input tables as ranges of places in a level, from new to old. Tables of one range do not
    /// overlap each other.
    pub(crate) inputs: Vec<(usize, Range<usize>)>,
    /// The level of the output tables.
    pub(crate) output_level: usize,
    /// True if no older versions of the merged keys exist elsewhere: tombstones can be removed.
    pub(crate) is_bottom: bool,
    /// The levels and keys that other compactions must not touch meanwhile.
    pub(crate) claim: CompactionClaim,
    /// The files in which a merge leaves large values.
    pub(crate) kept: ValueFiles,
}

/// The work of a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CompactionAction {
    /// The inputs are merged into new tables.
    Merge,
    /// The only input moves to the output level as it is.
    Move,
    /// The inputs have expired and are removed without being read.
    Expire,
}

/// Returns the most urgent compaction that may begin now, or `None` if there is none.
pub(crate) fn pick(situation: &Situation<'_>) -> Option<Choice> {
    if let Some(expired) = situation.expire() {
        return Some(expired);
    }
    let targets = Targets::of(&situation.shape, situation.options);
    let levels = match situation.has_room_below() {
        true => 0..LEVELS,
        // Compactions of lower levels must not keep level 0 waiting.
        false => 0..1,
    };
    let mut due: Vec<(u64, usize)> = levels
        .map(|level| (situation.free_score(&targets, level), level))
        .filter(|(score, _)| *score >= targets::SCORE_DUE)
        .collect();
    due.sort_by_key(|(score, level)| (Reverse(*score), *level));
    due.into_iter()
        .find_map(|(_, level)| match level {
            0 => level0::choose(situation, targets.base, |_| true),
            _ => situation.go_down(level),
        })
        .or_else(|| situation.sweep())
        .or_else(|| situation.sink(&targets))
        .or_else(|| situation.purge(&targets))
        .or_else(|| situation.empty_value_files())
}

/// Returns the lowest GC watermark above this one at which one more table may be worth rewriting or
/// removing, or the largest number if there is none.
pub(crate) fn next_sweep(shape: &VersionShape<'_>, options: &Options, gc_watermark: Seq) -> Seq {
    let expiring = ExpiringKeyspace::of(options);
    (0..LEVELS)
        .flat_map(|level| shape.level(level).iter().map(move |table| (level, table)))
        .filter_map(|(level, table)| {
            let seq_max = table.properties.seq_max;
            let is_wasteful = is_wasteful(table, seq_max, reclaim::WASTE_SHARE)
                || reclaim::shrinks_much(shape, level, table, reclaim::WASTE_SHARE);
            match expiring.holds(&table.properties) {
                true => Some(seq_max + 1),
                false => is_wasteful.then_some(seq_max),
            }
        })
        .filter(|due| *due > gc_watermark)
        .min()
        .unwrap_or(Seq::MAX)
}

/// Estimates the bytes of visible data: those of the tables that have nothing below them, without
/// their hidden versions. Tables above others mostly replace what those have.
pub(crate) fn live_bytes(shape: &VersionShape<'_>) -> u64 {
    let of_level = |level: usize| {
        let tables = shape.level(level).iter();
        let lowest = tables.filter(move |table| {
            let (smallest, end) = keys(table);
            !(level + 1..LEVELS).any(|below| !shape.overlap(below, smallest, end).is_empty())
        });
        lowest.map(|table| {
            let properties = &table.properties;
            let visible = properties.keys.saturating_sub(properties.tombstones);
            let share = u128::from(table.weight()) * u128::from(visible);
            (share / u128::from(properties.entries.max(1))) as u64
        })
    };
    (0..LEVELS).flat_map(of_level).sum()
}

/// The score of each level: its size in thousandths of the size at which it is compacted.
pub(crate) fn scores(shape: &VersionShape<'_>, options: &Options) -> Vec<u64> {
    let targets = Targets::of(shape, options);
    let level0 = targets::level0_score(shape.level(0).len(), options);
    let below = (1..LEVELS).map(|level| targets.score(level, shape.bytes(level)));
    std::iter::once(level0).chain(below).collect()
}

impl Situation<'_> {
    /// Tables of one level that have expired.
    fn expire(&self) -> Option<Choice> {
        let expiring = ExpiringKeyspace::of(self.options);
        (0..LEVELS).find_map(|level| {
            let tables = self.shape.level(level);
            let is_expired = |table: &&TableInfo| {
                let (smallest, end) = keys(table);
                let is_claimed = |claim: &CompactionClaim| {
                    claim.levels.contains(&level) && claim.touches(smallest, end)
                };
                expiring.has_table_expired(table, self.gc_watermark)
                    && !self.running.iter().any(is_claimed)
            };
            let first = tables.iter().position(&is_expired)?;
            let count = tables[first..].iter().take_while(|table| is_expired(table));
            let inputs = vec![(level, first..first + count.count())];
            let (smallest, end) = bounds(&self.shape, &inputs)?;
            let claim = CompactionClaim {
                levels: level..=level,
                smallest,
                end,
            };
            let is_free = !self.running.iter().any(|running| running.conflicts(&claim));
            is_free.then_some(Choice {
                action: CompactionAction::Expire,
                inputs,
                output_level: level,
                is_bottom: true,
                kept: ValueFiles::default(),
                claim,
            })
        })
    }

    /// The score of a level without the tables that a compaction in progress takes away.
    fn free_score(&self, targets: &Targets, level: usize) -> u64 {
        let leaving: Vec<&CompactionClaim> = self
            .running
            .iter()
            .filter(|claim| *claim.levels.start() == level)
            .collect();
        let is_free = |table: &&&TableInfo| {
            let (smallest, end) = keys(table);
            !leaving.iter().any(|claim| claim.touches(smallest, end))
        };
        let free = self.shape.level(level).iter().filter(is_free);
        match level {
            0 => targets::level0_score(free.count(), self.options),
            _ => targets.score(level, free.map(|table| table.weight()).sum()),
        }
    }

    /// One table of a level below 0 into the next level, with the tables that it overlaps there.
    fn go_down(&self, level: usize) -> Option<Choice> {
        let tables = self.shape.level(level);
        // The bytes to rewrite in the next level for each thousand bytes that go down.
        let cost = |table: &TableInfo| {
            let (smallest, end) = keys(table);
            let below = self.shape.overlap_bytes(level + 1, smallest, end);
            below.saturating_mul(1000) / table.weight().max(1)
        };
        let mut by_cost: Vec<usize> = (0..tables.len()).collect();
        by_cost.sort_by_cached_key(|table| cost(tables[*table]));
        by_cost.into_iter().find_map(|table| {
            let upper = vec![(level, table..table + 1)];
            self.complete(upper, level + 1)
        })
    }

    /// True if one more compaction may begin that does not come from level 0.
    fn has_room_below(&self) -> bool {
        let is_below = |claim: &&CompactionClaim| *claim.levels.start() > 0;
        let running = self.running.iter().filter(is_below).count();
        running < self.options.compactions_max.saturating_sub(1).max(1)
    }

    /// Completes a choice by the tables of `output_level` that overlap its inputs. `None` if it
    /// conflicts with a compaction in progress, or if there is no space for its output.
    fn complete(
        &self,
        mut inputs: Vec<(usize, Range<usize>)>,
        output_level: usize,
    ) -> Option<Choice> {
        let shape = &self.shape;
        let (mut smallest, mut end) = bounds(shape, &inputs)?;
        let upper_level = inputs.first()?.0;
        if output_level != upper_level {
            let below = shape.overlap(output_level, &smallest, &end);
            if !below.is_empty() {
                inputs.push((output_level, below));
                (smallest, end) = bounds(shape, &inputs)?;
            }
        }
        let claim = CompactionClaim {
            levels: upper_level..=output_level,
            smallest,
            end,
        };
        if self.running.iter().any(|running| running.conflicts(&claim)) {
            return None;
        }
        let overlaps = |level| !shape.overlap(level, &claim.smallest, &claim.end).is_empty();
        let is_move = output_level != upper_level && self.may_move(&inputs, output_level);
        let tables: Vec<&TableInfo> = tables_of(shape, &inputs).collect();
        let kept = self.kept_files(&tables);
        let weight: u64 = tables.iter().map(|table| table.weight()).sum();
        let bytes = weight.saturating_sub(kept.used_bytes());
        if !is_move && bytes > self.room_bytes {
            return None;
        }
        Some(Choice {
            action: if is_move {
                CompactionAction::Move
            } else {
                CompactionAction::Merge
            },
            is_bottom: !(output_level + 1..LEVELS).any(overlaps),
            inputs,
            output_level,
            claim,
            kept,
        })
    }

    /// True if the inputs are one table that can move to the output level as it is.
    fn may_move(&self, inputs: &[(usize, Range<usize>)], output_level: usize) -> bool {
        let [(level, tables)] = inputs else {
            return false;
        };
        let [table] = &self.shape.level(*level)[tables.clone()] else {
            return false;
        };
        let compression = |level| self.options.compression_of(level);
        if compression(*level) != compression(output_level) {
            return false;
        }
        let (smallest, end) = keys(table);
        let below = self.shape.overlap_bytes(output_level + 1, smallest, end);
        below <= GRANDPARENTS_FACTOR * self.options.table_bytes as u64
    }
}

/// The first key of a table, and the first one behind all of it.
fn keys(table: &TableInfo) -> (&Bytes, &Bytes) {
    (&table.properties.smallest, &table.properties.end)
}

/// The tables at these places.
fn tables_of<'a>(
    shape: &'a VersionShape<'_>,
    inputs: &'a [(usize, Range<usize>)],
) -> impl Iterator<Item = &'a TableInfo> {
    let tables = |(level, tables): &'a (usize, Range<usize>)| &shape.level(*level)[tables.clone()];
    inputs.iter().flat_map(tables).copied()
}

/// The first key of some tables, and the first one behind all of them; `None` if there are no
/// tables.
fn bounds(shape: &VersionShape<'_>, inputs: &[(usize, Range<usize>)]) -> Option<(Bytes, Bytes)> {
    let tables = || tables_of(shape, inputs);
    let smallest = tables().map(|table| &table.properties.smallest).min()?;
    let end = tables().map(|table| &table.properties.end).max()?;
    Some((smallest.clone(), end.clone()))
}
