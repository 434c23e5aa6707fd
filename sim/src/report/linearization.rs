//! Linearization points: for each operation a time between call and response, consistent with all responses.
//!
//! Every response contains the store's revision, and every write creates one. The order of revisions therefore
//! explains all responses, over all keys, unless it contradicts real time. A write without a response has no
//! revision; the linearizability checker gives its position among the operations of its key.
//!
//! Reads that accept stale data have no point, because they show the past.

use std::collections::BTreeMap;

use sisyphus::types::Certainty;
use sisyphus_checker::{
    check::explain,
    history::{History, OpId},
};

use super::operations::ClientOperation;

/// The maximum number of placements that the checker tries per key. The report does not decide the verdict.
const STEPS_MAX: u64 = 200_000;

/// The position in the order: the revision, then operations without a revision, the write, and the reads.
type Rank = (u64, u8);

/// Operations ordered by rank, then by time, then by index.
type LinearOrder = BTreeMap<(Rank, u64, usize), usize>;

/// Marks operations as illegal whose response has an older revision than a response that was received before they
/// began.
pub(super) fn mark_illegal(operations: &mut [ClientOperation]) {
    let mut responses: Vec<(u64, u64)> = operations.iter().filter_map(response).collect();
    responses.sort_unstable();
    let mut newest = 0;
    for response in &mut responses {
        newest = newest.max(response.1);
        response.1 = newest;
    }
    for op in operations.iter_mut().filter(|op| !op.may_be_stale) {
        let before = responses.partition_point(|(us, _)| *us < op.from);
        let newest = before.checked_sub(1).map_or(0, |last| responses[last].1);
        let least = newest + u64::from(op.made);
        op.illegal |= op.revision.is_some_and(|revision| revision < least);
    }
}

/// The time and the revision of a response.
fn response(op: &ClientOperation) -> Option<(u64, u64)> {
    (op.result == Certainty::Done).then_some((op.to?, op.revision?))
}

/// Sets the linearization points of all legal operations.
pub(super) fn set_points(operations: &mut [ClientOperation], history: &History) {
    let mut order = LinearOrder::new();
    for (at, op) in operations.iter().enumerate() {
        if let Some(revision) = op.revision.filter(|_| !op.may_be_stale && !op.illegal) {
            order.insert(((revision, 2 - u8::from(op.made)), op.from, at), at);
        }
    }
    for of_key in explain(history, STEPS_MAX).into_values() {
        add_without_revision(operations, &of_key, &mut order);
    }
    let mut now = 0;
    for at in order.into_values() {
        let op = &mut operations[at];
        now = now.max(op.from);
        op.linearization_us = Some(now).filter(|now| op.to.is_none_or(|to| *now <= to));
    }
}

/// Places operations without a revision before the next operation of their key that has one.
fn add_without_revision(operations: &[ClientOperation], of_key: &[OpId], order: &mut LinearOrder) {
    let mut next = u64::MAX;
    for (turn, id) in of_key.iter().enumerate().rev() {
        let Ok(at) = operations.binary_search_by_key(id, |op| op.op) else {
            continue;
        };
        match operations[at].revision {
            Some(revision) => next = revision,
            None if operations[at].illegal => {}
            None => drop(order.insert(((next, 0), turn as u64, at), at)),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use sisyphus_checker::history::{Call, Outcome, Recorder, Seen};

    use super::*;
    use crate::report::operations::operations;

    const KEY: &[u8] = b"k";

    fn put(value: &'static str) -> Call {
        Call::Put {
            key: Bytes::from_static(KEY),
            value: value.into(),
        }
    }

    fn read(
        recorder: &Recorder,
        (from, to): (u64, u64),
        value: &'static str,
        revision: u64,
    ) -> OpId {
        let key = Bytes::from_static(KEY);
        let get = recorder.invoke(9, from, Call::Get { key });
        let revision = Some(revision);
        let seen = Some(Seen {
            value: value.into(),
            mod_revision: revision,
        });
        recorder.ok(9, get, to, Outcome::Get { seen, revision });
        get
    }

    fn with_points(recorder: &Recorder) -> Vec<ClientOperation> {
        let mut operations = operations(&[], &recorder.events());
        mark_illegal(&mut operations);
        set_points(&mut operations, &recorder.history().unwrap());
        operations
    }

    #[test]
    fn points_lie_within_operations_in_an_order_that_explains_the_responses() {
        let recorder = Recorder::in_memory();
        // Both puts are concurrent; the read returns the first one, which completes last.
        let one = recorder.invoke(1, 10, put("a"));
        let two = recorder.invoke(2, 20, put("b"));
        recorder.ok(2, two, 30, Outcome::Put { revision: Some(2) });
        let get = read(&recorder, (40, 50), "a", 3);
        recorder.ok(1, one, 60, Outcome::Put { revision: Some(3) });
        let operations = with_points(&recorder);
        let point = |op: OpId| operations[op as usize].linearization_us.unwrap();
        assert!(point(two) <= point(one));
        assert!(point(one) <= point(get));
        for op in &operations {
            let range = op.from..=op.to.unwrap();
            assert!(range.contains(&point(op.op)), "{op:?}");
        }
    }

    #[test]
    fn a_write_without_a_response_precedes_the_read_that_returns_it() {
        let recorder = Recorder::in_memory();
        let lost = recorder.invoke(1, 10, put("a"));
        recorder.unknown(1, lost, 15, "no answer");
        let get = read(&recorder, (20, 30), "a", 2);
        let operations = with_points(&recorder);
        let point = |op: OpId| operations[op as usize].linearization_us;
        assert!(point(lost) <= point(get));
        assert_eq!(point(lost), Some(10));
    }

    #[test]
    fn a_response_older_than_an_earlier_one_is_illegal_unless_it_may_be_stale() {
        let recorder = Recorder::in_memory();
        let new = read(&recorder, (10, 20), "b", 3);
        let old = read(&recorder, (30, 40), "a", 2);
        let mut operations = operations(&[], &recorder.events());
        mark_illegal(&mut operations);
        let illegal = [new, old].map(|op| operations[op as usize].illegal);
        assert_eq!(illegal, [false, true]);
        operations[old as usize].illegal = false;
        operations[old as usize].may_be_stale = true;
        mark_illegal(&mut operations);
        assert!(!operations[old as usize].illegal);
    }
}
