//! LOCK, mutual exclusion: a client that is told that it holds a lock is the only one at that revision.
//!
//! Clients queue for a lock with keys that are attached to their leases, and the oldest key holds it. The keys at the
//! revision of the response are compared with the [`ReferenceStore`].

use sisyphus::{gateway::QueuePlace, machine::Query};
use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::reference::ReferenceStore;

/// Checks that a place is at the head of its queue, whose keys are those of the query.
pub(super) fn check_holder(
    reference: &ReferenceStore,
    queue: &Query,
    place: &QueuePlace,
) -> OracleResult {
    let keys = reference.page(queue, place.revision).kvs;
    let head = keys.iter().min_by_key(|kv| kv.create_revision);
    match head {
        Some(head) if head.key == place.key && head.create_revision == place.created => Ok(()),
        _ => {
            let holder = head.map_or("nobody".to_owned(), |kv| kv.key.escape_ascii().to_string());
            let what = format!(
                "\"{}\" is told that it holds the lock at revision {}, but the holder is {holder}",
                place.key.escape_ascii(),
                place.revision
            );
            Err(Violation::new("LOCK", what))
        }
    }
}

/// Checks that the key of a holder, who never unlocks, was deleted only with its lease.
pub(super) fn check_kept(reference: &ReferenceStore, place: &QueuePlace) -> OracleResult {
    let changes = reference.changes_between(place.revision, reference.latest());
    let mut deletions = changes.filter(|((_, key), kv)| **key == place.key && kv.is_none());
    let Some(((revision, key), _)) = deletions.next() else {
        return Ok(());
    };
    // The end of a lease is no transaction.
    match reference
        .change(revision)
        .is_some_and(|change| change.txn.writes())
    {
        true => {
            let key = key.escape_ascii();
            let what = format!(
                "\"{key}\" holds the lock, and a cancelled call deletes it at revision {revision}"
            );
            Err(Violation::new("LOCK", what))
        }
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::reference::tests::{all, put, truth};

    #[test]
    fn only_the_oldest_key_holds_the_lock() {
        let reference = truth(&[(None, put("lock/1", "a")), (None, put("lock/2", "b"))]);
        let check = |key: &'static str, created, revision| {
            let key = key.into();
            let place = QueuePlace {
                key,
                created,
                revision,
            };
            check_holder(&reference, &all(), &place)
        };
        assert_eq!(check("lock/1", 2, 3), Ok(()));
        assert!(check("lock/2", 3, 3).is_err());
        assert!(
            check("lock/1", 1, 3).is_err(),
            "an earlier key of that name"
        );
        assert!(check("lock/1", 2, 1).is_err(), "it does not exist yet");
    }
}
