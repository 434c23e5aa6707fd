//! The first line of a violation, and of a refusal.

use crate::{assert_refused, judge, script};

#[test]
fn a_violation_begins_with_what_has_happened() {
    let long = format!("write \"{}\"; read nil", "é".repeat(70));
    let cut = format!("A write was lost: {}…", "é".repeat(60));
    for (operations, headline) in [
        (
            r#"write ["user:1" "Zoë"]; read ["user:1" nil]"#,
            "A write was lost: user:1 = Zoë",
        ),
        (
            "write 1; write 2; read nil -> 1",
            "A stale value was read: 1",
        ),
        ("write 1; cas [1 2]; cas [1 3]", "A write was lost: 2"),
        ("write 1; read nil -> 7", "A value appeared unwritten: 7"),
        ("write \"a\\u001b\"; read nil", "A write was lost: a\\x1b"),
        (&long, &cut),
    ] {
        let answer = judge(&script(operations), "").unwrap();
        let first = answer.text.lines().next().unwrap();
        assert_eq!(first, format!("NOT linearizable: {headline}"));
        assert_eq!(answer.json["violation"]["headline"], headline);
    }
}

#[test]
fn answers_without_invocations_are_refused_for_that_reason() {
    for history in [
        "{:process 0 :type :ok :f :txn :value [[:append 1 2] [:r 1 [2]]]}",
        "{:index 0 :type :ok :value [[:w :x 1]]}\n{:index 1 :type :ok :value [[:r :x 1]]}",
        r#"{"process":1,"kind":"ok","call":"put","key":"k","value":"v"}"#,
    ] {
        assert_refused("has answers, but no invocations", history, "");
    }
}
