//! Histories written by hand.

use bytes::Bytes;

use super::{Contradiction, Limit, Report, Verdict, check, check_by_search, explain};
use crate::history::{Call, InitialState, OpId, Outcome, Recorder, Revision, Seen};

/// A history on one key.
struct ScriptedHistory {
    recorder: Recorder,
    processes: u64,
}

fn key() -> Bytes {
    Bytes::from("k")
}

pub(super) fn put(value: &'static str) -> Call {
    let (key, value) = (key(), value.into());
    Call::Put { key, value }
}

pub(super) fn get() -> Call {
    Call::Get { key: key() }
}

pub(super) fn delete() -> Call {
    Call::Delete { key: key() }
}

pub(super) fn cas(expected: Option<&'static str>, new: &'static str) -> Call {
    Call::CompareAndSet {
        key: key(),
        expected: expected.map(Bytes::from),
        new: new.into(),
    }
}

fn stored() -> Outcome {
    Outcome::Put { revision: None }
}

fn stored_at(revision: Revision) -> Outcome {
    let revision = Some(revision);
    Outcome::Put { revision }
}

fn saw(value: &'static str) -> Outcome {
    seen(value, None)
}

fn seen(value: &'static str, mod_revision: Option<Revision>) -> Outcome {
    Outcome::Get {
        seen: Some(Seen {
            value: value.into(),
            mod_revision,
        }),
        revision: None,
    }
}

fn nothing() -> Outcome {
    Outcome::Get {
        seen: None,
        revision: None,
    }
}

fn deleted(deleted: bool) -> Outcome {
    Outcome::Delete {
        deleted,
        revision: None,
    }
}

fn swapped(succeeded: bool) -> Outcome {
    Outcome::CompareAndSet {
        succeeded,
        revision: None,
    }
}

impl ScriptedHistory {
    fn new() -> Self {
        ScriptedHistory {
            recorder: Recorder::in_memory(),
            processes: 0,
        }
    }

    fn begin(&mut self, call: Call) -> OpId {
        self.processes += 1;
        self.recorder.invoke(self.processes, 0, call)
    }

    fn end(&self, op: OpId, outcome: Outcome) {
        self.recorder.ok(0, op, 0, outcome);
    }

    fn whole(&mut self, call: Call, outcome: Outcome) {
        let op = self.begin(call);
        self.end(op, outcome);
    }

    fn report(&self) -> Report {
        check(&self.recorder.history().expect("a sound story"), 100_000)
    }

    fn assert_possible(&self) {
        let report = self.report();
        assert_eq!(report.verdict, Verdict::Linearizable, "{report}");
    }

