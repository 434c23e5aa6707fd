//! Tests of the events in memory.

use super::*;
use crate::kv::cursor::Change;
use crate::machine::RangeEnd;

fn deletions(keys: &[&'static str]) -> TxnOverlay {
    let change = |(operation, key): (usize, &&'static str)| {
        let operation = operation as u32;
        (
            Bytes::from_static(key.as_bytes()),
            Change {
                operation,
                to: None,
                lease_before: 0,
            },
        )
    };
    keys.iter().enumerate().map(change).collect()
}

#[test]
fn a_gap_begins_behind_merged_revisions_without_changes() {
    let recent = RecentEvents::new(1 << 20);
    let inbox = Arc::default();
    recent.reset(5);
    let _watch = (recent.dispatcher).subscribe(&KeyRange::all(), Arc::clone(&inbox), 1);
    recent.merge([recent.share(1, 5)].iter(), 5, 9);
    recent.reset(12);
    assert_eq!(inbox.take(), [(1, 10)].into());
}

#[test]
fn a_page_has_whole_revisions_in_the_order_of_their_operations() {
    let recent = RecentEvents::new(16 << 20);
    recent.reset(1);
    recent.add(&deletions(&["b", "a"]), 2, 0);
    recent.add(&deletions(&["c"]), 3, 0);
    let page = recent.read(&KeyRange::all(), 2, 3, 1).unwrap();
    let keys: Vec<&[u8]> = page.events.iter().map(|event| &event.key[..]).collect();
    assert_eq!((keys, page.through), (vec![&b"b"[..], b"a"], 2));
    assert_eq!(recent.read(&KeyRange::all(), 3, 3, 1).unwrap().through, 3);
    assert_eq!(
        recent.read(&KeyRange::all(), 1, 3, 1),
        None,
        "older than the memory"
    );
    let only = KeyRange {
        start: Bytes::from_static(b"c"),
        end: RangeEnd::Single,
    };
    let page = recent.read(&only, 2, 3, 100).unwrap();
    assert_eq!((page.events.len(), page.through), (1, 3));
}

#[test]
fn a_page_of_small_events_ends_by_their_memory() {
    let recent = RecentEvents::new(16 << 20);
    (1..=10_000).for_each(|revision| recent.add(&deletions(&["a"]), revision, 0));
    let page = recent.read(&KeyRange::all(), 1, 10_000, 10_000).unwrap();
    assert!((9_000..11_000).contains(&size_of_val(&page.events[..])));
}

#[test]
fn the_oldest_revisions_make_room() {
    let recent = RecentEvents::new(16 << 20);
    for revision in 1..=RECENT_MAX as u64 + 1 {
        recent.add(&deletions(&["a"]), revision, 0);
    }
    assert_eq!(recent.read(&KeyRange::all(), 1, 2, 1), None);
    assert!(recent.read(&KeyRange::all(), 2, 2, 1).is_some());
}

#[test]
fn small_changes_keep_no_more_large_entries_alive_than_fit_into_the_memory() {
    let [shard, merged] = [(); 2].map(|()| RecentEvents::new(100_000));
    let entries = Vec::from_iter((0..50).map(|_| Bytes::from(vec![b'k'; 10_000])));
    for (revision, entry) in (1..).zip(&entries) {
        let deletion = Change {
            operation: 0,
            to: None,
            lease_before: 0,
        };
        shard.add(
            &TxnOverlay::from([(entry.slice(..1), deletion)]),
            revision,
            entry.len(),
        );
        merged.merge([&shard].into_iter(), revision - 1, revision);
    }
    assert_eq!(entries.iter().filter(|it| !it.is_unique()).count(), 10);
}
