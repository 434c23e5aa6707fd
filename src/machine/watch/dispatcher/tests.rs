//! Tests of the dispatcher.

use proptest::{collection::vec, prelude::*};

use super::*;
use crate::kv::cursor::Change;

fn range((start, end): (u8, u8)) -> KeyRange {
    KeyRange {
        start: vec![start].into(),
        end: match end {
            0..4 => RangeEnd::Single,
            4 => RangeEnd::Unbounded,
            _ => RangeEnd::Before(vec![start + end - 4].into()),
        },
    }
}

fn deletions(keys: &[u8]) -> TxnOverlay {
    let change = || Change {
        operation: 0,
        to: None,
        lease_before: 0,
    };
    keys.iter()
        .map(|key| (vec![*key].into(), change()))
        .collect()
}

proptest! {
    #[test]
    fn changes_wake_exactly_the_watches_of_their_keys(
        steps in vec((vec((0..60_u8, 0..12_u8), 0..30), vec(0..200_i64, 0..40), vec(0..70_u8, 1..6)), 1..8),
    ) {
        let (dispatcher, inbox) = (Dispatcher::default(), Arc::<WokenWatches>::default());
        let mut watches = BTreeMap::new();
        let mut ids = 0..;
        for (revision, (added, removed, changed)) in (2..).zip(steps) {
            for (keys, id) in added.into_iter().map(range).zip(&mut ids) {
                watches.insert(id, (dispatcher.subscribe(&keys, inbox.clone(), id).0, keys));
            }
            watches.retain(|id, _| !removed.contains(id));
            dispatcher.dispatch(&deletions(&changed), revision);
            let concerned = watches.iter().filter(|(_, (_, keys))| changed.iter().any(|key| keys.contains(&vec![*key].into())));
            let expected: BTreeMap<_, _> = concerned.map(|(id, _)| (*id, revision)).collect();
            prop_assert_eq!(&inbox.take(), &expected);
            for id in expected.keys() {
                prop_assert_eq!(watches[id].0.arm(), revision);
            }
        }
        watches.clear();
        prop_assert!(dispatcher.0.lock().groups.is_empty());
    }
}
