//! Compaction of old revisions, and the index by revision.

use super::*;
use crate::{env::task::block_on, kv::mvcc};

fn compact(revision: Revision) -> Bytes {
    Command::anonymous(Request::Compact(revision)).encode()
}

#[test]
fn compacted_revisions_are_refused_and_the_others_stay_as_they_were() {
    block_on(async {
        let mut bench = Bench::new(tiny()).await;
        for value in ["1", "2", "3", "4"] {
            bench.ops(vec![put("k", value)]).await;
        }
        bench.apply(compact(4)).await.expect("revisions exist");
        assert_eq!(bench.get("k", 4).await, Some(kv("k", "3", [2, 4], 3)));
        let query = Query {
            revision: 3,
            ..Query::of(single("k"))
        };
        let refused = bench.page(&query).await.expect_err("it is compacted");
        assert!(
            refused.to_string().contains("the store holds 4 to 5"),
            "{refused}"
        );
        for wrong in [4, 2, 6] {
            assert!(bench.apply(compact(wrong)).await.is_err(), "{wrong}");
        }
        bench.crash().await;
        bench.move_by_snapshot(SNAPSHOT_CHUNK_BYTES_MIN).await;
        assert!(bench.page(&query).await.is_err());
    });
}

#[test]
fn the_engine_keeps_what_a_crash_brings_back_until_the_compaction_is_on_disk() {
    block_on(async {
        let mut bench = Bench::new(tiny()).await;
        bench.ops(vec![put("k", "1")]).await;
        bench.ops(vec![put("k", "2")]).await;
        bench.machine.checkpoint().await.expect("begun");
        // Answered from revision 2, which is compacted right after it.
        let past = Op::Range(Query {
            revision: 2,
            ..Query::of(single("k"))
        });
        bench.ops(vec![past]).await;
        bench.apply(compact(3)).await.expect("revisions exist");
        bench.machine.collect_garbage();
        assert_eq!(bench.machine.storage.collected(), 1, "not durable yet");
        // The log is applied again and must come to the same.
        bench.crash().await;
        bench.machine.checkpoint().await.expect("begun");
        bench.machine.db().flush().await.expect("flushed");
        bench.machine.collect_garbage();
        assert_eq!(bench.machine.storage.collected(), 3);
    });
}

#[test]
fn history_is_compacted_by_age_and_by_number_of_revisions() {
    block_on(async {
        let mut bench = Bench::new(tiny()).await;
        for _ in 0..100 {
            bench.ops(vec![put("k", "")]).await;
        }
        let due = |bench: &Bench, history| {
            bench
                .machine
                .compaction_due(&history, bench.machine.log_time_ms())
        };
        assert_eq!(due(&bench, HistoryLimit::Forever), None);
        assert_eq!(due(&bench, HistoryLimit::Revisions(1_000)), None);
        assert_eq!(due(&bench, HistoryLimit::Revisions(32)), Some(69));
        assert_eq!(due(&bench, HistoryLimit::Duration { ms: 60_000 }), None);
        // An entry takes 100 ms, and revision 2 came with the first.
        let by_age = due(&bench, HistoryLimit::Duration { ms: 2_000 }).expect("old enough");
        assert!((75..=81).contains(&by_age), "{by_age}");
        bench.apply(compact(by_age)).await.expect("revisions exist");
        // That entry took 100 ms more.
        let later = due(&bench, HistoryLimit::Duration { ms: 2_000 });
        assert!(later.is_none_or(|later| later <= by_age + 2), "{later:?}");
    });
}

#[test]
fn the_revision_index_lists_every_change_in_its_order() {
    block_on(async {
        let mut bench = Bench::new(tiny()).await;
        bench
            .ops(vec![put("b", ""), put("a", ""), put("c", "")])
            .await;
        bench
            .ops(vec![delete(between("a", "c")), put("0", "")])
            .await;
        bench.move_by_snapshot(SNAPSHOT_CHUNK_BYTES_MIN).await;
        let latest = bench.machine.revision();
        let mut range = bench.machine.db().prefix(&[mvcc::REVISION_INDEX], latest);
        let mut changes = Vec::new();
        while let Some((stored, found)) = range.next().await.expect("readable") {
            let (revision, operation) = mvcc::index_place(&stored).expect("an index key");
            assert_eq!(found.seq, revision);
            changes.push((revision, operation, found.value));
        }
        let expected = [
            (2, 0, "b"),
            (2, 1, "a"),
            (2, 2, "c"),
            (3, 0, "a"),
            (3, 1, "b"),
            (3, 2, "0"),
        ];
        assert_eq!(
            changes,
            expected.map(|(revision, n, key)| (revision, n, bytes(key)))
        );
    });
}
