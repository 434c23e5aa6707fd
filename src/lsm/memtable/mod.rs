//! Memtables: the newest versions, sorted in memory.
//!
//! One memtable is *active* and takes writes; *frozen* ones wait for their flush. Readers treat
//! both alike. The versions are in a skip list (`skiplist`) whose nodes and leaves lie in an arena
//! (`arena`). One thread writes while any number read, without locks. Range tombstones are kept
//! beside the versions.
//!
//! # Invariants
//! 1. A version is complete before a reader can reach it, and never changes afterwards.
//! 2. Memory is freed only with the last reader of the memtable.

mod arena;
mod hash_index;
mod leaf;
mod record;
mod skiplist;
mod sync;
mod towers;
mod writer;

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;

use super::{
    batch::Mutation,
    key_version::{KeyVersion, Seq, ValuePart},
    range_tombstones::MemoryTombstones,
};
use crate::rng::Rng;
pub(crate) use record::ValueTail;
use skiplist::SkipList;
pub(crate) use skiplist::SkipListCursor;
use writer::{SkipListWriter, skip_list};

/// The number of chunks that a full memtable takes.
const CHUNKS: usize = 32;

/// The smallest chunk, in bytes.
const CHUNK_BYTES_MIN: usize = 4 << 10;

/// The largest chunk, in bytes: a huge page.
const CHUNK_BYTES_MAX: usize = 2 << 20;

/// The hash index has a bucket for so many bytes of a chunk. It takes under 2 % of a full memtable.
const CHUNK_BYTES_PER_BUCKET: usize = 64;

/// A memtable, as its readers share it.
pub(crate) struct Memtable {
    list: SkipList,
    /// The memory of the versions, in bytes.
    bytes: AtomicUsize,
    tombstones: MemoryTombstones,
    /// The number of the memtable, counted from the opening of the database.
    number: u64,
}

/// The writer of a memtable. There is one.
pub(crate) struct MemtableWriter {
    list: SkipListWriter,
    memtable: Arc<Memtable>,
}

/// A version found by a read: its number, and its value, or `None` if it is a tombstone.
pub(crate) type FoundVersion = (Seq, Option<Bytes>);

impl Memtable {
    /// Creates an empty memtable that is to be frozen at about `full_bytes`. Its number seeds the
    /// heights of the skip list, so that a run can be repeated exactly.
    pub(crate) fn create(number: u64, full_bytes: usize) -> (MemtableWriter, Arc<Memtable>) {
        let chunk_bytes = (full_bytes / CHUNKS).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
        let buckets = chunk_bytes / CHUNK_BYTES_PER_BUCKET;
        let (writer, list) = skip_list(chunk_bytes, buckets, Rng::new(number));
        let memtable = Arc::new(Memtable {
            list,
            bytes: AtomicUsize::new(0),
            tombstones: MemoryTombstones::default(),
            number,
        });
        let writer = MemtableWriter {
            list: writer,
            memtable: Arc::clone(&memtable),
        };
        (writer, memtable)
    }

    /// Returns the newest version of `key` at or below `at`, regardless of range tombstones.
    pub(crate) fn get(&self, key: &[u8], at: Seq, part: ValuePart) -> Option<FoundVersion> {
        if self.bytes.load(Ordering::Relaxed) == 0 {
            return None;
        }
        let (entry, tail) = self.list.get(key, at)?;
        let value = entry
            .value
            .map(|first| part.of([first, tail]).concat().into());
        Some((entry.seq, value))
    }

    /// True if there is a version of `key`.
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.list.get(key, Seq::MAX).is_some()
    }

    /// Returns a cursor on the first version at or behind `(key, seq)`.
    pub(crate) fn seek(&self, key: &[u8], seq: Seq) -> SkipListCursor {
        self.list.seek(key, seq)
    }

    /// Returns a cursor on the last version of keys below `key`, or on the last of all if it is
    /// `None`. It may move backwards.
    pub(crate) fn before(&self, key: Option<&[u8]>) -> SkipListCursor {
        self.list.before(key.map(|key| (key, Seq::MAX)))
    }

    /// Returns a cursor on the first version.
    pub(crate) fn first(&self) -> SkipListCursor {
        self.list.first()
    }

    /// The range tombstones.
    pub(crate) fn tombstones(&self) -> &MemoryTombstones {
        &self.tombstones
    }

    /// The memory of versions and range tombstones, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed) + self.tombstones.bytes()
    }

    /// The number of the memtable, counted from the opening of the database.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }
}

