//! Tables: sorted versions in a file that is written once and never changed.
//!
//! A table is a sequence of blocks, each compressed on its own. The first read opens the table.
//! From then on its *index*, with one entry for each block, and its *filter*, which excludes most
//! absent keys, stay in memory. A lookup costs nothing if the filter excludes the key. Otherwise it
//! costs one search in the index, one read of a block, and one search in the block.
//!
//! Large values may be in blocks of their own (`value_blocks`). Such a value costs a second read.
//! Its block may be in the file of an earlier table (`large_values`).
//!
//! *Range tombstones* are in a block of their own and are loaded with the index. The bounds of a
//! table include them; a table may have nothing else.
//!
//! Tables share ([`TableAccess`]) a bounded number of open files, and a cache of frequently read blocks.
//! Compactions and long scans use cached blocks but add none.
//!
//! # Invariants
//! 1. Versions are in the order of [`key_version::order`](crate::lsm::key_version::order), no two
//!    of them equal.
//! 2. All versions of a block are at or before its index entry, and all of the next block behind
//!    it.
//! 3. The filter contains every key of the table; its size depends on their number.
//! 4. A value as large as a block has a block of its own, so that its neighbours stay small.
//! 5. No byte is used before its checksum is verified, and a block is valid only at its own offset
//!    of its own file.
//! 6. A table is complete and synced before anything refers to it.
//! 7. Cached blocks were verified when they were read. A returned value is a slice of its block and
//!    keeps it in memory, even when the cache has dropped it.
//!
//! # What is left out Index and filter of a table that was read stay in memory while the table is
//! in use: about 50 bytes for each block and [`Options::bloom_bits_per_key`](crate::lsm::Options)
//! bits for each key. Two concurrent readers that miss the same block both read it.

mod access;
mod block;
mod blocks;
mod bloom;
mod builder;
mod cache;
mod check;
mod compression;
mod cursor;
mod data_blocks;
mod format;
mod fragments;
mod handles;
mod index;
mod large_values;
mod output;
mod prefetch;
mod reader;
mod reverse;
mod value_block_builder;
mod value_blocks;

pub(crate) use access::{ReadPools, TableAccess};
pub(crate) use builder::TableBuilder;
pub(crate) use cache::Caching;
pub use check::{Finding, VerifyReport};
pub use compression::Compression;

pub(crate) use cursor::TableCursor;
pub(crate) use format::Properties;
pub(crate) use large_values::{
    LARGE_VALUES_BOUND, LargeValues, ValueFile, ValueFiles, large_bytes,
};
pub(crate) use reader::{Table, TableInfo};
pub(crate) use reverse::ReverseTableCursor;
pub(crate) use value_blocks::ValueReference;

#[cfg(test)]
mod tests;
