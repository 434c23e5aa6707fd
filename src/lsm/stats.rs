//! Statistics for operators.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;

use super::{
    background::{DbState, StallCounts},
    compaction::{Targets, live_bytes, scores},
    table::Properties,
    version::{LEVELS, Version},
};

/// The state of a database in numbers. Counters begin at 0 when it is opened.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Stats {
    /// The memory of all memtables, in bytes.
    pub memtable_bytes: u64,
    /// The same as `memtable_bytes`, under an older name that existing consumers read.
    pub memtable_size: u64,
    /// The number of all tables, under an older name that existing consumers read.
    pub num_sstables: u64,
    /// Write amplification: the bytes written by flushes and compactions for each thousand bytes
    /// written by the owner; 0 if it wrote nothing.
    pub write_amplification_permille: u64,
    /// Space amplification: the bytes of all tables for each thousand bytes of visible data; an
    /// estimate.
    pub space_amplification_permille: u64,
    /// Read amplification: the number of tables searched for each thousand lookups of a key.
    pub read_amplification_permille: u64,
    /// The number of memtables that wait for their flush.
    pub frozen: u64,
    /// The number of tables in each level. Replaced tables that still hold large values count for the last one.
    pub tables: Vec<u64>,
    /// The bytes of the tables in each level.
    pub level_bytes: Vec<u64>,
    /// The size of each level in thousandths of the size at which it is due for compaction. The
    /// last level is never due.
    pub level_scores: Vec<u64>,
    /// The compaction debt: the bytes by which levels below 0 exceed their target sizes.
    pub compaction_debt_bytes: u64,
    /// The number of versions in all tables.
    pub table_entries: u64,
    /// The number of tombstones among them.
    pub table_tombstones: u64,
    /// The number of fragments of range tombstones in all tables.
    pub table_range_tombstones: u64,
    /// The bytes of keys and values written by the owner.
    pub user_bytes: u64,
    /// The bytes of tables written by flushes.
    pub flush_bytes: u64,
    /// The bytes of tables written by compactions.
    pub compaction_bytes: u64,
    /// The bytes of tables read by compactions.
    pub compaction_read_bytes: u64,
    /// The number of compactions that merged tables.
    pub compactions: u64,
    /// The number of tables that moved to a lower level as they were.
    pub moves: u64,
    /// The number of tables of the expiring keyspace that were removed without being read.
    pub expired_tables: u64,
    /// The number of tables that the scrub has checked.
    pub scrubbed_tables: u64,
    /// The bytes of their blocks.
    pub scrubbed_bytes: u64,
    /// The number of corruptions that the scrub has found. See [`Db::damage`](super::Db::damage).
    pub damaged: u64,
    /// The number of retries of background work after disk errors.
    pub retries: u64,
    /// The number of times that a freeze had to wait.
    pub stalls: u64,
    /// These waits by reason.
    pub stalled: StallCounts,
    /// The number of times that a writer was delayed before that.
    pub slowdowns: u64,
    /// These delays by reason.
    pub slowed: StallCounts,
    /// The number of lookups of a key.
    pub gets: u64,
    /// The number of blocks that reads of users found in the cache.
    pub cache_hits: u64,
    /// The number of blocks that they read from the disk.
    pub cache_misses: u64,
    /// The memory of all cached blocks, in bytes; also those of databases that share the cache.
    pub cache_bytes: u64,
    /// The number of filter lookups.
    pub filter_checks: u64,
    /// The number of filter lookups that excluded the key and saved a search.
    pub filter_useful: u64,
    /// The number of false positives: the filter did not exclude the key, and the table had nothing
    /// of it to show to the reader.
    pub filter_false: u64,
    /// The number of open table files; also those of databases that share the limit.
    pub open_files: u64,
}

impl Stats {
    /// Adds the statistics of another database with the same shared resources. Ratios become the larger of the two.
    #[doc(hidden)]
    pub fn add(&mut self, other: &Stats) {
        macro_rules! combine {
            ($with:path: $($($field:ident).+),+) => {
                $(self.$($field).+ = $with(self.$($field).+, other.$($field).+);)+
            };
        }
        combine!(u64::saturating_add: memtable_bytes, memtable_size, num_sstables, frozen,
            compaction_debt_bytes, table_entries, table_tombstones, table_range_tombstones, user_bytes,
            flush_bytes, compaction_bytes, compaction_read_bytes, compactions, moves, expired_tables,
            scrubbed_tables, scrubbed_bytes, damaged, retries, stalls, stalled.memtables, stalled.level0,
            stalled.debt, stalled.retry, stalled.us, slowdowns, slowed.memtables, slowed.level0,
            slowed.debt, slowed.retry, slowed.us, gets, cache_hits, cache_misses, filter_checks,
            filter_useful, filter_false);
        combine!(u64::max: write_amplification_permille, space_amplification_permille,
            read_amplification_permille);
        let levels = |own: &mut Vec<u64>, other: &[u64], with: fn(u64, u64) -> u64| {
            own.resize(own.len().max(other.len()), 0);
            (own.iter_mut().zip(other)).for_each(|(own, other)| *own = with(*own, *other));
        };
        levels(&mut self.tables, &other.tables, u64::saturating_add);
        levels(
            &mut self.level_bytes,
            &other.level_bytes,
            u64::saturating_add,
        );
        levels(&mut self.level_scores, &other.level_scores, u64::max);
    }