impl MemtableWriter {
    /// Applies a write. Returns the size of its keys and value, in bytes.
    pub(crate) fn apply(&mut self, mutation: Mutation<'_>) -> usize {
        match mutation {
            Mutation::Version(entry) => {
                self.insert(entry);
                entry.bytes()
            }
            Mutation::DeleteRange(range) => {
                let tombstones = &self.memtable.tombstones;
                tombstones.insert(range.start, range.end, range.seq);
                range.start.len() + range.end.len()
            }
        }
    }

    /// Adds a version. It hides an earlier one with the same key and number.
    pub(crate) fn insert(&mut self, entry: KeyVersion<'_>) {
        self.insert_joined(entry, ValueTail::Copied(&[]));
    }

    /// Does the same for a value that continues with `tail`.
    pub(crate) fn insert_joined(&mut self, entry: KeyVersion<'_>, tail: ValueTail<'_>) {
        let bytes = self.list.insert(entry, tail);
        self.memtable.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// The same as [`Memtable::bytes`].
    pub(crate) fn bytes(&self) -> usize {
        self.memtable.bytes()
    }
}

#[cfg(test)]
mod tests {
    use std::{cmp::Reverse, collections::BTreeMap};

    use proptest::prelude::*;

    use super::*;
    use sisyphus_fixtures::allocator;

    #[test]
    fn a_shared_tail_is_not_copied_and_lives_as_long_as_its_last_reader() {
        let (mut writer, memtable) = Memtable::create(1, 1 << 20);
        let tail = Bytes::from(vec![7; 5_000]);
        let (key, value) = (b"key", Some(&b"head"[..]));
        writer.insert_joined(KeyVersion { key, seq: 1, value }, ValueTail::Shared(&tail));
        let whole = [b"head", &tail[..]].concat();
        let read = |part| memtable.get(key, 1, part).unwrap().1.unwrap();
        assert_eq!(read(ValuePart::Whole), whole);
        assert_eq!(read(ValuePart::Head), whole[..crate::lsm::VALUE_HEAD_BYTES]);
        assert!(memtable.bytes() > tail.len());
        let cursor = memtable.first();
        drop((writer, memtable));
        assert_eq!(cursor.shared_tail().as_ptr_range(), tail.as_ptr_range());
        assert!(!tail.is_unique());
        drop(cursor);
        assert!(tail.is_unique());
    }

    fn listed(memtable: &Memtable) -> Vec<(Vec<u8>, Seq, Option<Vec<u8>>)> {
        let mut cursor = memtable.first();
        let mut listed = Vec::new();
        while let Some(entry) = cursor.entry() {
            listed.push((
                entry.key.to_vec(),
                entry.seq,
                entry.value.map(<[u8]>::to_vec),
            ));
            cursor.advance();
        }
        listed
    }

