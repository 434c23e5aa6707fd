use crate::{
    check::CheckLimits,
    history::InitialState,
    input::{HistoryFile, ReadOptions},
    models::{ModelVerdict, StandardModel, check_actions},
};

/// Judges a history whose operations follow each other, each given as function, argument and answer in EDN.
fn judge(model: Option<StandardModel>, operations: &[(&str, &str, &str)]) -> ModelVerdict {
    let lines = operations.iter().map(|(function, argument, answer)| {
        let event =
            |phase, value| format!("{{:process 0 :type :{phase} :f :{function} :value {value}}}\n");
        event("invoke", argument) + &event(if *answer == "?" { "info" } else { "ok" }, answer)
    });
    let text: String = lines.collect::<String>();
    let options = ReadOptions::default();
    let file = HistoryFile::open(text.as_bytes(), &options).expect("a known format");
    let model = model.unwrap_or_else(|| StandardModel::of_functions(&file.functions()));
    let actions = file.actions(&options).expect("readable");
    let limits = CheckLimits::steps(100_000);
    let report = check_actions(model, &actions.all, &InitialState::Absent, limits);
    report.expect("operations of the model").verdict
}

fn assert_possible(operations: &[(&str, &str, &str)]) {
    assert_eq!(judge(None, operations), ModelVerdict::Linearizable);
}

/// Asserts that these operations contradict each other.
fn assert_impossible(operations: &[(&str, &str, &str)], expected: &[usize]) {
    match judge(None, operations) {
        ModelVerdict::Violation { operations, .. } => assert_eq!(operations, expected),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_read_returns_what_was_appended() {
    assert_possible(&[
        ("append", "\"a\"", "nil"),
        ("append", "\"b\"", "nil"),
        ("get", "nil", "\"ab\""),
    ]);
    assert_possible(&[
        ("put", "\"a\"", "nil"),
        ("append", "\"b\"", "?"),
        ("get", "nil", "\"a\""),
        ("get", "nil", "\"ab\""),
    ]);
    assert_impossible(
        &[
            ("append", "\"a\"", "nil"),
            ("append", "\"b\"", "nil"),
            ("get", "nil", "\"ba\""),
        ],
        &[0, 2],
    );
}

#[test]
fn a_transaction_takes_effect_at_one_moment() {
    let write = (
        "txn",
        "[[:w x 1] [:append y 2] [:append y 3]]",
        "[[:w x 1] [:append y 2] [:append y 3]]",
    );
    assert_possible(&[
        write,
        ("txn", "[[:r x nil] [:r y nil]]", "[[:r x 1] [:r y [2 3]]]"),
    ]);
    assert_impossible(
        &[
            write,
            ("txn", "[[:r x nil] [:r y nil]]", "[[:r x 1] [:r y [2]]]"),
        ],
        &[0, 1],
    );
}

#[test]
fn a_set_keeps_its_elements() {
    assert_possible(&[
        ("add", "1", "1"),
        ("add", "2", "?"),
        ("read", "nil", "#{1}"),
        ("read", "nil", "[1 2]"),
    ]);
    assert_impossible(
        &[
            ("add", "1", "1"),
            ("add", "2", "2"),
            ("read", "nil", "#{2}"),
        ],
        &[0, 2],
    );
}

#[test]
fn only_a_fifo_queue_keeps_the_order() {
    let history = [
        ("enqueue", "1", "1"),
        ("enqueue", "2", "2"),
        ("dequeue", "nil", "2"),
        ("dequeue", "nil", "1"),
    ];
    assert_possible(&history);
    let ordered = judge(Some(StandardModel::FifoQueue), &history);
    assert!(
        matches!(ordered, ModelVerdict::Violation { .. }),
        "{ordered:?}"
    );
    assert_impossible(
        &[
            ("enqueue", "1", "1"),
            ("dequeue", "nil", "1"),
            ("dequeue", "nil", "1"),
        ],
        &[1, 2],
    );
}

#[test]
fn a_lock_has_one_holder() {
    assert_possible(&[
        ("acquire", "nil", "nil"),
        ("release", "nil", "nil"),
        ("acquire", "nil", "nil"),
    ]);
    assert_impossible(
        &[("acquire", "nil", "nil"), ("acquire", "nil", "nil")],
        &[0, 1],
    );
}

#[test]
fn transfers_keep_the_total() {
    let transfer = ("transfer", "{:from 0 :to 1 :amount 5}", "nil");
    assert_possible(&[
        ("read", "nil", "{0 10, 1 10}"),
        transfer,
        ("read", "nil", "{0 5, 1 15}"),
    ]);
    assert_impossible(
        &[
            ("read", "nil", "{0 10, 1 10}"),
            transfer,
            ("read", "nil", "{0 5, 1 10}"),
        ],
        &[0, 2],
    );
}
