//! The meaning of values, keys, clients and options is the same for all models.

use crate::{assert_code, assert_refused, judge, script};

#[test]
fn values_are_compared_and_not_their_spelling() {
    let cases = [
        ("{:a 1 :b #{2 3}}", "{:b #{3 2} :a 1}", 0),
        ("10", "1.0e1", 0),
        ("0.050M", "5e-2", 0),
        ("31N", "0x1f", 0),
        ("7", "\"7\"", 0),
        ("9007199254740993", "9007199254740992", 1),
        ("[1 11]", "[11 1]", 1),
        ("[1 [2 3] 4]", "[[1 2] 3 4]", 1),
        ("[1 2 3]", "\"[1 2 3]\"", 1),
        ("[\"a b\"]", "[\"a\" \"b\"]", 1),
        ("[12]", "12", 1),
    ];
    for (written, read, code) in cases {
        for operations in [
            format!("write {written}; read nil -> {read}"),
            format!("add {written}; read nil -> [{read}]"),
            format!("enqueue {written}; dequeue nil -> {read}"),
            format!("txn [[:w x {written}]]; txn [[:r x nil]] -> [[:r x {read}]]"),
            format!("txn [[:append x {written}]]; txn [[:r x nil]] -> [[:r x [{read}]]]"),
        ] {
            assert_code(code, &script(&operations), "");
        }
    }
}

#[test]
fn a_pair_is_a_key_and_a_value_only_if_the_whole_file_agrees() {
    assert_code(
        1,
        &script("write [1 2]; write [3 4]; read nil -> [1 2]"),
        "",
    );
    assert_code(
        0,
        &script("write [1 2]; write [3 4]; read [1 nil] -> [1 2]"),
        "",
    );
    assert_code(0, &script("write [1 2]; cas [[1 2] [3 4]]"), "");
    assert_code(
        0,
        &script("txn [[:w x 1] [:w y 1]]; txn [[:r x nil] [:r y nil]] -> [[:r x 1] [:r y 1]]"),
        "",
    );
    assert_refused(
        "others do not",
        &script("write 5; read [1 nil] -> [1 5]"),
        "",
    );
    assert_refused(
        "has the key",
        &script("write [1 5]; read [1 nil] -> [2 5]"),
        "",
    );
    assert_refused(
        "has the key",
        &script("add [1 5]; read [1 nil] -> [2 [5]]"),
        "",
    );
}

#[test]
fn options_apply_to_every_model_or_are_refused() {
    let unread = script("add 2; read nil -> nil");
    assert_code(1, &unread, "");
    assert_code(0, &unread, "--nil-read nothing");
    let unread = script("txn [[:w x 2]]; txn [[:r x nil]]");
    assert_code(0, &unread, "--initial 1");
    assert_code(1, &unread, "--initial 1 --nil-read absent");
    assert_code(0, &script("read nil -> [1 2 3]"), "--initial [1,2,3]");
    assert_code(0, &script("read nil -> \"[1]\""), "--initial [1]");
    assert_refused("--failed-cas", &script("add 1"), "--failed-cas compared");
    assert_refused("--nil-read", &script("enqueue 1"), "--nil-read nothing");
    assert_refused("--initial", &script("enqueue 1"), "--initial unknown");
    assert_refused("--initial", &script("acquire nil"), "--initial 1");
    assert_refused("no timestamps", &script("add 1"), "--clock-error 0");
    let begun =
        "{:kind :begin :initial :unknown}\n".to_owned() + &script("add 1; read nil -> #{1 2}");
    assert_code(0, &begun, "");
    assert_code(1, &begun, "--initial absent");
}

#[test]
fn a_history_without_success_gets_no_verdict() {
    for operations in ["write 1 -> !", "write 1 -> ?", "add 1 -> !; read nil -> ?"] {
        assert_refused("no operation succeeded", &script(operations), "");
    }
}

#[test]
fn an_answer_of_the_wrong_type_is_an_error() {
    assert_refused(
        "line 3: expected a list",
        &script("add 1; read nil -> 1"),
        "--model set",
    );
    assert_refused(
        "whole number",
        &script("add 1; read nil -> [1]"),
        "--model counter",
    );
    assert_refused("expected a string", &script("append 1; get nil -> [1]"), "");
    assert_refused("`delete` is none of", &script("append 1; delete nil"), "");
    assert_refused("other steps", &script("txn [[:r x nil]] -> []"), "");
    assert_refused(
        "other steps",
        &script("txn [[:r x nil]] -> [[:r y nil]]"),
        "",
    );
    assert_refused(
        "expected a list",
        &script("txn [[:append x 1] [:r x nil]] -> [[:append x 1] [:r x 1]]"),
        "",
    );
    assert_refused(
        "answered as remove",
        &script("add 1").replace(":ok :f :add", ":ok :f :remove"),
        "",
    );
}

#[test]
fn an_ambiguous_system_must_be_named() {
    assert_refused("--model", &script("add 1; enqueue 1"), "");
    assert_refused(
        "--model",
        &script("add 1; read nil -> 1; read nil -> [1]"),
        "",
    );
}

#[test]
fn ids_may_come_in_any_order_but_only_once() {
    let adds = |ids: &[u8]| {
        let event = |op, kind| format!("{{:process 0 :op {op} :type :{kind} :f :add :value 1}}\n");
        ids.iter()
            .map(|op| event(op, "invoke") + &event(op, "ok"))
            .collect::<String>()
    };
    assert_code(0, &adds(&[1, 2, 3, 6, 0, 5, 4, 7]), "");
    for again in [0, 1, 2, 3, 5, 6] {
        assert_refused("a second time", &adds(&[1, 2, 3, 6, 0, 5, again]), "");
    }
}

#[test]
fn every_event_is_accounted_for() {
    let text = script("add 1; add 2 -> !; read nil -> []")
        .replace(":process 2", ":process :auditor")
        + "{:process :nemesis :type :info :f :kill}\n{:process 7 :type :info}\n";
    let answer = judge(&text, "").unwrap();
    assert_eq!(answer.code, 1, "the client with a name is judged");
    let expected = "model: set (the history calls `add` and reads lists); 8 events read, 4 ignored";
    assert!(
        answer.reading().starts_with(expected),
        "{}",
        answer.reading()
    );
    assert_eq!(answer.json["reading"]["events_ignored"], 4);
}

#[test]
fn a_value_that_nobody_wrote_violates_every_guarantee() {
    let holding = |operations, flags| {
        let answer = judge(&script(operations), flags).unwrap();
        !answer.text.contains("that hold: none")
    };
    assert!(!holding("write 1; read nil -> 2", ""));
    assert!(!holding("write 1; write 1; read nil -> 2", ""));
    assert!(!holding(
        "write 1; read nil -> 2; read nil -> 3",
        "--initial unknown"
    ));
    assert!(holding("write 1; read nil -> 2", "--initial unknown"));
    assert!(holding("write 1; read nil -> 2", "--initial 2"));
}

#[test]
fn a_change_that_answers_false_is_refused() {
    for change in [
        "add 1",
        "remove 1",
        "enqueue 1",
        "transfer {:from 0 :to 1 :amount 1}",
        "append 1",
        "acquire nil",
    ] {
        assert_refused("write `fail`", &script(&format!("{change} -> false")), "");
    }
    assert_code(0, &script("enqueue false; dequeue nil -> false"), "");
}
