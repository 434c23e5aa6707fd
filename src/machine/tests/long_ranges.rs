//! Ranges and deletions of thousands of keys, and the space of their old versions.

use std::{
    pin::pin,
    task::{Poll, Waker},
};

use super::*;
use crate::env::task::{block_on, yield_now};

/// A machine with the bounds of production.
struct LargeMachine(Machine);

impl LargeMachine {
    async fn new() -> Self {
        let limits = Limits::default();
        let machine = Machine::open(Arc::new(MemDisk::new()), "m", &limits).await;
        LargeMachine(machine.expect("a machine"))
    }

    async fn apply(&mut self, request: Request) {
        let index = self.0.applied().index + 1;
        let data = Command::anonymous(request).encode();
        let outcome = self.0.apply(LogPosition { term: 1, index }, 0, &data).await;
        outcome.expect("applied").expect("not refused");
    }

    async fn put(&mut self, numbers: impl Iterator<Item = usize>) {
        let put = |number| Op::Put {
            key: key(number),
            value: bytes("value"),
            want_previous: false,
        };
        self.apply(Request::Txn(always(numbers.map(put).collect())))
            .await;
    }

    async fn delete(&mut self, keys: KeyRange) {
        self.apply(Request::Txn(always(vec![Op::delete(keys)])))
            .await;
    }

    async fn flush(&mut self) {
        self.0.checkpoint().await.expect("a flush");
        self.0.db().flush().await.expect("a table");
    }

    /// Compacts the whole history, and idles.
    async fn compact(&mut self) {
        self.apply(Request::Compact(self.0.revision())).await;
        for _ in 0..30 {
            self.0.reclaim_space(false).await.expect("no error");
            self.0.db().settle().await.expect("no error");
            yield_now().await;
        }
    }

    /// Returns the first key, and the number of all.
    async fn head(&self) -> (Option<Bytes>, u64) {
        let query = Query {
            limit: 1,
            ..Query::of(KeyRange::all())
        };
        let (_, page) = self.0.reader().query(&query).await.expect("a page");
        (page.kvs.first().map(|kv| kv.key.clone()), page.count)
    }
}

fn key(number: usize) -> Bytes {
    format!("{number:05}").into()
}

#[test]
fn the_head_and_count_of_a_long_range_follow_its_changes() {
    block_on(async {
        let mut machine = LargeMachine::new().await;
        machine.put(100..3_100).await;
        assert_eq!(machine.head().await, (Some(key(100)), 3_000));
        machine.put([50, 200, 4_000].into_iter()).await;
        assert_eq!(machine.head().await, (Some(key(50)), 3_002));
        let end = RangeEnd::Before(key(2_000));
        machine.delete(KeyRange { start: key(0), end }).await;
        assert_eq!(machine.head().await, (Some(key(2_000)), 1_101));
        machine.delete(KeyRange::all()).await;
        assert_eq!(machine.head().await, (None, 0));
        machine.put(7..8).await;
        assert_eq!(machine.head().await, (Some(key(7)), 1));
        // More changes than the memory for events holds.
        machine.put(0..20_000).await;
        assert_eq!(machine.head().await, (Some(key(0)), 20_000));
    });
}

/// Returns the count that a replica gives another node, and how often its scan has yielded.
fn count_for_another_node(reader: &Reader, keys: &KeyRange) -> (u64, usize) {
    let mut summary = pin!(reader.summarise(keys, reader.revision(), true));
    let mut context = std::task::Context::from_waker(Waker::noop());
    let mut slices = 0;
    loop {
        match summary.as_mut().poll(&mut context) {
            Poll::Ready(summary) => return (summary.expect("a summary").count, slices),
            Poll::Pending => slices += 1,
        }
    }
}