    proptest! {
        #[test]
        fn it_agrees_with_a_map_of_versions(
            writes in prop::collection::vec(("[a-c]{0,3}", prop::option::of(".{0,20}")), 0..200),
            probes in prop::collection::vec(("[a-d]{0,3}", 0_u64..250), 20),
        ) {
            let (mut writer, memtable) = Memtable::create(1, 1 << 10);
            let mut model = BTreeMap::new();
            for (seq, (key, value)) in (1..).zip(&writes) {
                let (key, value) = (key.as_bytes(), value.as_ref().map(String::as_bytes));
                writer.insert(KeyVersion { key, seq, value });
                model.insert((key.to_vec(), Reverse(seq)), value.map(<[u8]>::to_vec));
            }
            let expected: Vec<_> = model
                .iter()
                .map(|((key, seq), value)| (key.clone(), seq.0, value.clone()))
                .collect();
            prop_assert_eq!(listed(&memtable), expected);
            for (key, at) in probes {
                let key = key.as_bytes();
                let expected = model
                    .range((key.to_vec(), Reverse(at))..)
                    .next()
                    .filter(|((found, _), _)| found == key)
                    .map(|((_, seq), value)| (seq.0, value.clone().map(Bytes::from)));
                prop_assert_eq!(memtable.get(key, at, ValuePart::Whole), expected);
                let mut cursor = memtable.seek(key, at);
                let behind = model.range((key.to_vec(), Reverse(at))..).count();
                let mut back = memtable.before(Some(key));
                for ((key, seq), value) in model.range(..(key.to_vec(), Reverse(Seq::MAX))).rev() {
                    let value = value.as_deref();
                    prop_assert_eq!(back.entry(), Some(KeyVersion { key, seq: seq.0, value }));
                    back.retreat();
                }
                prop_assert_eq!(back.entry(), None);
                prop_assert_eq!((0..).take_while(|_| {
                    let on = cursor.entry().is_some();
                    cursor.advance();
                    on
                }).count(), behind);
            }
        }
    }

    #[test]
    fn the_later_of_two_equal_versions_hides_the_earlier() {
        let (mut writer, memtable) = Memtable::create(1, 1 << 10);
        for value in [Some(&b"first"[..]), Some(b"second"), None] {
            let key = b"k";
            writer.insert(KeyVersion { key, seq: 7, value });
        }
        assert_eq!(memtable.get(b"k", 9, ValuePart::Whole), Some((7, None)));
        let mut back = memtable.before(None);
        assert_eq!(back.entry().map(|entry| entry.value), Some(None));
        back.retreat();
        assert_eq!(back.entry(), None);
        let values: Vec<_> = listed(&memtable).into_iter().map(|entry| entry.2).collect();
        assert_eq!(
            values,
            [None, Some(b"second".into()), Some(b"first".into())]
        );
    }

    #[test]
    fn keys_with_the_same_hash_are_distinguished() {
        let keys = [b"plumless", b"buckeroo"];
        assert_eq!(crc32fast::hash(keys[0]), crc32fast::hash(keys[1]));
        let (mut writer, memtable) = Memtable::create(1, 1 << 10);
        for (seq, key) in (1..=40).zip(keys.into_iter().cycle()) {
            let value = None;
            writer.insert(KeyVersion { key, seq, value });
        }
        let found = keys.map(|key| memtable.get(key, 40, ValuePart::Whole));
        assert_eq!(found, [Some((39, None)), Some((40, None))]);
    }

    #[test]
    #[should_panic(expected = "in their order")]
    fn writing_an_older_version_after_a_newer_one_panics() {
        let (mut writer, _memtable) = Memtable::create(1, 1 << 10);
        for seq in [2, 1] {
            let (key, value) = (b"k", None);
            writer.insert(KeyVersion { key, seq, value });
        }
    }

    #[test]
    fn an_insert_allocates_nothing_but_a_chunk_now_and_then() {
        let full_bytes = 4 << 20;
        let (mut writer, memtable) = Memtable::create(1, full_bytes);
        let keys: Vec<String> = (0..20_000).map(|n| format!("key {n}")).collect();
        let before = allocator::calls();
        for (seq, key) in (1..).zip(&keys) {
            let value = Some(&[b'v'; 100][..]);
            writer.insert(KeyVersion {
                key: key.as_bytes(),
                seq,
                value,
            });
        }
        let calls = allocator::calls() - before;
        let chunks = (memtable.bytes() / (full_bytes / CHUNKS)) as u64;
        // Every chunk is one call, and the list of chunks grows by doubling.
        assert!(
            (1..=2 * chunks + 8).contains(&calls),
            "{calls} calls, {chunks} chunks"
        );
    }
}
