//! Long histories with unknown outcomes are decided by the method of their workload alone.

use sisyphus_checker::generate::{WorkloadKind, WorkloadShape, write_workload};

use crate::{judge, judge_within, script};

fn is_decided(workload: WorkloadKind, flags: &str, anomaly: &str) {
    for (seed, clients) in [(1, 1), (2, 5), (3, 10), (4, 15)] {
        for has_mistake in [false, true] {
            let shape = WorkloadShape {
                workload,
                operations: 5_000,
                clients,
                unknown_per_mille: 50,
                has_mistake,
            };
            let mut text = Vec::new();
            write_workload(shape, seed, &mut text).unwrap();
            let answer = judge_within(str::from_utf8(&text).unwrap(), flags, 0).unwrap();
            assert_eq!(
                answer.code,
                u8::from(has_mistake),
                "{shape:?}: {}",
                answer.text
            );
            if has_mistake {
                let name = answer.json["anomaly"].as_str().unwrap();
                assert!(name.starts_with(anomaly), "{shape:?}: {}", answer.text);
                assert!(
                    answer.text.lines().count() < 10 && answer.text.len() < 2_000,
                    "{}",
                    answer.text
                );
            }
        }
    }
}

#[test]
fn sets() {
    is_decided(WorkloadKind::Set, "", "lost element");
}

#[test]
fn counters() {
    is_decided(WorkloadKind::Counter, "", "read too low");
}

#[test]
fn banks() {
    is_decided(WorkloadKind::Bank, "", "wrong total");
}

#[test]
fn list_appends() {
    is_decided(WorkloadKind::ListAppend, "", "G-single");
}

#[test]
fn register_transactions() {
    is_decided(WorkloadKind::RwRegister, "", "G-single");
}

#[test]
fn queues() {
    is_decided(
        WorkloadKind::FifoQueue,
        "--model fifo-queue",
        "duplicate element",
    );
    is_decided(
        WorkloadKind::FifoQueue,
        "--model queue",
        "duplicate element",
    );
}

#[test]
fn a_method_that_can_only_refute_claims_no_more() {
    // No subset of even amounts is odd, which the bounds cannot tell.
    let history = script(&format!("{}read nil -> 61", "add 2 -> ?; ".repeat(60)));
    let answer = judge_within(&history, "", 10_000).unwrap();
    assert_eq!(
        (answer.code, &answer.json["verdict"]),
        (3, &"undecided".into())
    );
    assert!(
        answer.text.starts_with("no anomaly found: "),
        "{}",
        answer.text
    );
    let small = script(&format!("{}read nil -> 3", "add 2 -> ?; ".repeat(3)));
    assert_eq!(judge(&small, "").unwrap().code, 1, "the search decides");
}
