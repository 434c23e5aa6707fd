//! Databases that share their memory and their background work.

use std::{ops::Bound, sync::Arc};

use super::model::{all_of, metadata};
use crate::{
    env::{
        Disk, MemDisk,
        task::{block_on, spawn, yield_now},
    },
    lsm::*,
};

const ALL: (Bound<&[u8]>, Bound<&[u8]>) = (Bound::Unbounded, Bound::Unbounded);

/// Keys that fill several tables.
const KEYS: u64 = 400;

fn options() -> Options {
    Options {
        cache_bytes: 32 << 10,
        open_files_max: 8,
        compactions_max: 1,
        scrub_bytes_per_second: 1 << 20,
        ..Options::test_min()
    }
}

async fn open(disk: &MemDisk, dir: &str, resources: &SharedResources) -> Db {
    let db = Db::open_sharing(Arc::new(disk.clone()), dir, options(), resources.clone());
    db.await.expect("a database")
}

/// Writes the same keys into the same files and blocks in each database, with values of this byte.
async fn fill(db: Db, byte: u8) {
    for seq in 1..=KEYS / 20 {
        let mut batch = Batch::new();
        (0..20).for_each(|key| batch.put(&(key * KEYS + seq).to_be_bytes(), seq, &[byte; 40]));
        db.write(&batch);
        db.freeze(metadata(seq)).await.expect("a freeze");
    }
    db.settle().await.expect("compactions");
}

async fn assert_contents(db: &Db, byte: u8) {
    let found = all_of(db.range(ALL, SEQ_MAX)).await.expect("all keys");
    assert_eq!(found.len() as u64, KEYS);
    assert!(
        found
            .iter()
            .all(|(_, _, value)| *value == Some(vec![byte; 40]))
    );
}

#[test]
fn databases_read_their_own_data_within_one_cache_and_one_limit_of_files() {
    block_on(async {
        let (disk, resources) = (MemDisk::new(), SharedResources::default());
        let mut dbs = Vec::new();
        for byte in 0..10 {
            dbs.push((open(&disk, &format!("db{byte}"), &resources).await, byte));
        }
        // All compete for one slot of each kind.
        let writers = dbs.iter().map(|(db, byte)| spawn(fill(db.clone(), *byte)));
        for writer in writers.collect::<Vec<_>>() {
            writer.await.expect("a writer");
        }
        for (db, byte) in dbs.iter().chain(&dbs) {
            assert_contents(db, *byte).await;
            let stats = db.stats();
            assert!((1..=options().cache_bytes as u64).contains(&stats.cache_bytes));
            assert!((1..=8).contains(&stats.open_files));
        }
    });
}

#[test]
fn the_memory_of_memtables_is_divided_among_the_open_databases() {
    block_on(async {
        let (disk, resources) = (MemDisk::new(), SharedResources::default());
        let (first, all) = (open(&disk, "a", &resources).await, options().memtable_bytes);
        let mut batch = Batch::new();
        batch.put(b"key", 1, &vec![0; all / 2]);
        first.write(&batch);
        assert_eq!((first.memtable_bytes(), first.wants_freeze()), (all, false));
        let second = open(&disk, "b", &resources).await;
        assert_eq!(
            (first.memtable_bytes(), first.wants_freeze()),
            (all / 2, true)
        );
        assert_eq!(second.memtable_bytes(), all / 2);
        second.close().await;
        second.close().await;
        assert_eq!(first.memtable_bytes(), all);
    });
}

#[test]
fn a_closed_database_does_not_read_the_tables_of_its_successor() {
    block_on(async {
        let (disk, resources) = (MemDisk::new(), SharedResources::default());
        let old = open(&disk, "db", &resources).await;
        fill(old.clone(), 1).await;
        assert_contents(&old, 1).await;
        old.close().await;
        assert_eq!((old.stats().cache_bytes, old.stats().open_files), (0, 0));
        for name in disk.list("db").await.expect("a listing") {
            disk.remove(&format!("db/{name}")).await.expect("a removal");
        }
        let new = open(&disk, "db", &resources).await;
        fill(new.clone(), 2).await;
        let read = all_of(old.range(ALL, SEQ_MAX)).await;
        assert!(matches!(read, Err(LsmError::Closed)), "{read:?}");
        assert_contents(&new, 2).await;
    });
}

#[test]
fn a_database_that_is_closed_at_any_moment_leaves_the_disk_alone_and_opens_again() {
    for turns in 0..300 {
        block_on(async {
            let (disk, resources) = (MemDisk::new(), SharedResources::default());
            let db = open(&disk, "db", &resources).await;
            let mut batch = Batch::new();
            (0..KEYS).for_each(|key| batch.put(&key.to_be_bytes(), 1, &[1; 40]));
            for _ in 0..4 {
                db.write(&batch);
                db.freeze(metadata(1)).await.expect("a freeze");
            }
            for _ in 0..turns {
                yield_now().await;
            }
            db.close().await;
            let operations = disk.operations();
            for _ in 0..100 {
                yield_now().await;
            }
            assert_eq!(disk.operations(), operations, "closed after {turns} turns");
            assert!(db.damage().is_empty());
            assert_contents(&open(&disk, "db", &resources).await, 1).await;
        });
    }
}
