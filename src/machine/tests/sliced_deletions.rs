//! Deletions whose keys are not in memory.

use std::{pin::pin, task::Poll};

use super::*;
use crate::{
    env::task::{block_on, yield_now},
    lease::attached_keys::AttachedKeys,
};

/// The number of keys. They fill two segments of the history, and many slices.
const KEYS: usize = 12_000;

const LEASE: i64 = 7;

fn key(number: usize) -> Bytes {
    format!("key/{number:06}").into()
}

fn keys(numbers: std::ops::Range<usize>) -> KeyRange {
    KeyRange {
        start: key(numbers.start),
        end: RangeEnd::Before(key(numbers.end)),
    }
}

/// Opens a machine whose deletions have so much memory, and whose memtable a few slices fill.
async fn open_with(disk: &MemDisk, deletion_bytes_max: usize) -> Machine {
    let limits = Limits {
        memtable_bytes: 256 << 10,
        ..Limits::default()
    };
    let bounds = Bounds {
        deletion_bytes_max,
        ..Bounds::new()
    };
    let disk = Arc::new(disk.clone());
    let machine = Machine::open_bounded(disk, "m", &limits, Default::default(), bounds).await;
    machine.expect("opened")
}

async fn apply(machine: &mut Machine, request: Request) -> Outcome {
    let at = LogPosition {
        term: 1,
        index: machine.applied().index + 1,
    };
    let data = Command::anonymous(request).encode();
    machine.apply(at, 0, &data).await.expect("applied")
}

/// Returns a machine that has all keys on its disk, every second one with the lease.
async fn filled(disk: &MemDisk, deletion_bytes_max: usize) -> Machine {
    let mut machine = open_with(disk, deletion_bytes_max).await;
    machine.state.version = 2;
    let put = |number| Op::put_leased(key(number), bytes("value"), LEASE * (number as i64 % 2));
    let (id, ttl_s) = (LEASE, 60);
    let puts = Request::Txn(always((0..KEYS).map(put).collect()));
    for request in [Request::LeaseGrant { id, ttl_s }, puts] {
        apply(&mut machine, request).await.expect("not refused");
    }
    machine.checkpoint().await.expect("begun");
    machine.db().flush().await.expect("flushed");
    machine
}

/// Returns a transaction whose deletions overlap, and that reads what they leave.
fn overlapping_deletions() -> Request {
    let count = Query {
        count_only: true,
        ..Query::of(KeyRange::all())
    };
    Request::Txn(always(vec![
        Op::delete(keys(100..102)),
        Op::delete(keys(50..5_000)),
        Op::delete(KeyRange::single(key(60))),
        Op::Range(count.clone()),
        Op::delete(keys(4_000..KEYS - 10)),
        Op::delete(keys(48..52)),
        Op::Range(count),
    ]))
}

async fn digest(machine: &Machine) -> u64 {
    let digest = machine.begin_digest().advance(usize::MAX).await;
    digest.expect("read").expect("complete")
}

#[test]
fn a_sliced_deletion_writes_the_same_as_one_in_memory() {
    block_on(async {
        for request in [overlapping_deletions(), Request::LeaseRevoke(LEASE)] {
            let mut results = Vec::new();
            for deletion_bytes_max in [usize::MAX, 1_000] {
                let mut machine = filled(&MemDisk::new(), deletion_bytes_max).await;
                let outcome = apply(&mut machine, request.clone()).await;
                let events = machine.reader().events(&KeyRange::all(), 3, 1_000).await;
                let events = events.expect("readable").events;
                assert!(events.len() >= KEYS / 2);
                results.push((outcome, digest(&machine).await, events));
            }
            assert!(results[0] == results[1], "{request:?}");
        }
    });
}

