//! The quick way of a write, on the real disk.

use super::*;
use sisyphus_fixtures::allocator;

use crate::env::{OsDisk, task::block_on};

#[test]
fn a_write_that_waits_for_nobody_asks_for_no_memory() {
    block_on(async {
        let dir = tempfile::tempdir().unwrap();
        let disk = Arc::new(OsDisk::open(dir.path()).unwrap());
        let options = StoreOptions {
            sync: SyncMode::None,
            ..StoreOptions::default()
        };
        let store = Store::open(disk, "db", options).await.unwrap();
        let value = [7; 100];
        let write = async |n: u64| store.put(&n.to_be_bytes(), &value).await.unwrap();
        write(0).await;
        let before = allocator::calls();
        for n in 1..=5_000 {
            write(n).await;
        }
        let calls = allocator::calls() - before;
        // What is left are the chunks of the memtable.
        assert!(calls < 16, "{calls} allocations");
    });
}
