//! Writes the sample of an embedded store. `keep` builds it as an example of release 0.1.
//!
//! The store has tables of every compression in several levels, range tombstones, and writes that are in its log only.
//! `store.txt` lists its contents as a `BTreeMap` computed them.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use sisyphus::{
    env::OsDisk,
    lsm::{Options, Store, StoreOptions, WriteBatch},
};

#[tokio::main]
async fn main() {
    let root = PathBuf::from(std::env::args().nth(1).expect("a directory"));
    let disk = Arc::new(OsDisk::open(&root.join("embedded")).unwrap());
    let mut model = BTreeMap::new();
    let mut engine = Options {
        memtable_bytes: 16 << 10,
        table_bytes: 4 << 10,
        block_bytes: 512,
        level_base_bytes: 2 << 10,
        ..Options::test_min()
    };
    // Level 0 is not compressed, the next one by LZ4, and the last one by Zstandard.
    let [none, lz4, zstd] = engine.compression[..] else {
        panic!("three kinds of compression");
    };
    engine.compression = vec![none, lz4, lz4, lz4, lz4, lz4, zstd];
    let options = StoreOptions {
        engine,
        ..StoreOptions::default()
    };
    let store = Store::open(disk, "db", options).await.unwrap();
    for number in 0..2_990_u32 {
        let key = |offset: u32| format!("key/{:04}", number * 7_919 % 1_500 + offset);
        let mut batch = WriteBatch::new();
        if number % 97 == 0 {
            batch.delete_range(key(0).as_bytes(), key(12).as_bytes());
            model.retain(|other, _| !(key(0)..key(12)).contains(other));
        }
        if number % 11 == 0 {
            batch.delete(key(1).as_bytes());
            model.remove(&key(1));
        }
        let value = format!("value-{number}.").repeat(number as usize % 9);
        batch.put(key(0).as_bytes(), value.as_bytes());
        model.insert(key(0), value);
        store.write(&batch).await.unwrap();
    }
    store.delete_range(b"key/0100", b"key/0120").await.unwrap();
    model.retain(|key, _| !("key/0100".."key/0120").contains(&&key[..]));
    store.settle().await.unwrap();

    let stats = store.stats().engine;
    let levels = stats.tables.iter().filter(|tables| **tables > 0).count();
    assert!(levels >= 3 && stats.tables[0] > 0, "{:?}", stats.tables);
    assert!(stats.table_range_tombstones > 0);
    let lines = model.iter().map(|(key, value)| format!("{key} {value}\n"));
    std::fs::write(root.join("store.txt"), lines.collect::<String>()).unwrap();
    // Not closed, so that the last writes stay in the log.
    std::mem::forget(store);
}
