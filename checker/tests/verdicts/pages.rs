//! The data of the page: the contradiction, and linearization points with their states.

use std::{fs, path::Path};

use serde_json::Value;

use crate::{judge, script};

fn page(name: &str, history: &str, flags: &str) -> Value {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.html"));
    judge(history, &format!("{flags} --html {}", path.display())).unwrap();
    let page = fs::read_to_string(path).unwrap();
    let (_, data) = page.split_once("application/json\">").unwrap();
    serde_json::from_str(data.split_once("</script>").unwrap().0).unwrap()
}

#[test]
fn every_model_shows_its_states_up_to_the_violation() {
    for (history, wrong, states) in [
        ("write 1; write 2", "read nil -> 1", r#""1"|"2""#),
        (
            "append \"a\"; append \"b\"; get nil -> \"ab\"",
            "get nil -> \"a\"",
            r#""a"|"ab"|"ab""#,
        ),
        (
            "add 1; add 2; read nil -> [1 2]",
            "read nil -> [2]",
            "[1]|[1 2]|[1 2]",
        ),
        ("add 1; add 2; read nil -> 3", "read nil -> 2", "1|3|3"),
        (
            "enqueue 1; enqueue 2; dequeue nil -> 1",
            "dequeue nil -> 1",
            "[1]|[1 2]|[2]",
        ),
        (
            "acquire nil; release nil; acquire nil",
            "acquire nil",
            "held|free|held",
        ),
        (
            "read nil -> {a 1, b 1}; transfer {:from a :to b :amount 1}",
            "read nil -> {a 1, b 1}",
            "{a 1, b 1}|{a 0, b 2}",
        ),
        (
            "txn [[:append x 1] [:w y 2]]; txn [[:r x [1]]]",
            "txn [[:r x []]]",
            "x = [1], y = 2|x = [1]",
        ),
    ] {
        for history in [history.to_owned(), format!("{history}; {wrong}")] {
            let data = page("states", &script(&history), "");
            let mut found = Vec::new();
            for operation in data["operations"].as_array().unwrap() {
                let Some(point) = operation["linearization_us"].as_u64() else {
                    continue;
                };
                let span = operation["from"].as_u64().unwrap()..=operation["to"].as_u64().unwrap();
                assert!(span.contains(&point), "{operation}");
                found.push(operation["state"].as_str().unwrap());
            }
            assert_eq!(found.join("|"), states, "{history}");
            assert_eq!(data["states"].as_array().unwrap().len(), found.len());
        }
    }
}

#[test]
fn distant_operations_of_a_contradiction_are_on_the_page_in_the_order_of_its_sentence() {
    let others: String = (2..10_000)
        .map(|element| format!("txn [[:append y {element}]]; "))
        .collect();
    let data = page(
        "distant",
        &script(&format!("txn [[:append x 1]]; {others}txn [[:r x []]]")),
        "",
    );
    let result = &data["result"];
    assert!(
        result["sentence"]
            .as_str()
            .unwrap()
            .ends_with("1 read key x before 2 wrote it; 2 ended before 1 began.")
    );
    assert_eq!(
        (&result["cycle"][0][0], &result["cycle"][1][0]),
        (&"rw".into(), &"rt".into())
    );
    for (event, id) in result["key_events"]
        .as_array()
        .unwrap()
        .iter()
        .zip([9_999, 0])
    {
        assert_eq!(event["op"], id);
        assert!(
            data["operations"]
                .as_array()
                .unwrap()
                .iter()
                .any(|operation| operation["op"] == id)
        );
    }
}

#[test]
fn a_failed_write_that_was_read_is_shown_as_failed() {
    let data = page(
        "failed",
        &script("txn [[:append x 1]] -> !; txn [[:r x [1]]]"),
        "",
    );
    let (failed, reader) = (&data["operations"][0], &data["operations"][1]);
    assert_eq!(
        (&failed["result"], &reader["writes"]),
        (&"NotDone".into(), &false.into())
    );
    assert!(failed["to"].as_u64().unwrap() < reader["from"].as_u64().unwrap());
}
