//! Each anomaly has its name, and is shown by the fewest operations.

use crate::{judge, script};

/// Writes transactions that all overlap, each as its answer.
fn overlapping(transactions: &[&str]) -> String {
    let events = |kind: &'static str| {
        let event = move |(process, steps)| {
            format!("{{:process {process} :type :{kind} :f :txn :value [{steps}]}}\n")
        };
        transactions.iter().enumerate().map(event)
    };
    events("invoke").chain(events("ok")).collect()
}

#[track_caller]
fn assert_anomaly(name: &str, operations: usize, history: &str, flags: &str) -> Vec<String> {
    let answer = judge(history, flags).unwrap();
    assert_eq!(answer.json["anomaly"], name, "{}", answer.text);
    assert_eq!(
        answer.json["contradiction"].as_array().unwrap().len(),
        operations,
        "{}",
        answer.text
    );
    assert!(
        answer.text.contains(name) && answer.text.ends_with('.'),
        "{}",
        answer.text
    );
    let mut cycle: Vec<String> = serde_json::from_value(answer.json["cycle"].clone()).unwrap();
    cycle.sort();
    cycle
}

#[test]
fn cycles_without_real_time() {
    for (name, operations, cycle, transactions) in [
        (
            "G0",
            3,
            "ww ww",
            &[
                "[:append x 1] [:append y 1]",
                "[:append x 2] [:append y 2]",
                "[:r x [1 2]] [:r y [2 1]]",
            ][..],
        ),
        (
            "G1c",
            2,
            "wr wr",
            &["[:append x 1] [:r y [1]]", "[:append y 1] [:r x [1]]"],
        ),
        (
            "G1c",
            2,
            "wr wr",
            &["[:w x 1] [:r y 1]", "[:w y 1] [:r x 1]"],
        ),
        (
            "G-single",
            2,
            "rw wr",
            &["[:append x 1] [:append y 1]", "[:r x []] [:r y [1]]"],
        ),
        (
            "G-single",
            2,
            "rw wr",
            &["[:w x 1] [:w y 1]", "[:r x nil] [:r y 1]"],
        ),
        (
            "G-single",
            2,
            "rw ww",
            &[
                "[:append y 1] [:r y [1]] [:append x 1]",
                "[:r x []] [:append y 2]",
            ],
        ),
        (
            "G2",
            2,
            "rw rw",
            &["[:r x []] [:append y 1]", "[:r y []] [:append x 1]"],
        ),
        (
            "G2",
            2,
            "rw rw",
            &["[:w x 1]", "[:r x 1] [:w x 2]", "[:r x 1] [:w x 3]"],
        ),
        (
            "G2",
            4,
            "rw rw wr wr",
            &[
                "[:w x 1]",
                "[:w y 1]",
                "[:r x 1] [:r y nil]",
                "[:r x nil] [:r y 1]",
            ],
        ),
    ] {
        let found = assert_anomaly(name, operations, &overlapping(transactions), "");
        assert_eq!(found.join(" "), cycle, "{name}");
    }
}

#[test]
fn cycles_through_real_time() {
    for (name, operations, cycle, history) in [
        (
            "G0-realtime",
            3,
            "rt ww",
            "txn [[:append x 1]]; txn [[:append x 2]]; txn [[:r x [2 1]]]",
        ),
        (
            "G1c-realtime",
            2,
            "rt wr",
            "txn [[:r x [1]]]; txn [[:append x 1]]",
        ),
        (
            "G-single-realtime",
            2,
            "rt rw",
            "txn [[:append x 1]]; txn [[:append y 1]]; txn [[:r x []]]",
        ),
        (
            "G-single-realtime",
            3,
            "rt rw",
            "txn [[:w x 1]]; txn [[:w x 2]]; txn [[:r x 1]]",
        ),
    ] {
        let found = assert_anomaly(name, operations, &script(history), "");
        assert_eq!(found.join(" "), cycle, "{name}");
    }
    let disagreeing =
        overlapping(&["[:w x 2]", "[:w x 3]"]) + &script("txn [[:r x 2]]; txn [[:r x 3]]");
    assert_eq!(
        assert_anomaly("G-single-realtime", 4, &disagreeing, ""),
        ["rt", "rw"]
    );
    // The second transaction spans the others: the first precedes the last, whose read precedes it, whose read precedes the first.
    let event = |process, kind, steps| {
        format!("{{:process {process} :type :{kind} :f :txn :value [{steps}]}}\n")
    };
    let slow = "[:r x []] [:append y 1]";
    let history = event(9, "invoke", slow)
        + &script("txn [[:append x 1]]; txn [[:r y []]]")
        + &event(9, "ok", slow);
    assert_eq!(
        assert_anomaly("G2-realtime", 3, &history, ""),
        ["rt", "rw", "rw"]
    );
}

