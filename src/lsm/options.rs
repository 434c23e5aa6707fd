//! Options of a database.

use super::table::Compression;

/// The sizes and limits of a database. Each may change from one opening to the next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The size at which a memtable should be frozen, in bytes.
    pub memtable_bytes: usize,
    /// The size at which compactions and restores cut tables, in bytes.
    pub table_bytes: usize,
    /// The size at which a block of a table is closed, in bytes.
    pub block_bytes: usize,
    /// The most tables of level 0 that do not cause a compaction.
    pub level0_tables_max: usize,
    /// The smallest target size of a level below 0, in bytes. While the last level is not much
    /// larger, it is the only one in use.
    pub level_base_bytes: usize,
    /// The ratio between the target sizes of neighbouring levels, at least 2.
    pub level_factor: usize,
    /// The most compactions that run at once, of which one is reserved for level 0. At least 1.
    pub compactions_max: usize,
    /// The rate limit of all compactions together, in bytes of keys and values per second. 0 means
    /// no limit.
    pub compaction_bytes_per_second: u64,
    /// The most frozen memtables; freezing one more waits for a flush.
    pub frozen_max: usize,
    /// The compression of the tables of each level, from level 0 on; the last one also applies to
    /// all levels below. An empty list means no compression. Each table records how it was written.
    pub compression: Vec<Compression>,
    /// The size of the cache of uncompressed blocks, in bytes. 0 disables it.
    pub cache_bytes: usize,
    /// The most table files that are kept open. The least recently used are closed first.
    pub open_files_max: usize,
    /// The size of the Bloom filter, in bits for each key. Ten bits give one false positive in a
    /// hundred.
    pub bloom_bits_per_key: usize,
    /// The rate at which the scrub reads and checks all tables, in uncompressed bytes per second. 0 disables it.
    pub scrub_bytes_per_second: u64,
    /// The wait before background work is retried after a disk error, in milliseconds. It doubles
    /// with every further error.
    pub retry_ms: u64,
    /// The size of its edits at which the manifest is rewritten, in bytes; or twice its compact
    /// form if that is more.
    pub manifest_bytes: usize,
    /// The first byte of all keys of the expiring keyspace; `None` if there is no such keyspace.
    ///
    /// Versions of its keys are removed once the [GC watermark](super::Db::set_gc_watermark)
    /// exceeds their number, even if they are the newest of their key. Reads may see them until
    /// flushes and compactions have removed them. The keyspace is for records that are written
    /// once, in ascending order of keys and numbers, and are not deleted in other ways: then whole
    /// tables are removed without being read, and other keys do not pay for it.
    ///
    /// The prefix should be the smallest or the largest first byte of all keys. One in the middle
    /// makes every flush write two tables into level 0 instead of one.
    pub expiring_prefix: Option<u8>,
}

/// The number of tables in level 0 at which flushes wait, in multiples of the number that causes a
/// compaction. Every one of them is one more table that reads search.
const LEVEL0_STALL_FACTOR: usize = 4;

impl Default for Options {
    fn default() -> Self {
        Options {
            memtable_bytes: 64 << 20,
            table_bytes: 64 << 20,
            block_bytes: 4 << 10,
            level0_tables_max: 4,
            level_base_bytes: 256 << 20,
            level_factor: 10,
            compactions_max: 2,
            compaction_bytes_per_second: 0,
            frozen_max: 3,
            // Fast enough to be worth it even for tables that are soon merged. Zstandard in the
            // last level saves more space and costs more time.
            compression: vec![Compression::Lz4],
            cache_bytes: 64 << 20,
            open_files_max: 256,
            bloom_bits_per_key: 10,
            scrub_bytes_per_second: 0,
            retry_ms: 100,
            manifest_bytes: 1 << 20,
            expiring_prefix: None,
        }
    }
}

impl Options {
    /// Tiny sizes for tests, which make every rare path common.
    pub fn test_min() -> Self {
        Options {
            memtable_bytes: 2 << 10,
            table_bytes: 1 << 10,
            block_bytes: 128,
            level0_tables_max: 2,
            level_base_bytes: 1 << 10,
            level_factor: 3,
            compactions_max: 3,
            compaction_bytes_per_second: 0,
            frozen_max: 2,
            compression: vec![Compression::None, Compression::Lz4, Compression::Zstd],
            cache_bytes: 4 << 10,
            open_files_max: 2,
            bloom_bits_per_key: 10,
            scrub_bytes_per_second: 0,
            retry_ms: 1,
            manifest_bytes: 512,
            expiring_prefix: None,
        }
    }

    /// The compression of the tables of a level.
    pub(crate) fn compression_of(&self, level: usize) -> Compression {
        let last = self.compression.last();
        let chosen = self.compression.get(level).or(last);
        chosen.copied().unwrap_or(Compression::None)
    }

    /// The number of tables in level 0 at which flushes wait.
    pub(crate) fn level0_stall(&self) -> usize {
        (self.level0_tables_max + 1) * LEVEL0_STALL_FACTOR
    }
}