#[test]
fn a_crash_at_any_step_of_a_sliced_deletion_shows_none_of_it() {
    block_on(async {
        for request in [overlapping_deletions(), Request::LeaseRevoke(LEASE)] {
            let mut whole = filled(&MemDisk::new(), usize::MAX).await;
            let before = (digest(&whole).await, chunks(&whole, 1 << 20).await);
            let outcome = apply(&mut whole, request.clone()).await;
            let mut disk = MemDisk::new();
            let mut machine = filled(&disk, 1_000).await;
            let mut crashes = 0;
            // Each attempt gets further than the one before, on the files that that one has left.
            let repeated = loop {
                let tables = machine.db().stats().num_sstables;
                let steps = 2 + 8 * crashes;
                if let Poll::Ready(outcome) =
                    attempt(apply(&mut machine, request.clone()), steps).await
                {
                    break outcome;
                }
                machine.db().flush().await.expect("flushed");
                disk = disk.restart();
                machine = open_with(&disk, 1_000).await;
                crashes += 1;
                if machine.db().stats().num_sstables != tables {
                    assert!((digest(&machine).await, chunks(&machine, 1 << 20).await) == before);
                    let mut attached = AttachedKeys::new(machine.db().into(), LEASE, 2);
                    assert_eq!(attached.next().await.expect("read"), Some(key(1)));
                }
            };
            assert!(crashes > 2);
            assert_eq!(
                (repeated, digest(&machine).await),
                (outcome, digest(&whole).await)
            );
        }
    });
}

#[test]
fn a_start_does_not_repeat_a_sliced_deletion() {
    block_on(async {
        let disk = MemDisk::new();
        let mut machine = filled(&disk, 1_000).await;
        let deletion = Request::Txn(always(vec![Op::delete(keys(0..100))]));
        apply(&mut machine, deletion).await.expect("not refused");
        machine.settle().await.expect("begun");
        machine.db().flush().await.expect("flushed");
        let restarted = open_with(&disk.restart(), 1_000).await;
        assert_eq!(restarted.applied(), machine.applied());
    });
}

/// Polls a future so many times, and lets other tasks run in between.
async fn attempt<T>(future: impl Future<Output = T>, steps: usize) -> Poll<T> {
    let mut future = pin!(future);
    for _ in 0..steps {
        let polled = std::future::poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx))).await;
        if polled.is_ready() {
            return polled;
        }
        yield_now().await;
    }
    Poll::Pending
}

#[test]
fn a_watch_reads_a_large_revision_in_parts_and_others_are_not_woken() {
    block_on(async {
        let mut machine = filled(&MemDisk::new(), 1_000).await;
        let reader = machine.reader();
        let mut watches = WatchSet::new(reader.clone(), 10_000).with_parts();
        watches.add(1, KeyRange::all(), 3);
        watches.add(2, single("other"), 3);
        watches.begin_round();
        while watches.next_page().is_some() {}
        let deletion = Request::Txn(always(vec![Op::delete(KeyRange::all())]));
        apply(&mut machine, deletion).await.expect("not refused");
        watches.begin_round();
        assert!(watches.next_page().is_none());
        assert!(watches.repeat_round().await);
        let (id, page) = watches.next_page().expect("a page");
        let (mut page, mut deleted) = (page.expect("readable"), Vec::new());
        assert_eq!((id, page.through), (1, 3));
        while let Some(rest) = page.rest {
            assert!(page.events.len() <= 1_000);
            deleted.extend(page.events.into_iter().map(|event| event.key));
            let next = reader
                .rest_of_revision(&KeyRange::all(), rest, 10_000)
                .await;
            page = next.expect("readable");
        }
        deleted.extend(page.events.into_iter().map(|event| event.key));
        assert!(deleted.into_iter().eq((0..KEYS).map(key)));
        assert!(
            !watches.repeat_round().await,
            "the other watch is not behind"
        );
        // The first segment is known not to have the second key.
        for number in [5, KEYS - 5] {
            let page = reader.events(&KeyRange::single(key(number)), 3, 1).await;
            assert_eq!(page.expect("readable").events.len(), 1);
        }
    });
}

#[test]
fn deleted_keys_have_no_limit_from_cluster_version_6_on() {
    block_on(async {
        let mut bench = Bench::new(tiny()).await;
        let keys_max = Bounds::test_min().reads_max as usize;
        for number in 0..=keys_max {
            bench.ops(vec![Op::put(key(number), bytes("value"))]).await;
        }
        let deletion = || always(vec![Op::delete(KeyRange::all())]);
        bench.machine.rules.switch_to(5);
        let refused = bench.txn(deletion()).await;
        assert!(matches!(refused, Err(Refusal::TooManyChanges { .. })));
        bench.machine.rules.switch_to(6);
        let twice = always([deletion().success, deletion().success].concat());
        let refused = bench.txn(twice).await;
        assert!(
            matches!(refused, Err(Refusal::TooManyReads { .. })),
            "deleted keys are read again"
        );
        let results = bench.txn(deletion()).await.expect("not refused").results;
        assert!(
            matches!(results[..], [OpResult::Delete { deleted, .. }] if deleted == keys_max as u64 + 1)
        );
    });
}