#[test]
fn a_replica_counts_a_long_range_again_without_a_scan() {
    block_on(async {
        let mut machine = LargeMachine::new().await;
        machine.put(0..20_000).await;
        let reader = machine.0.reader();
        let keys = KeyRange {
            start: key(0),
            end: RangeEnd::Before(key(30_000)),
        };
        let (count, slices) = count_for_another_node(&reader, &keys);
        assert!(count == 20_000 && slices > 3, "{count} in {slices} slices");
        machine.put(40_000..41_000).await;
        assert_eq!(count_for_another_node(&reader, &keys), (20_000, 0));
        machine.put(25_000..25_010).await;
        assert_eq!(count_for_another_node(&reader, &keys), (20_010, 0));
    });
}

#[test]
fn a_large_deletion_yields_often_and_appears_at_once() {
    block_on(async {
        let mut machine = LargeMachine::new().await;
        machine.put(0..20_000).await;
        let reader = machine.0.reader();
        let mut deletion = pin!(machine.delete(KeyRange::all()));
        let mut context = std::task::Context::from_waker(Waker::noop());
        let mut slices = 0;
        while deletion.as_mut().poll(&mut context).is_pending() {
            slices += 1;
            let (_, page) =
                (reader.query(&Query::of(KeyRange::single(key(0)))).await).expect("a page");
            assert_eq!((page.count, reader.revision()), (1, 2));
        }
        assert!(slices > 100, "{slices}");
        assert_eq!(reader.revision(), 3);
    });
}

#[test]
fn a_transaction_with_many_conditions_yields_often() {
    block_on(async {
        let mut machine = LargeMachine::new().await;
        let absent = |number| Compare::of(key(number), Relation::Equal, Target::ModRevision(0));
        let txn = Txn {
            compares: (0..20_000).map(absent).collect(),
            ..always(vec![put("a", "1")])
        };
        let mut applied = pin!(machine.apply(Request::Txn(txn)));
        let mut context = std::task::Context::from_waker(Waker::noop());
        let mut slices = 0;
        while applied.as_mut().poll(&mut context).is_pending() {
            slices += 1;
        }
        assert!(slices > 30, "{slices}");
    });
}

#[test]
fn the_space_of_hot_keys_returns_after_a_compaction() {
    block_on(async {
        let mut machine = LargeMachine::new().await;
        for _ in 0..100 {
            machine.put(0..100).await;
        }
        machine.flush().await;
        let before = machine.0.db().stats().bytes();
        machine.compact().await;
        let after = machine.0.db().stats().bytes();
        // The revision index keeps its table until a later revision is compacted.
        let tables = machine.0.db().stats().tables;
        assert!(
            tables[0] == 0 && after < before * 2 / 3,
            "{before} {after} {tables:?}"
        );
    });
}

#[test]
fn the_space_of_keys_that_later_tables_overwrite_returns_after_a_compaction() {
    block_on(async {
        let mut machine = LargeMachine::new().await;
        for _ in 0..3 {
            machine.put(0..1_000).await;
            machine.flush().await;
        }
        machine.0.db().settle().await.expect("no error");
        let before = machine.0.db().stats().bytes();
        assert_eq!(machine.0.db().stats().tables[0], 3);
        machine.compact().await;
        let after = machine.0.db().stats().bytes();
        assert!(after < before / 2, "{before} {after}");
    });
}

#[test]
fn a_large_value_is_read_alone_without_a_turn_and_in_a_range_with_one() {
    block_on(async {
        let mut machine = LargeMachine::new().await;
        let put = Op::Put {
            key: key(1),
            value: vec![7; 1 << 20].into(),
            want_previous: false,
        };
        machine.apply(Request::Txn(always(vec![put]))).await;
        machine.put(2..3).await;
        let reader = machine.0.reader();
        let turns = [reader.scan_turn().await, reader.scan_turn().await];
        let (single, all) = (
            Query::of(KeyRange::single(key(1))),
            Query::of(KeyRange::all()),
        );
        let mut context = std::task::Context::from_waker(Waker::noop());
        assert!(pin!(reader.query(&single)).poll(&mut context).is_ready());
        let mut range = pin!(reader.query(&all));
        assert!(range.as_mut().poll(&mut context).is_pending());
        let txn = always(vec![Op::Range(all.clone())]);
        let mut in_txn = pin!(reader.transaction(&txn));
        assert!((0..100).all(|_| in_txn.as_mut().poll(&mut context).is_pending()));
        drop(turns);
        let page = range.await.expect("a page").1;
        assert_eq!(page.kvs.len(), 2);
        assert_eq!(
            in_txn.await.expect("a reply").results,
            [OpResult::Range(page)]
        );
    });
}

