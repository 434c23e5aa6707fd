//! WAT, watches: a watcher receives every change once, in the order of the revisions, and wholly, on whichever node it
//! continues.
//!
//! The events for a range of revisions are compared with the changes in the [`ReferenceStore`].

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus::{machine::KeyValue, types::Revision};
use sisyphus_sim_core::{
    oracle::{OracleResult, Violation, WatchedChanges},
    trace::describe_difference,
};

use super::reference::ReferenceStore;

/// The keys after their changes, by revision and key.
type ChangedKeys<'a> = BTreeMap<(Revision, &'a Bytes), Option<&'a KeyValue>>;

/// Checks the changes that a watcher received.
pub(super) fn check_changes(reference: &ReferenceStore, seen: &WatchedChanges) -> OracleResult {
    let WatchedChanges {
        node,
        from,
        through,
        events,
    } = seen;
    let violation = |what: String| Err(Violation::new("WAT", what));
    if *through > reference.latest() {
        return violation(format!(
            "{node} reports all changes up to revision {through}, but the newest is {}",
            reference.latest()
        ));
    }
    let revisions = events.iter().map(|(event, _)| event.revision);
    if !revisions.is_sorted() {
        return violation(format!("{node} reports changes out of order"));
    }
    let received: ChangedKeys<'_> = events
        .iter()
        .map(|(event, _)| ((event.revision, &event.key), event.kv.as_ref()))
        .collect();
    let expected: ChangedKeys<'_> = reference.changes_between(*from, *through).collect();
    if received.len() != events.len() || received != expected {
        let place = |((revision, key), _): (&(Revision, &Bytes), &Option<&KeyValue>)| {
            format!("{}@{revision}", key.escape_ascii())
        };
        let list =
            |changes: &ChangedKeys<'_>| changes.iter().map(place).collect::<Vec<_>>().join(" ");
        return violation(format!(
            "{node} reports the changes [{}] for the revisions {from} to {through}, instead of [{}]\n{}",
            list(&received),
            list(&expected),
            describe_difference(&received, &expected)
        ));
    }
    for (event, previous) in events {
        let before = reference.get(&event.key, event.revision - 1);
        if previous.is_some() && previous.as_ref() != before {
            return violation(format!(
                "{node} reports a wrong previous value of \"{}\" at revision {}\n{}",
                event.key.escape_ascii(),
                event.revision,
                describe_difference(&previous.as_ref(), &before)
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use sisyphus::{machine::ChangeEvent, types::NodeId};

    use super::*;
    use crate::oracle::reference::tests::{put, truth};

    fn seen(reference: &ReferenceStore, revisions: &[Revision]) -> WatchedChanges {
        let all: Vec<_> = reference.changes_between(2, 3).collect();
        let event = |revision: &Revision| {
            let ((revision, key), kv) = all[*revision as usize - 2];
            let event = ChangeEvent {
                revision,
                key: key.clone(),
                kv: kv.cloned(),
            };
            (event, None)
        };
        WatchedChanges {
            node: NodeId(1),
            from: 2,
            through: 3,
            events: revisions.iter().map(event).collect(),
        }
    }

    #[test]
    fn a_lost_a_repeated_and_a_late_change_are_violations() {
        let reference = truth(&[(None, put("a", "1")), (None, put("a", "2"))]);
        let check =
            |revisions: &[Revision]| check_changes(&reference, &seen(&reference, revisions));
        assert_eq!(check(&[2, 3]), Ok(()));
        for wrong in [&[2][..], &[3], &[], &[2, 2, 3], &[3, 2]] {
            assert!(check(wrong).is_err(), "{wrong:?}");
        }
    }
}