#[test]
fn the_shortest_cycle_of_a_class_is_shown() {
    let ring = |name: &str, length: usize| -> Vec<String> {
        let link = |at: usize| {
            format!(
                "[:append {name}{at} 1] [:r {name}{} [1]]",
                (at + 1) % length
            )
        };
        (0..length).map(link).collect()
    };
    let all = [ring("a", 7), ring("b", 3), ring("c", 5)].concat();
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    assert_anomaly("G1c", 3, &overlapping(&all), "");
}

#[test]
fn anomalies_without_a_cycle() {
    for (name, operations, history) in [
        ("G1a", 2, "txn [[:append x 1]] -> !; txn [[:r x [1]]]"),
        (
            "G1a",
            2,
            "txn [[:w x 1]] -> !; txn [[:w x 2]]; txn [[:r x 1]]",
        ),
        (
            "G1b",
            2,
            "txn [[:append x 1] [:append x 2]]; txn [[:r x [1]]]",
        ),
        ("G1b", 2, "txn [[:w x 1] [:w x 2]]; txn [[:r x 1]]"),
        ("internal", 1, "txn [[:append x 1] [:r x []]]"),
        ("internal", 1, "txn [[:r x 1] [:w x 1]]"),
        (
            "unexpected value",
            1,
            "txn [[:append x 1]]; txn [[:r x [1 7]]]",
        ),
        (
            "duplicate element",
            1,
            "txn [[:append x 1]]; txn [[:r x [1 1]]]",
        ),
        (
            "incompatible order",
            2,
            "txn [[:append x 1]] -> ?; txn [[:append x 2]] -> ?; txn [[:r x [1]]]; txn [[:r x [2]]]",
        ),
        ("lost element", 2, "add 1; add 2; read nil -> [2]"),
        (
            "lost element",
            2,
            "add 1 -> ?; read nil -> [1]; read nil -> []",
        ),
        ("lost element", 2, "add 1; remove 1; add 1; read nil -> []"),
        ("revived element", 2, "add 1; remove 1; read nil -> [1]"),
        ("unexpected element", 1, "add 2 -> !; read nil -> [1]"),
        ("unexpected element", 2, "add 1 -> !; read nil -> [1]"),
        ("unexpected element", 2, "enqueue 1 -> !; dequeue nil -> 1"),
        ("read from the future", 2, "read nil -> [1]; add 1"),
        ("duplicate element", 1, "add 1; read nil -> [1 1]"),
        (
            "incompatible reads",
            2,
            "add 1 -> ?; add 2 -> ?; read nil -> [1]; read nil -> [2]",
        ),
        (
            "read too low",
            3,
            "add 5 -> ?; read nil -> 5; add 1; read nil -> 5",
        ),
        ("read too high", 1, "add 1; add 1 -> ?; read nil -> 3"),
        (
            "wrong total",
            2,
            "read nil -> {0 5, 1 5}; transfer {:from 0 :to 1 :amount 1}; read nil -> {0 4, 1 5}",
        ),
        (
            "read too high",
            3,
            "read nil -> {0 5, 1 5}; transfer {:from 0 :to 1 :amount 1}; read nil -> {0 5, 1 5}",
        ),
        ("lost element", 2, "enqueue 1; dequeue nil -> nil"),
        (
            "wrongly empty",
            3,
            "enqueue 1; dequeue nil -> nil; dequeue nil -> 1",
        ),
    ] {
        assert!(assert_anomaly(name, operations, &script(history), "").is_empty());
    }
    let swapped = script("enqueue 1; enqueue 2; dequeue nil -> 2; dequeue nil -> 1");
    assert_anomaly("wrong order", 4, &swapped, "--model fifo-queue");
    let drained = script("enqueue 1; enqueue 2; drain nil -> [2 1]");
    assert_anomaly("wrong order", 3, &drained, "--model fifo-queue");
}
