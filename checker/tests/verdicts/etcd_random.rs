//! The model of etcd agrees with brute force on random records.

use std::collections::BTreeMap;

use fastrand::Rng;
use serde_json::{Value, json};

use crate::{judge, random::histories};

const KEYS: [&str; 2] = ["a", "b"];
const LEASE: i64 = 7;

/// A store: its revision, its keys with value, revision and lease, and whether the one lease exists.
#[derive(Clone)]
struct PlainEtcd(i64, BTreeMap<&'static str, (u8, i64, bool)>, bool);

/// A request.
#[derive(Clone, Copy)]
enum PlainRequest {
    List(usize),
    /// A put with a lease if the flag is set, perhaps on the condition that the key has this revision.
    Put(&'static str, u8, bool, Option<i64>),
    Delete(&'static str),
    Grant,
    Revoke,
}

/// A request, its times, and its response if there is one.
type PlainRecord = (PlainRequest, usize, usize, Option<Value>);

impl PlainEtcd {
    /// Returns the response, or `None` for an error.
    fn execute(&mut self, request: PlainRequest) -> Option<Value> {
        let PlainEtcd(revision, keys, has_lease) = self;
        let before = keys.len();
        let mut response = match request {
            PlainRequest::List(limit) => {
                let pair = |(key, (value, at, _)): (&&str, &(u8, i64, bool))| json!({"Key": key, "Value": {"Value": value.to_string()}, "ModRevision": at});
                json!({"Range": {"KVs": keys.iter().take(limit).map(pair).collect::<Value>(), "Count": before}})
            }
            PlainRequest::Put(key, .., Some(expected))
                if keys.get(key).map_or(0, |found| found.1) != expected =>
            {
                json!({"Txn": {"Failure": true}})
            }
            PlainRequest::Put(_, _, true, _) if !*has_lease => return None,
            PlainRequest::Put(key, value, is_leased, _) => {
                *revision += 1;
                keys.insert(key, (value, *revision, is_leased));
                json!({"Txn": {"Results": [{}]}})
            }
            PlainRequest::Delete(key) => {
                json!({"Txn": {"Results": [{"Deleted": keys.remove(key).iter().count()}]}})
            }
            PlainRequest::Grant | PlainRequest::Revoke => {
                *has_lease = matches!(request, PlainRequest::Grant);
                keys.retain(|_, found| *has_lease || !found.2);
                json!({})
            }
        };
        *revision += i64::from(keys.len() < before);
        response["Revision"] = json!(*revision);
        Some(response)
    }

    fn explains(&self, left: &[PlainRecord]) -> bool {
        let answered = left.iter().filter(|record| record.3.is_some());
        let Some(first_end) = answered.map(|record| record.2).min() else {
            return true;
        };
        (0..left.len())
            .filter(|at| left[*at].1 < first_end)
            .any(|at| {
                let (mut store, mut left) = (self.clone(), left.to_vec());
                let (request, _, _, told) = left.remove(at);
                let response = store.execute(request);
                (told.is_none() || told == response) && store.explains(&left)
            })
    }
}

fn spell(request: PlainRequest) -> Value {
    let txn = |conditions: Value, step: Value| json!({"Type": "txn", "Txn": {"Conditions": conditions, "OperationsOnSuccess": [step]}});
    match request {
        PlainRequest::List(limit) => {
            json!({"Type": "range", "Range": {"Start": "a", "End": "z", "Limit": limit}})
        }
        PlainRequest::Put(key, value, is_leased, expected) => txn(
            expected
                .iter()
                .map(|revision| json!({"Key": key, "ExpectedRevision": revision}))
                .collect(),
            json!({"Type": "put-operation", "Put": {"Key": key, "Value": {"Value": value.to_string()}, "LeaseID": LEASE * i64::from(is_leased)}}),
        ),
        PlainRequest::Delete(key) => txn(
            Value::Null,
            json!({"Type": "delete-operation", "Delete": {"Key": key}}),
        ),
        PlainRequest::Grant => json!({"Type": "leaseGrant", "LeaseGrant": {"LeaseID": LEASE}}),
        PlainRequest::Revoke => json!({"Type": "leaseRevoke", "LeaseRevoke": {"LeaseID": LEASE}}),
    }
}

#[test]
fn etcd_agrees() {
    let (empty, mut seen) = (PlainEtcd(1, BTreeMap::new(), false), [0; 3]);
    for seed in 0..histories() {
        let (mut rng, mut states) = (Rng::with_seed(seed), vec![empty.clone()]);
        let record = |at: usize| {
            let key = KEYS[rng.usize(..2)];
            let request = match rng.u8(..9) {
                0..2 => PlainRequest::List(rng.usize(1..4)),
                2..6 => PlainRequest::Put(
                    key,
                    rng.u8(1..3),
                    rng.u8(..3) == 0,
                    rng.bool().then(|| rng.i64(0..4)),
                ),
                6 => PlainRequest::Delete(key),
                7 => PlainRequest::Grant,
                _ => PlainRequest::Revoke,
            };
            // The store sometimes returns to an earlier state.
            let age = if rng.u8(..5) == 0 {
                rng.usize(..states.len())
            } else {
                0
            };
            let mut store = states[states.len() - 1 - age].clone();
            let (response, is_lost) = (store.execute(request), rng.u8(..4) == 0);
            states.extend((!is_lost || rng.bool()).then_some(store));
            // The last digit makes all times different.
            let (began, ended) = (10 + 4 * at - rng.usize(1..8), 10 + 4 * at + rng.usize(0..7));
            (
                request,
                10 * began + at,
                10 * ended + at,
                response.filter(|_| !is_lost),
            )
        };
        let records: Vec<PlainRecord> = (0..7).map(record).collect();
        let line = |(client, (request, began, ended, response)): (usize, &PlainRecord)| {
            let response = response.clone().unwrap_or(json!({"Error": "timeout"}));
            format!(
                "{}\n",
                json!({"ClientId": client, "Input": spell(*request), "Call": began, "Output": response, "Return": ended})
            )
        };
        let text: String = records.iter().enumerate().map(line).collect();
        let expected = match records.iter().any(|record| record.3.is_some()) {
            true => u8::from(!empty.explains(&records)),
            false => 2,
        };
        let answer = judge(&text, "");
        assert_eq!(
            answer.as_ref().map_or(2, |answer| answer.code),
            expected,
            "seed {seed}\n{text}{answer:?}"
        );
        seen[usize::from(expected)] += 1;
    }
    assert!(
        seen[0].min(seen[1]) >= histories() / 50,
        "both verdicts occur: {seen:?}"
    );
}