#[test]
fn lists_of_overwritten_keys_agree_with_the_store_and_then_read_no_block() {
    block_on(async {
        let mut machine = LargeMachine::new().await;
        for _ in 0..10 {
            machine.put(0..300).await;
        }
        machine.flush().await;
        let (reader, mut rng) = (machine.0.reader(), sisyphus_base::rng::Rng::new(1));
        let blocks = || reader.stats().cache_hits + reader.stats().cache_misses;
        let mut without_blocks = 0;
        for _ in 0..500 {
            let [changed, start, end, limit] = [(); 4].map(|()| rng.below(320) as usize);
            match rng.chance(0.3) {
                true => machine.delete(KeyRange::single(key(changed))).await,
                false => machine.put(changed..changed + 2).await,
            }
            let end = match rng.chance(0.3) {
                true => RangeEnd::Unbounded,
                false => RangeEnd::Before(key(start + end + 1)),
            };
            let query = Query {
                limit: limit as u64,
                keys_only: rng.chance(0.3),
                count_only: rng.chance(0.1),
                revision: rng.below(2) * (reader.revision() - rng.below(3)),
                ..Query::of(KeyRange {
                    start: key(start),
                    end,
                })
            };
            let before = blocks();
            let (_, page) = reader.query(&query).await.expect("a page");
            without_blocks += usize::from(blocks() == before);
            // A transaction uses no cache.
            let txn = always(vec![Op::Range(query)]);
            let reply = reader.transaction(&txn).await.expect("a reply");
            assert_eq!(reply.results, [OpResult::Range(page)]);
        }
        assert!(without_blocks > 200, "{without_blocks}");
    });
}

#[test]
fn a_list_of_the_past_reads_only_the_keys_that_have_changed_and_displaces_nothing() {
    block_on(async {
        let mut machine = LargeMachine::new().await;
        for _ in 0..10 {
            machine.put(0..300).await;
        }
        machine.flush().await;
        let reader = machine.0.reader();
        let blocks = || reader.stats().cache_hits + reader.stats().cache_misses;
        let list = async |revision| {
            let keys = KeyRange {
                start: key(0),
                end: RangeEnd::Before(key(300)),
            };
            let query = Query {
                revision,
                ..Query::of(keys)
            };
            let before = blocks();
            reader.query(&query).await.expect("a page");
            blocks() - before
        };
        let past = reader.revision();
        machine.put(0..300).await;
        machine.put(0..300).await;
        let recent = reader.revision();
        machine.put(7..8).await;
        machine.delete(KeyRange::single(key(8))).await;
        machine.flush().await;
        assert!(list(0).await > 10);
        assert!(list(past).await > 10);
        assert_eq!(list(recent).await, 0, "the events have both versions");
        assert_eq!(list(0).await, 0);

        machine.put(300..17_000).await;
        let without_events = reader.revision();
        machine.put(7..8).await;
        machine.flush().await;
        assert!(list(0).await > 10);
        let blocks = list(without_events).await;
        assert!((1..=4).contains(&blocks), "{blocks}");
    });
}

#[test]
fn the_keys_with_a_prefix_end_before_the_next_prefix() {
    let end = |prefix: &[u8]| KeyRange::with_prefix(prefix).end;
    assert_eq!(end(b"ab"), RangeEnd::Before("ac".into()));
    assert_eq!(end(b"a\xff\xff"), RangeEnd::Before("b".into()));
    assert_eq!(end(b"\xff"), RangeEnd::Unbounded);
    assert_eq!(KeyRange::with_prefix(b""), KeyRange::all());
}
