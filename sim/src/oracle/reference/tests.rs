//! Tests of the reference store, and helpers for those of the oracles.

use sisyphus::{
    machine::{Command, Compare, Op, OpResult, RangeEnd, Relation, Request, Target},
    types::LogPosition,
};

use super::*;

pub fn put(key: &'static str, value: &'static str) -> Txn {
    let (key, value) = (Bytes::from(key), Bytes::from(value));
    let want_previous = false;
    Txn {
        success: vec![Op::Put {
            key,
            value,
            want_previous,
        }],
        ..Txn::default()
    }
}

pub fn all() -> Query {
    Query::of(KeyRange {
        start: Bytes::from("a"),
        end: RangeEnd::Unbounded,
    })
}

/// A reference store with these commands applied.
pub fn truth(commands: &[(Option<RequestId>, Txn)]) -> ReferenceStore {
    let mut truth = ReferenceStore::default();
    for (index, (request, txn)) in (1..).zip(commands) {
        let command = Command {
            id: *request,
            ..Command::anonymous(Request::Txn(txn.clone()))
        };
        let at = LogPosition { term: 1, index };
        truth.apply(at, 0, &command.encode()).unwrap();
    }
    truth
}

pub fn request(sequence: u64) -> Option<RequestId> {
    let client = 9;
    Some(RequestId { client, sequence })
}

#[test]
fn a_repeated_request_is_applied_once_and_a_skipped_entry_is_an_error() {
    let once = (request(1), put("k", "a"));
    let mut truth = truth(&[once.clone(), once, (None, put("k", "b"))]);
    assert_eq!(truth.latest(), 3);
    assert_eq!(truth.revision_after(2), Some(2));
    assert_eq!(truth.last_index_at(2), 2);
    let kv = truth.get(&Bytes::from("k"), 3).unwrap();
    assert_eq!((kv.version, kv.create_revision), (2, 2));
    let at = LogPosition { term: 1, index: 9 };
    assert!(truth.apply(at, 0, &Bytes::new()).is_err());
}

#[test]
fn a_value_that_is_written_twice_is_an_error() {
    let mut truth = truth(&[(None, put("k", "a"))]);
    let command = Command::anonymous(Request::Txn(put("k", "a")));
    let at = LogPosition { term: 1, index: 2 };
    let seen = truth.apply(at, 0, &command.encode()).unwrap_err();
    assert!(seen.contains("again at 3"), "{seen}");
}

#[test]
fn conditions_choose_the_branch_and_reads_see_earlier_writes() {
    let mut txn = put("k", "b");
    let unchanged = Target::ModRevision(2);
    txn.compares
        .push(Compare::of("k".into(), Relation::Equal, unchanged));
    txn.success.push(Op::Range(all()));
    txn.failure.push(Op::Range(all()));
    let truth = truth(&[(None, put("k", "a"))]);
    let (changes, reply) = truth.evaluate(&txn, 2).unwrap();
    assert_eq!(
        (changes.len(), reply.succeeded, reply.revision),
        (1, true, 3)
    );
    let OpResult::Range(page) = &reply.results[1] else {
        panic!("a range answers with a page");
    };
    assert_eq!(page.kvs[0].value, "b");
    let (changes, reply) = truth.evaluate(&txn, 1).unwrap();
    assert_eq!(
        (changes.len(), reply.succeeded, reply.revision),
        (0, false, 1)
    );
}

#[test]
fn a_restored_store_has_the_keys_of_its_entry_at_a_later_revision() {
    let whole = truth(&[(None, put("k", "a")), (None, put("k", "b"))]);
    let restored = whole.until(1).restored(100, Some(50));
    assert_eq!((restored.applied(), restored.latest()), (100, 52));
    assert_eq!(restored.page(&all(), 52).kvs[0].value, "a");
    assert_eq!(restored.now().compacted(), 52);
}
