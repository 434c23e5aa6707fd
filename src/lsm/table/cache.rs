//! The cache of blocks.

use std::{
    hash::{BuildHasher, Hasher},
    sync::atomic::{AtomicU64, Ordering},
};

use quick_cache::{
    OptionsBuilder, Weighter,
    sync::{Cache, DefaultLifecycle},
};

use super::{access::FileKey, block::Block};

/// The number of shards of the cache, each with a lock of its own. It is fixed, so that the
/// contents of the cache do not depend on the machine.
const SHARDS: usize = 16;

/// The memory of a cached block beside its payload, in bytes.
const ENTRY_BYTES: u64 = 96;

/// One miss is remembered for so many blocks that fit into the cache.
const BLOCKS_PER_MISS: usize = 4;

/// The fraction of its size, as a divisor, that the cache keeps while memory is short.
const SMALL_PART: u64 = 4;

/// The use of the cache by a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caching {
    /// Blocks are taken from the cache, and added to it after a read from the disk. For reads of
    /// users.
    Fill,
    /// Blocks are taken from the cache, and not added to it. A reader that reads everything once
    /// would only displace blocks that others read often.
    Pass,
}

/// The blocks of all tables of some databases, uncompressed and checked. A block must be read twice
/// before it displaces others, so that long scans do not fill the cache (`quick_cache` uses
/// CLOCK-Pro; Jiang and others, 2005).
///
/// Keys of files are never reused, so the blocks of removed tables cannot be found any more. They
/// are [removed](Self::forget) with the files, since they would otherwise keep their memory until
/// others need it.
pub(super) struct BlockCache {
    blocks: Option<Cache<BlockKey, Block, ByBytes, Spread, Lifecycle>>,
    /// The usual size in bytes.
    bytes_max: u64,
    /// The hashes of recent misses, each in the one place that it selects (a doorkeeper; Einziger and others, "TinyLFU", 2017).
    misses: Box<[AtomicU64]>,
}

/// A file, and the offset of a block in it.
type BlockKey = (FileKey, u64);

type Lifecycle = DefaultLifecycle<BlockKey, Block>;

/// The weight of a block: its memory.
#[derive(Clone)]
struct ByBytes;

/// A hasher that distributes keys evenly, in the same way in every run.
#[derive(Clone, Copy, Default)]
struct Spread(u64);

impl BlockCache {
    /// An empty cache for this many bytes of blocks, which usually have `block_bytes`.
    pub(super) fn new(bytes: usize, block_bytes: usize) -> Self {
        let capacity = bytes / block_bytes.max(1) + 1;
        let mut options = OptionsBuilder::new();
        options
            .shards(SHARDS)
            .estimated_items_capacity(capacity)
            .weight_capacity(bytes as u64);
        let options = options.build().expect("both capacities are given");
        let cache = || {
            let spread = Spread::default();
            Cache::with_options(options, ByBytes, spread, DefaultLifecycle::default())
        };
        BlockCache {
            blocks: (bytes > 0).then(cache),
            bytes_max: bytes as u64,
            misses: (0..capacity.div_ceil(BLOCKS_PER_MISS))
                .map(|_| AtomicU64::new(0))
                .collect(),
        }
    }

    /// Returns a block, or `None` if it is not cached.
    pub(super) fn get(&self, key: BlockKey, caching: Caching) -> Option<Block> {
        match caching {
            Caching::Fill => self.blocks.as_ref()?.get(&key),
            Caching::Pass => self.blocks.as_ref()?.peek(&key),
        }
    }

    /// Records that a block was missing. Returns true if it was so a short while ago, too.
    pub(super) fn is_repeated_miss(&self, key: BlockKey) -> bool {
        let hash = Spread::default().hash_one(key);
        self.misses[hash as usize % self.misses.len()].swap(hash, Ordering::Relaxed) == hash
    }

    /// Adds a block that was read.
    pub(super) fn insert(&self, key: BlockKey, block: &Block) {
        if let Some(blocks) = &self.blocks {
            blocks.insert(key, block.clone());
        }
    }

    /// Shrinks the cache to a part of its size, or restores that.
    pub(super) fn set_small(&self, is_small: bool) {
        if let Some(blocks) = &self.blocks {
            blocks.set_capacity(self.bytes_max / if is_small { SMALL_PART } else { 1 });
        }
    }

    /// Removes the blocks of the files that are obsolete.
    pub(super) fn forget(&self, is_obsolete: impl Fn(FileKey) -> bool) {
        if let Some(blocks) = &self.blocks {
            blocks.retain(|(file, _), _| !is_obsolete(*file));
        }
    }

    /// The memory of all cached blocks, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.blocks.as_ref().map_or(0, Cache::weight)
    }
}

impl Weighter<BlockKey, Block> for ByBytes {
    fn weight(&self, _: &BlockKey, block: &Block) -> u64 {
        block.len() as u64 + ENTRY_BYTES
    }
}

impl BuildHasher for Spread {
    type Hasher = Spread;

    fn build_hasher(&self) -> Spread {
        *self
    }
}

impl Hasher for Spread {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, number: u64) {
        // Folds the product with the golden ratio.
        let product = u128::from(self.0 ^ number) * 0x9e37_79b9_7f4a_7c15_u128;
        self.0 = product as u64 ^ (product >> 64) as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