    /// The size of all tables and memtables in bytes.
    pub fn bytes(&self) -> u64 {
        self.level_bytes.iter().sum::<u64>() + self.memtable_bytes
    }

    /// The present statistics of a database.
    pub(super) fn new(db: &DbState) -> Stats {
        let current = db.versions.load();
        let (options, counters) = (db.files.options(), &db.work.counters);
        let reads = db.files.access().counts();
        let (stopped, delayed) = (db.write_stall.stopped.get(), db.write_stall.delayed.get());
        let shape = current.version.shape();
        let frozen = current.frozen.iter().map(|frozen| frozen.memtable.bytes());
        let memtable_bytes = current.active.bytes() + frozen.sum::<usize>();
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let (flush_bytes, compaction_bytes) = (
            load(&counters.flush_bytes),
            load(&counters.compaction_bytes),
        );
        let (user_bytes, gets) = (load(&counters.user_bytes), load(&counters.gets));
        let tables = levels(&current.version, |_| 1);
        let level_bytes = levels(&current.version, |bytes| bytes);
        Stats {
            memtable_bytes: memtable_bytes as u64,
            memtable_size: memtable_bytes as u64,
            num_sstables: tables.iter().sum(),
            write_amplification_permille: permille(flush_bytes + compaction_bytes, user_bytes),
            space_amplification_permille: permille(level_bytes.iter().sum(), live_bytes(&shape)),
            read_amplification_permille: permille(reads.filter_checks, gets),
            frozen: current.frozen.len() as u64,
            tables,
            level_bytes,
            level_scores: scores(&shape, options),
            compaction_debt_bytes: Targets::of(&shape, options).debt(&shape),
            table_entries: total(&current.version, |table| table.entries),
            table_tombstones: total(&current.version, |table| table.tombstones),
            table_range_tombstones: total(&current.version, |table| table.range_tombstones),
            user_bytes,
            flush_bytes,
            compaction_bytes,
            compaction_read_bytes: load(&counters.compaction_read_bytes),
            compactions: load(&counters.compactions),
            moves: load(&counters.moves),
            expired_tables: load(&counters.expired_tables),
            scrubbed_tables: load(&counters.scrubbed_tables),
            scrubbed_bytes: load(&counters.scrubbed_bytes),
            damaged: load(&counters.damaged),
            retries: load(&counters.retries),
            stalls: stopped.total(),
            stalled: stopped,
            slowdowns: delayed.total(),
            slowed: delayed,
            gets,
            cache_hits: reads.cache_hits,
            cache_misses: reads.cache_misses,
            cache_bytes: reads.cache_bytes,
            filter_checks: reads.filter_checks,
            filter_useful: reads.filter_useful,
            filter_false: reads.filter_false,
            open_files: reads.open_files,
        }
    }
}

/// Returns `number` for each thousand of `of`; 0 if `of` is 0.
fn permille(number: u64, of: u64) -> u64 {
    match of {
        0 => 0,
        of => (u128::from(number) * 1000 / u128::from(of)) as u64,
    }
}

/// Sums up a property of all tables.
fn total(version: &Version, of: fn(&Properties) -> u64) -> u64 {
    version
        .tables()
        .map(|table| of(&table.info().properties))
        .sum()
}

/// Sums up, for each level, a function of the size of its tables.
fn levels(version: &Version, of: fn(u64) -> u64) -> Vec<u64> {
    let sum = |level| {
        let tables = version.level(level).iter();
        tables.map(|table| of(table.info().bytes)).sum()
    };
    let mut sums: Vec<u64> = (0..LEVELS).map(sum).collect();
    let value_files = version.value_files().iter();
    sums[LEVELS - 1] += value_files.map(|file| of(file.bytes)).sum::<u64>();
    sums
}
