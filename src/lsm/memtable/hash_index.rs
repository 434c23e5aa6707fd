//! A hash index of the skip list: the newest version of recently written keys.
//!
//! A search of the list passes all versions of all keys, and reads a record for each comparison
//! that the prefixes do not decide. Most reads and overwrites need the newest version only.
//!
//! Every key has one bucket, which it takes from the key that was there before. So the index has a
//! fixed size, and colliding keys cost no more than a search.
//!
//! A bucket also has a Bloom filter of all its keys. So a lookup of an absent key, as before most writes
//! to a large store, seldom needs a search.
//!
//! # Invariants
//! 1. Between two insertions, the record of a bucket is the newest version of its key.
//! 2. Readers trust the record alone. The hash only saves them from reading one of another key.
//! 3. A key is in its filter before a reader can reach its first version.

#![allow(unsafe_code, reason = "points to records of the skip list")]
#![deny(clippy::undocumented_unsafe_blocks)]

use std::ptr::NonNull;

use super::{
    record::{self, VersionRecord},
    sync::{AtomicPtr, AtomicUsize, Ordering},
    towers::TowerNode,
};

/// The index of one list, which keeps the records alive.
pub(crate) struct HashIndex {
    buckets: Box<[Bucket]>,
}

#[derive(Default)]
struct Bucket {
    filter: AtomicUsize,
    hash: AtomicUsize,
    record: AtomicPtr<VersionRecord>,
    /// The node into whose leaf the record was inserted. For the writer only.
    node: AtomicPtr<TowerNode>,
}

/// The bucket of a key.
pub(crate) struct KeyBucket<'a> {
    bucket: &'a Bucket,
    key: &'a [u8],
    hash: usize,
}

impl HashIndex {
    /// Creates an empty index with at least so many buckets.
    pub(crate) fn new(buckets: usize) -> Self {
        let buckets = 0..buckets.next_power_of_two();
        HashIndex {
            buckets: buckets.map(|_| Bucket::default()).collect(),
        }
    }

    /// Returns the bucket of a key.
    pub(crate) fn bucket<'a>(&'a self, key: &'a [u8]) -> KeyBucket<'a> {
        let hash = crc32fast::hash(key) as usize;
        let bucket = &self.buckets[hash & (self.buckets.len() - 1)];
        KeyBucket { bucket, key, hash }
    }
}

impl KeyBucket<'_> {
    /// Adds the key to the filter. For the writer only.
    pub(crate) fn add_to_filter(&self) {
        let filter = &self.bucket.filter;
        filter.store(
            filter.load(Ordering::Relaxed) | self.filter_bits(),
            Ordering::Relaxed,
        );
    }

    /// True if the list certainly has no version of the key.
    pub(crate) fn is_absent(&self) -> bool {
        self.filter_bits() & !self.bucket.filter.load(Ordering::Relaxed) != 0
    }

    /// Two bits, by the part of the hash that does not select the bucket.
    fn filter_bits(&self) -> usize {
        let bit = |shift: u32| 1_usize.rotate_left(self.hash as u32 >> shift);
        bit(20) | bit(26)
    }

    /// Returns the newest version of the key; `None` if the list must be searched.
    pub(crate) fn newest(&self) -> Option<NonNull<VersionRecord>> {
        if self.bucket.hash.load(Ordering::Relaxed) != self.hash {
            return None;
        }
        let record = NonNull::new(self.bucket.record.load(Ordering::Acquire))?;
        // SAFETY: by the promise to `set`, whose store this load has acquired.
        (unsafe { record::entry(record) }.key == self.key).then_some(record)
    }

    /// Returns the node of [`Self::newest`] at the time of its insertion. A split may have moved
    /// the version to a later one.
    pub(crate) fn node(&self) -> Option<NonNull<TowerNode>> {
        NonNull::new(self.bucket.node.load(Ordering::Relaxed))
    }

    /// Records the newest version of the key.
    ///
    /// # Safety
    /// The record must be complete, and live as long as the index.
    pub(crate) unsafe fn set(&self, record: NonNull<VersionRecord>, node: NonNull<TowerNode>) {
        self.bucket.hash.store(self.hash, Ordering::Relaxed);
        self.bucket.node.store(node.as_ptr(), Ordering::Relaxed);
        self.bucket.record.store(record.as_ptr(), Ordering::Release);
    }
}
