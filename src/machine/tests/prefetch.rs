//! Prefetching announces the reads that follow, and only while the cache does not suffice.

use parking_lot::Mutex;

use super::*;
use sisyphus_fixtures::{ScriptedDisk, ScriptedResult};

use crate::env::task::block_on;

#[test]
fn keys_are_prefetched_if_they_are_on_disk_and_reads_miss_the_cache() {
    block_on(async {
        let operations = Arc::new(Mutex::new(Vec::new()));
        let log = operations.clone();
        let disk = ScriptedDisk::new(MemDisk::new(), move |op, _| {
            log.lock().push(op);
            ScriptedResult::Go
        });
        let mut bench = Bench::new(Limits::default()).await;
        bench.machine = Machine::open(disk, "m", &bench.limits).await.unwrap();
        // Each in a block of its own.
        let value: &str = "v".repeat(5_000).leak();
        let keys = ["cached", "cold", "colder", "rewritten"];
        bench.ops(keys.map(|key| put(key, value)).into()).await;
        bench.machine.checkpoint().await.unwrap();
        bench.machine.db().flush().await.unwrap();
        bench.ops(vec![put("rewritten", "")]).await;
        // A write of a key that is known reads nothing.
        bench.get("cached", 0).await.unwrap();
        let known = command(None, always(vec![put("cold", "")])).encode();
        bench.machine.prefetch([known].iter());
        assert!(!operations.lock().contains(&"prefetch"));
        bench.machine.writer.forget_keys();

        let prefetches = |key| {
            let entries = [
                bytes("\x7f"),
                command(None, always(vec![put(key, "")])).encode(),
            ];
            operations.lock().clear();
            bench.machine.prefetch(entries.iter());
            *operations.lock() == ["prefetch"]
        };
        assert_eq!(keys.map(prefetches), [false, true, true, false]);
        assert!(!prefetches("never written"));
        assert!((0..2_000).any(|_| !prefetches("cold")));
        bench.get("colder", 0).await.unwrap();
        assert_eq!(keys.map(prefetches), [false, true, false, false]);
    });
}