    fn violation(&self) -> Contradiction {
        match self.report().verdict {
            Verdict::Violation(violation) => *violation,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn an_empty_history_is_linearizable() {
    ScriptedHistory::new().assert_possible();
}

#[test]
fn concurrent_operations_may_take_effect_in_either_order() {
    let mut story = ScriptedHistory::new();
    let (a, b) = (story.begin(put("a")), story.begin(put("b")));
    let read = story.begin(get());
    story.end(read, saw("b"));
    story.end(b, stored());
    story.end(a, stored());
    story.whole(get(), saw("a"));
    story.assert_possible();
    story.whole(get(), saw("b"));
    assert_eq!(story.violation().last().id, 4);
}

#[test]
fn an_explanation_contains_only_unknown_writes_that_were_read() {
    let recorder = Recorder::in_memory();
    let lost = recorder.invoke(1, 0, put("lost"));
    let landed = recorder.invoke(2, 0, put("landed"));
    let read = recorder.invoke(3, 0, get());
    recorder.ok(3, read, 0, saw("landed"));
    let orders = explain(&recorder.history().unwrap(), 1_000);
    assert_eq!(orders[&key()], [landed, read]);
    assert!(!orders[&key()].contains(&lost));
    let again = recorder.invoke(3, 0, get());
    recorder.ok(3, again, 0, nothing());
    let orders = explain(&recorder.history().unwrap(), 1_000);
    assert_eq!(
        orders[&key()],
        [landed, read],
        "the answers before the violation"
    );
}

#[test]
fn a_stale_read_is_explained_by_the_smallest_contradiction() {
    let mut story = ScriptedHistory::new();
    story.whole(put("old"), stored());
    story.whole(get(), saw("old"));
    story.whole(put("new"), stored());
    story.whole(get(), saw("new"));
    story.whole(get(), saw("old"));
    story.whole(get(), saw("new"));
    let violation = story.violation();
    assert_eq!(violation.key, key());
    let operations = violation.operations.iter();
    let ids: Vec<OpId> = operations.map(|operation| operation.id).collect();
    assert_eq!(ids.last(), Some(&4));
    assert!(ids.len() <= 3, "{ids:?}");
    let text = story.report().to_string();
    assert!(
        text.starts_with(
            "NOT linearizable: A stale value was read: k = old\n1 of 1 key; key \"k\""
        ),
        "{text}"
    );
    assert!(
        text.contains("op 4 of process 5: get \"k\": \"old\""),
        "{text}"
    );
    assert!(text.contains("replaced \"old\" by \"new\""), "{text}");
}

#[test]
fn a_lost_write_is_a_violation() {
    let mut story = ScriptedHistory::new();
    story.whole(put("v"), stored());
    story.whole(get(), nothing());
    assert_eq!(story.violation().last().id, 1);
}

#[test]
fn a_read_after_another_does_not_return_an_older_value() {
    let mut story = ScriptedHistory::new();
    story.whole(put("old"), stored());
    let write = story.begin(put("new"));
    story.whole(get(), saw("new"));
    story.whole(get(), saw("old"));
    story.end(write, stored());
    assert_eq!(story.violation().last().id, 3);
}

#[test]
fn a_value_that_was_never_written_is_a_violation() {
    let mut story = ScriptedHistory::new();
    story.whole(put("a"), stored());
    story.whole(get(), saw("b"));
    assert_eq!(story.violation().last().id, 1);
}

#[test]
fn a_failed_write_is_never_seen() {
    let mut story = ScriptedHistory::new();
    let write = story.begin(put("a"));
    story.recorder.fail(1, write, 0, "refused");
    story.whole(get(), nothing());
    story.assert_possible();
    story.whole(get(), saw("a"));
    assert_eq!(story.violation().last().id, 2);
}

#[test]
fn an_unknown_write_may_appear_late_and_only_once() {
    let mut story = ScriptedHistory::new();
    let write = story.begin(put("ghost"));
    story.recorder.unknown(1, write, 0, "timeout");
    story.whole(put("a"), stored());
    story.whole(get(), saw("a"));
    story.assert_possible();
    story.whole(get(), saw("ghost"));
    story.assert_possible();
    story.whole(put("b"), stored());
    story.whole(get(), saw("b"));
    story.assert_possible();
    story.whole(get(), saw("ghost"));
    assert_eq!(story.violation().last().id, 6);
}

#[test]
fn an_unknown_write_is_not_visible_before_it_began() {
    let mut story = ScriptedHistory::new();
    story.whole(get(), saw("a"));
    story.begin(put("a"));
    assert_eq!(story.violation().last().id, 0);
}

#[test]
fn an_unknown_delete_explains_an_absent_key() {
    let mut story = ScriptedHistory::new();
    story.whole(put("a"), stored());
    story.begin(delete());
    story.whole(get(), nothing());
    story.assert_possible();
    story.whole(delete(), deleted(true));
    assert_eq!(story.violation().last().id, 3);
}

#[test]
fn unknown_writes_may_build_on_each_other() {
    let mut story = ScriptedHistory::new();
    story.begin(put("a"));
    story.begin(cas(Some("b"), "c"));
    story.begin(cas(Some("a"), "b"));
    story.whole(get(), saw("c"));
    story.assert_possible();
    story.whole(get(), saw("b"));
    assert_eq!(story.violation().last().id, 4);
}

#[test]
fn of_two_equal_compare_and_sets_one_succeeds() {
    let mut story = ScriptedHistory::new();
    story.whole(cas(None, "a"), swapped(true));
    let (b, c) = (
        story.begin(cas(Some("a"), "b")),
        story.begin(cas(Some("a"), "c")),
    );
    story.end(b, swapped(true));
    story.end(c, swapped(false));
    story.whole(get(), saw("b"));
    story.assert_possible();

    let mut story = ScriptedHistory::new();
    story.whole(cas(None, "a"), swapped(true));
    let (b, c) = (
        story.begin(cas(Some("a"), "b")),
        story.begin(cas(Some("a"), "c")),
    );
    story.end(b, swapped(true));
    story.end(c, swapped(true));
    assert_eq!(story.violation().last().id, 2);
}

#[test]
fn a_delete_reports_whether_the_key_existed() {
    let mut story = ScriptedHistory::new();
    story.whole(delete(), deleted(false));
    story.whole(put(""), stored());
    story.whole(get(), saw(""));
    story.whole(delete(), deleted(true));
    story.assert_possible();
    story.whole(delete(), deleted(true));
    assert_eq!(story.violation().last().id, 4);
}

#[test]
fn revisions_must_grow_and_match_the_write_that_is_read() {
    let mut story = ScriptedHistory::new();
    story.whole(put("a"), stored_at(5));
    story.whole(get(), seen("a", Some(5)));
    story.assert_possible();
    story.whole(get(), seen("a", Some(4)));
    assert_eq!(story.violation().last().id, 2);

    let mut story = ScriptedHistory::new();
    story.whole(put("a"), stored_at(5));
    story.whole(put("b"), stored_at(4));
    assert_eq!(story.violation().last().id, 1);

    let mut story = ScriptedHistory::new();
    story.whole(put("a"), stored_at(5));
    story.begin(put("b"));
    story.whole(get(), seen("b", Some(7)));
    story.assert_possible();
    story.whole(get(), seen("b", Some(8)));
    assert_eq!(story.violation().last().id, 3);
}

#[test]
fn a_search_out_of_steps_is_undecided_and_says_why() {
    let mut story = ScriptedHistory::new();
    let ops: Vec<OpId> = (0..8).map(|_| story.begin(put("v"))).collect();
    ops.iter().for_each(|op| story.end(*op, stored()));
    story.whole(get(), saw("v"));
    let history = story.recorder.history().expect("a sound story");
    let report = check_by_search(&history, 3);
    let Verdict::Undecided(undecided) = &report.verdict else {
        panic!("{report}");
    };
    assert_eq!((undecided.limit, undecided.concurrent), (Limit::Steps, 8));
    assert_eq!((undecided.writes, undecided.values), (8, 1));
    assert!(
        report.to_string().contains("Write every value once"),
        "{report}"
    );
}

#[test]
fn all_violated_keys_are_counted() {
    let mut story = ScriptedHistory::new();
    for key in ["a", "b", "c"] {
        let (key, value) = (Bytes::from(key), "v".into());
        story.whole(
            Call::Put {
                key: key.clone(),
                value,
            },
            stored(),
        );
        story.whole(
            Call::Get { key },
            if story.processes < 5 {
                nothing()
            } else {
                saw("v")
            },
        );
    }
    let report = story.report();
    assert_eq!(
        (report.keys, report.violated),
        (3, vec!["a".into(), "b".into()])
    );
}

#[test]
fn an_unknown_initial_value_explains_reads_before_the_first_write_only() {
    let mut story = ScriptedHistory::new();
    story.whole(get(), saw("before"));
    story.whole(put("a"), stored());
    story.whole(get(), saw("a"));
    assert_eq!(story.violation().last().id, 0);
    let mut history = story.recorder.history().expect("a sound story");
    history.initial = InitialState::Unknown;
    assert_eq!(check(&history, 1_000).verdict, Verdict::Linearizable);
    story.whole(get(), saw("before"));
    let mut history = story.recorder.history().expect("a sound story");
    history.initial = InitialState::Unknown;
    let Verdict::Violation(violation) = check(&history, 1_000).verdict else {
        panic!("the value was overwritten");
    };
    assert_eq!(violation.last().id, 3);
}

#[test]
fn the_explanation_takes_no_more_steps_than_the_search_was_given() {
    let mut story = ScriptedHistory::new();
    for value in ["a", "b", "a", "c", "b", "c"] {
        story.whole(put(value), stored());
    }
    story.whole(get(), saw("a"));
    let history = story.recorder.history().expect("a sound story");
    let unlimited = check_by_search(&history, 1_000);
    let limited = check_by_search(&history, unlimited.steps);
    let (Verdict::Violation(short), Verdict::Violation(long)) =
        (unlimited.verdict, limited.verdict)
    else {
        panic!("a stale read");
    };
    assert_eq!(short.last(), long.last());
    assert!(short.operations.len() < long.operations.len());
}

#[test]
fn a_known_initial_value_can_be_read_and_replaced() {
    let mut story = ScriptedHistory::new();
    story.whole(get(), saw("0"));
    story.whole(cas(Some("0"), "1"), swapped(true));
    story.whole(get(), saw("1"));
    let mut history = story.recorder.history().expect("a sound story");
    history.initial = InitialState::Value("0".into());
    assert_eq!(check(&history, 1_000).verdict, Verdict::Linearizable);
    assert_eq!(
        check_by_search(&history, 1_000).verdict,
        Verdict::Linearizable
    );
    history.initial = InitialState::Value("1".into());
    assert!(matches!(
        check(&history, 1_000).verdict,
        Verdict::Violation(_)
    ));
}
