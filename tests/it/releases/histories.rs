//! A program of release 0.1 that records, reads and judges histories.

use bytes::Bytes;
use sisyphus::{
    check::{SEARCH_STEPS_MAX, Verdict, check, check_by_search, explain},
    history::{Call, End, History, Outcome, ReadError, Recorder, Seen, What, read},
};

use crate::api::node::TempDir;

/// Records two puts, a put that failed, one without an answer, and a get that returns `seen`.
fn record(recorder: &Recorder, seen: &'static str) {
    let key = Bytes::from("k");
    let put = |time_us, value: &'static str| {
        let (key, value) = (key.clone(), value.into());
        recorder.invoke(1, time_us, Call::Put { key, value })
    };
    recorder.fail(1, put(10, "never"), 11, "no leader");
    recorder.ok(1, put(20, "a"), 21, Outcome::Put { revision: None });
    recorder.ok(1, put(30, "b"), 31, Outcome::Put { revision: None });
    recorder.unknown(1, put(40, "c"), 41, "timeout");
    let get = recorder.invoke(2, 50, Call::Get { key: key.clone() });
    let seen = Some(Seen {
        value: seen.into(),
        mod_revision: None,
    });
    recorder.ok(
        2,
        get,
        51,
        Outcome::Get {
            seen,
            revision: None,
        },
    );
}

fn history(seen: &'static str) -> History {
    let recorder = Recorder::in_memory();
    record(&recorder, seen);
    assert!(matches!(recorder.events()[1].what, What::Fail(_)));
    assert_eq!(History::pair(recorder.events()), recorder.history());
    recorder.history().unwrap()
}

#[test]
fn a_possible_history_is_explained_by_the_ids_of_its_operations() {
    let history = history("c");
    assert_eq!((history.operations.len(), history.failed), (4, 1));
    assert_eq!(history.operations[2].end, End::Unknown);
    let report = check(&history, SEARCH_STEPS_MAX);
    assert_eq!((report.verdict, report.keys), (Verdict::Linearizable, 1));
    assert_eq!(explain(&history, SEARCH_STEPS_MAX)[&b"k"[..]], [1, 2, 3, 4]);
    let undecided = check_by_search(&history, 0).verdict;
    assert_eq!(undecided, Verdict::CannotTell { key: "k".into() });
}

#[test]
fn a_stale_read_is_reported_with_the_order_before_it() {
    let history = history("a");
    let Verdict::Violation(violation) = check(&history, SEARCH_STEPS_MAX).verdict else {
        panic!("the get returns a value that was replaced");
    };
    assert_eq!(violation.placed, history.operations[..2]);
    assert_eq!(violation.concurrent, history.operations[2..3]);
    assert_eq!(violation.stuck, history.operations[3]);
    assert_eq!(violation.value.unwrap(), "b");
    assert!(explain(&history, SEARCH_STEPS_MAX).is_empty());
}

#[test]
#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the history is in a file"
)]
fn a_written_history_is_read_back() {
    let dir = TempDir::new();
    let file = dir.path().join("history.jsonl");
    let recorder = Recorder::to_writer(std::fs::File::create(&file).unwrap());
    record(&recorder, "b");
    recorder.finish().unwrap();
    let text = std::fs::read_to_string(file).unwrap();
    assert_eq!(read(text.as_bytes()).unwrap(), history("b"));
    assert_eq!(read(&b""[..]).unwrap(), History::default());
    let twice = format!("{text}{}\n", text.lines().last().unwrap());
    assert!(matches!(
        read(twice.as_bytes()),
        Err(ReadError::Pair { .. })
    ));
    let with_old_keys = format!(
        "{{\"kind\":\"begin\",\"initial\":\"unknown\"}}\n{}\n",
        text.lines().nth(3).unwrap()
    );
    assert!(matches!(
        read(with_old_keys.as_bytes()),
        Err(ReadError::Field { line: 1, .. })
    ));
}
