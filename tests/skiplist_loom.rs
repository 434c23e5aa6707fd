//! The skip list under every interleaving of its writer and a reader that the memory model allows. Its source
//! is compiled a second time here, with loom's atomics.

#![allow(
    dead_code,
    missing_docs,
    unsafe_code,
    reason = "the files belong to the product"
)]

#[path = "../src/lsm/memtable/arena.rs"]
mod arena;
#[path = "../src/lsm/memtable/hash_index.rs"]
mod hash_index;
#[path = "../src/lsm/key_version.rs"]
mod key_version;
#[path = "../src/lsm/memtable/leaf.rs"]
mod leaf;
#[path = "../src/lsm/memtable/record.rs"]
mod record;
#[path = "../src/lsm/memtable/skiplist.rs"]
mod skiplist;
#[path = "../src/lsm/memtable/towers.rs"]
mod towers;
#[path = "../src/lsm/memtable/writer.rs"]
mod writer;

/// The path under which the skip list imports the type of its entries.
mod lsm {
    pub(crate) use super::key_version;
}

/// The module from which the skip list takes its bounds.
mod env {
    pub use sisyphus_env::rare;
}

/// The module from which the skip list takes its random numbers.
mod rng {
    pub use sisyphus_base::rng::Rng;
}

/// Loom's twin of the product's `lsm/memtable/sync.rs`.
mod sync {
    pub use loom::sync::atomic::{AtomicPtr, AtomicU64, AtomicUsize, Ordering};

    /// Small enough that a handful of writes splits leaves.
    pub const LEAF_SLOTS: usize = 2;

    /// Panics if it is read before its creation is visible to the reader.
    pub struct Written<T>(loom::cell::Cell<T>);

    impl<T: Copy> Written<T> {
        pub fn new(value: T) -> Self {
            Written(loom::cell::Cell::new(value))
        }

        pub fn get(&self) -> T {
            self.0.get()
        }
    }
}

use key_version::KeyVersion;
use rng::Rng;
use skiplist::SkipList;
use writer::{SkipListWriter, skip_list};

/// The seeds whose first three nodes have the heights 2, 1, 2; 1, 2, 2; and 2, 2, 3. With these heights a
/// node can be visible in an upper level between two stores.
const SEEDS: [u64; 3] = [102, 1007, 1475];

const CHUNK_BYTES: usize = 1 << 16;

/// All keys share one bucket of the hash index, so that a reader meets the writer there.
const BUCKETS: usize = 1;

/// The writes, out of order: the third splits the first leaf, the fourth appends to the list, the fifth fills
/// a leaf, and the sixth splits that.
const WRITES: [(&[u8], u64); 6] = [
    (b"m", 1),
    (b"c", 2),
    (b"m", 3),
    (b"x", 4),
    (b"e", 5),
    (b"d", 6),
];

fn write(writer: &mut SkipListWriter, (key, seq): (&[u8], u64)) {
    let value = Some(key);
    writer.insert(
        KeyVersion { key, seq, value },
        record::ValueTail::Copied(&[]),
    );
}

fn every_interleaving(first: usize, test: fn(usize, u64)) {
    for seed in SEEDS {
        loom::model(move || test(first, seed));
    }
}

/// Returns all entries that a reader finds, and checks their order and completeness.
fn walk(list: &SkipList) -> Vec<(Vec<u8>, u64)> {
    let mut cursor = list.first();
    let mut seen: Vec<(Vec<u8>, u64)> = Vec::new();
    while let Some(found) = cursor.entry() {
        assert_eq!(found.value, Some(found.key));
        if let Some((key, seq)) = seen.last() {
            assert!(key_version::order((key, *seq), (found.key, found.seq)).is_lt());
        }
        seen.push((found.key.to_vec(), found.seq));
        cursor.advance();
    }
    seen
}

#[test]
fn a_reader_sees_earlier_writes_and_only_complete_entries() {
    for first in 1..WRITES.len() - 1 {
        every_interleaving(first, |first, seed| {
            let (mut writer, list) = skip_list(CHUNK_BYTES, BUCKETS, Rng::new(seed));
            let (before, meanwhile) = WRITES.split_at(first);
            before.iter().for_each(|one| write(&mut writer, *one));
            let reader = loom::thread::spawn(move || {
                let seen = walk(&list);
                // Later iterations return at least as much.
                assert!(walk(&list).len() >= seen.len());
                seen
            });
            let meanwhile = meanwhile.iter().take(2);
            meanwhile.for_each(|one| write(&mut writer, *one));
            let mut seen = reader.join().expect("the reader's assertions hold");
            // Writes become visible in their order, and those before the reader began are visible.
            seen.sort_by_key(|(_, seq)| *seq);
            let seqs: Vec<u64> = seen.iter().map(|(_, seq)| *seq).collect();
            assert!(seqs.len() >= first && seqs.iter().copied().eq(1..=seqs.len() as u64));
        });
    }
}

#[test]
fn a_search_finds_existing_entries_at_any_height() {
    // Before the first split, and before the second.
    for first in [2, 5] {
        every_interleaving(first, |first, seed| {
            let (mut writer, list) = skip_list(CHUNK_BYTES, BUCKETS, Rng::new(seed));
            let (before, meanwhile) = WRITES.split_at(first);
            before.iter().for_each(|one| write(&mut writer, *one));
            let reader = loom::thread::spawn(move || {
                let (key, seq) = before[before.len() - 1];
                assert_eq!(list.get(key, seq).map(|(found, _)| found.seq), Some(seq));
                assert_eq!(list.get(b"c", 1).map(|(found, _)| found.seq), None);
                // A search for a key never returns an earlier one.
                let behind = list.seek(b"e", u64::MAX);
                assert!(behind.entry().is_some_and(|found| found.key >= &b"e"[..]));
            });
            write(&mut writer, meanwhile[0]);
            reader.join().expect("the reader's assertions hold");
        });
    }
}
