//! Prefetching announces the reads that follow, and only while reads wait for the device.

use parking_lot::Mutex;

use super::*;
use sisyphus_fixtures::{ScriptedDisk, ScriptedResult};

use crate::env::task::{block_on, spawn, watch};

#[test]
fn keys_are_prefetched_if_they_are_on_disk_and_reads_wait() {
    block_on(async {
        let operations = Arc::new(Mutex::new(Vec::new()));
        let log = operations.clone();
        let is_slow = Arc::new(Mutex::new(false));
        let waits = is_slow.clone();
        let disk = ScriptedDisk::new(MemDisk::new(), move |op, _| {
            log.lock().push(op);
            if op != "read" || !*waits.lock() {
                return ScriptedResult::Go;
            }
            let (done, read) = watch::channel(false);
            spawn(async move { done.send_replace(true) });
            ScriptedResult::Wait(read)
        });
        let mut bench = Bench::new(Limits::default()).await;
        bench.machine = Machine::open(disk, "m", &bench.limits).await.unwrap();
        // Each in a block of its own.
        let value: &str = "v".repeat(5_000).leak();
        let keys = ["cached", "cold", "colder", "rewritten"];
        bench.ops(keys.map(|key| put(key, value)).into()).await;
        bench.ops(vec![put("fast", value)]).await;
        bench.machine.checkpoint().await.unwrap();
        bench.machine.db().flush().await.unwrap();
        bench.ops(vec![put("rewritten", "")]).await;
        bench.get("fast", 0).await.unwrap();
        assert!(!bench.machine.db().wants_prefetch());
        *is_slow.lock() = true;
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
        assert!((0..5_000).any(|_| !prefetches("cold")));
        bench.get("colder", 0).await.unwrap();
        assert_eq!(keys.map(prefetches), [false, true, false, false]);
    });
}
