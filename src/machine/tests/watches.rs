//! Sets of watches, against the events that a reader returns.

use std::{collections::BTreeMap, pin::pin, task::Waker};

use proptest::{collection::vec, prelude::*};

use super::*;
use crate::env::task::block_on;

const KEYS: [&str; 6] = ["a", "a\0", "b", "ba", "c", "d"];

/// Returns a range between two of the keys; the first alone if they are equal, and all from it on if they descend.
fn keys((start, end): (usize, usize)) -> KeyRange {
    KeyRange {
        start: bytes(KEYS[start]),
        end: match start.cmp(&end) {
            std::cmp::Ordering::Less => RangeEnd::Before(bytes(KEYS[end])),
            std::cmp::Ordering::Equal => RangeEnd::Single,
            std::cmp::Ordering::Greater => RangeEnd::Unbounded,
        },
    }
}

/// Receives all events up to the present revision.
async fn receive(watches: &mut WatchSet, events: &mut BTreeMap<i64, Vec<ChangeEvent>>) {
    let through = watches.begin_round();
    loop {
        while let Some((id, page)) = watches.next_page() {
            let page = page.expect("a page");
            assert!(page.through <= through);
            events.entry(id).or_default().extend(page.events);
        }
        if !watches.repeat_round().await {
            return;
        }
    }
}

fn is_ready(watches: &mut WatchSet) -> bool {
    let mut context = std::task::Context::from_waker(Waker::noop());
    pin!(watches.ready()).poll(&mut context).is_ready()
}

proptest! {
    #[test]
    fn each_watch_gets_the_events_of_its_range(
        steps in vec((0..4, (0..6_usize, 0..6_usize), 1..30_u64), 1..60),
        page_bytes in 1..300_usize,
        // With less memory for events, watches read them from the store.
        message_bytes_max in prop_oneof![Just(1 << 10), Just(1 << 20)],
    ) {
        block_on(async {
            let mut bench = Bench::new(Limits { message_bytes_max, ..tiny() }).await;
            let mut watches = WatchSet::new(bench.machine.reader(), page_bytes);
            let (mut added, mut events, mut all) = (Vec::new(), BTreeMap::new(), Vec::new());
            for (kind, range, from) in steps {
                let before = bench.machine.revision();
                match kind {
                    0 => {
                        watches.add(added.len() as i64, keys(range), from);
                        added.push((keys(range), from));
                    }
                    1 => receive(&mut watches, &mut events).await,
                    2 => drop(bench.txn(always(vec![put(KEYS[range.0], "x"), put(KEYS[range.1], "y")])).await),
                    _ => drop(bench.txn(always(vec![Op::delete(keys(range))])).await),
                }
                let new = bench.machine.reader().events(&KeyRange::all(), before + 1, usize::MAX).await;
                all.extend(new.expect("events").events);
                bench.machine.settle().await.expect("settled");
            }
            receive(&mut watches, &mut events).await;
            for (id, (keys, from)) in (0..).zip(added) {
                let mut expected = all.clone();
                expected.retain(|event| event.revision >= from && keys.contains(&event.key));
                assert_eq!(events.remove(&id).unwrap_or_default(), expected, "{keys:?} from {from}");
            }
        });
    }
}

#[test]
fn only_a_change_of_its_range_wakes_a_watch() {
    block_on(async {
        let mut bench = Bench::new(tiny()).await;
        let mut watches = WatchSet::new(bench.machine.reader(), 100);
        watches.add(1, keys((2, 4)), 2);
        receive(&mut watches, &mut BTreeMap::new()).await;
        bench.ops(vec![put("a", "x")]).await;
        bench.ops(vec![put("a", "y"), put("c", "y")]).await;
        assert!(!is_ready(&mut watches));
        bench.ops(vec![put("ba", "x")]).await;
        assert!(is_ready(&mut watches));
        watches.remove(1);
        bench.ops(vec![put("b", "x")]).await;
        assert!(!is_ready(&mut watches));
    });
}

#[test]
fn a_watch_that_is_behind_does_not_delay_the_others() {
    block_on(async {
        let limits = Limits {
            message_bytes_max: 1 << 10,
            ..tiny()
        };
        let mut bench = Bench::new(limits).await;
        for _ in 0..10 {
            bench.ops(vec![put("a", "x")]).await;
        }
        let mut watches = WatchSet::new(bench.machine.reader(), 1);
        watches.add(1, single("a"), 2);
        watches.add(2, single("b"), 12);
        bench.ops(vec![put("b", "x")]).await;
        watches.begin_round();
        let (id, page) = watches.next_page().expect("a page");
        assert_eq!((id, page.expect("events").events.len()), (2, 1));
        assert!(watches.next_page().is_none());
        assert!(watches.is_synced(2) && !watches.is_synced(1));
    });
}

#[test]
fn watches_end_with_their_machine() {
    block_on(async {
        let bench = Bench::new(tiny()).await;
        let mut watches = WatchSet::new(bench.machine.reader(), 100);
        watches.add(1, single("a"), 2);
        drop(bench);
        receive(&mut watches, &mut BTreeMap::new()).await;
        assert!(!watches.ready().await);
    });
}
