//! The operation records of etcd's robustness tests.

use std::fs;

use serde_json::{Value, json};

use crate::{assert_code, assert_refused, judge_path};

fn put(key: &str, value: &str, lease: u8) -> Value {
    json!({"Type": "put-operation", "Put": {"Key": key, "Value": {"Value": value}, "LeaseID": lease}, "Delete": {"Key": ""}})
}

fn txn(conditions: Value, step: Value) -> Value {
    json!({"Type": "txn", "Range": null, "Txn": {"Conditions": conditions, "OperationsOnSuccess": [step], "OperationsOnFailure": null}})
}

fn done(revision: u8) -> Value {
    json!({"Txn": {"Failure": false, "Results": [{"KVs": null, "Count": 0, "Deleted": 0}]}, "Revision": revision, "Error": ""})
}

fn list(at: u8) -> Value {
    json!({"Type": "range", "Range": {"Start": "a", "End": "z", "Limit": 0, "Revision": at}})
}

fn listed(revision: u8, keys: &[(&str, &str, u8)]) -> Value {
    let pair = |(key, value, revision): &(&str, &str, u8)| json!({"Key": key, "Value": {"Value": value}, "ModRevision": revision});
    json!({"Range": {"KVs": keys.iter().map(pair).collect::<Value>(), "Count": keys.len()}, "Revision": revision})
}

/// Returns the records of requests that follow each other, the last one first.
fn records(exchanges: &[(Value, Value)]) -> Vec<String> {
    let records = exchanges.iter().enumerate().rev().map(|(at, (request, response))| {
        format!("{:#}\n", json!({"ClientId": at, "Input": request, "Call": 10 * at, "Output": response, "Return": 10 * at + 5}))
    });
    records.collect()
}

/// Returns the records of a write, of one that timed out, and of a last request.
fn after_writes(request: Value, response: Value) -> Vec<String> {
    records(&[
        (list(0), listed(1, &[])),
        (txn(Value::Null, put("a", "1", 0)), done(2)),
        (
            txn(Value::Null, put("b", "2", 0)),
            json!({"Revision": 0, "Error": "timeout"}),
        ),
        (request, response),
    ])
}

#[test]
fn ranges_conditions_and_revisions_are_judged() {
    let (a, b) = (("a", "1", 2), ("b", "2", 3));
    let swap = |revision: u8| {
        txn(
            json!([{"Key": "a", "ExpectedRevision": revision}]),
            put("a", "3", 0),
        )
    };
    let refused = json!({"Txn": {"Failure": true, "Results": []}, "Revision": 2});
    let cases = [
        (list(0), listed(2, &[a]), 0),
        (list(0), listed(3, &[a, b]), 0),
        (list(0), listed(3, &[a]), 1),
        (list(0), listed(1, &[]), 1),
        (list(0), listed(2, &[("a", "9", 2)]), 1),
        (list(1), listed(2, &[]), 0),
        (swap(2), done(4), 0),
        (swap(2), done(5), 1),
        (swap(1), done(3), 1),
        (swap(1), refused.clone(), 0),
        (swap(2), refused, 1),
    ];
    for (request, response, code) in cases {
        assert_code(code, &after_writes(request, response).concat(), "");
    }
    assert_refused(
        "`watch` is none of",
        &after_writes(json!({"Type": "watch"}), done(2)).concat(),
        "",
    );
}

#[test]
fn a_revoked_lease_takes_its_keys() {
    for (keys, code) in [(&[][..], 0), (&[("a", "1", 2)], 1)] {
        let records = records(&[
            (
                json!({"Type": "leaseGrant", "LeaseGrant": {"LeaseID": 7}}),
                json!({"Revision": 1}),
            ),
            (txn(Value::Null, put("a", "1", 7)), done(2)),
            (
                json!({"Type": "leaseRevoke", "LeaseRevoke": {"LeaseID": 7}}),
                json!({"Revision": 3}),
            ),
            (list(0), listed(3, keys)),
        ]);
        assert_code(code, &records.concat(), "");
    }
}

#[test]
fn the_directory_of_a_report_joins_its_clients() {
    let scratch = tempfile::tempdir().unwrap();
    let report = scratch.path();
    fs::create_dir_all(report.join("client-9")).unwrap();
    assert!(
        judge_path(report, "")
            .unwrap_err()
            .contains("operations.json")
    );
    for (client, record) in after_writes(list(0), listed(2, &[("a", "1", 2)]))
        .iter()
        .enumerate()
    {
        let directory = report.join(format!("client-{client}"));
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join("operations.json"), record).unwrap();
    }
    let answer = judge_path(report, "").unwrap();
    assert_eq!((answer.code, &answer.json["operations"]), (0, &json!(4)));
}
