//! `sicli test chaos` and `sicli workload` with transactions on lists, judged by the checker.

#![expect(
    clippy::disallowed_methods,
    reason = "a test reads and edits a history"
)]

use std::{
    fs,
    process::{Output, Stdio},
    time::Duration,
};

use serde_json::Value;
use sisyphus::env::task::{sleep, timeout};

use crate::support::{Cluster, PATIENCE, signal};

fn last_json(output: &Output) -> Value {
    let text = String::from_utf8_lossy(&output.stdout);
    serde_json::from_str(text.lines().last().unwrap_or_default())
        .unwrap_or_else(|_| panic!("{output:?}"))
}

#[test]
fn transactions_on_lists_are_linearizable_while_nodes_fail() {
    let place = Cluster::reserve("chaos-lists", 1);
    let dir = place.dir().join("chaos");
    let chaos = [
        "--output=json",
        "test",
        "chaos",
        "--workload=list-append",
        "--duration=6s",
        "--clients=4",
    ];
    // As after an earlier run.
    fs::create_dir_all(&dir).unwrap();
    let output = place.sicli().args(chaos).arg(&dir).output().unwrap();
    let answer = last_json(&output);
    assert_eq!(answer["verdict"], "linearizable", "{output:?}");
    assert_eq!(answer["reading"]["model"], "transactions");
    let first = &answer["faults"][0];
    assert!(first["fault"] == "kill" && first["write_pause_ms"].as_u64() > Some(0));
    assert!(dir.join("run-2/report.html").is_file());
    let history = fs::read_to_string(dir.join("run-2/history.jsonl")).unwrap();
    let first_fault = history.lines().find(|line| line.contains("nemesis"));
    assert!(first_fault.unwrap().contains("kill"), "{first_fault:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_test_that_is_terminated_ends_with_its_verdict() {
    let place = Cluster::reserve("chaos-terminated", 1);
    let dir = place.dir().join("chaos");
    let mut chaos = place.sicli();
    chaos.args("--output=json test chaos --duration=10m --clients=2".split(' '));
    let chaos = chaos.arg(&dir).stdout(Stdio::piped()).spawn().unwrap();
    let has_begun = async {
        while !fs::read(dir.join("history.jsonl")).is_ok_and(|it| it.len() > 4_000) {
            sleep(Duration::from_millis(30)).await;
        }
    };
    let has_begun = timeout(PATIENCE, has_begun).await;
    signal(chaos.id(), "-TERM");
    let output = chaos.wait_with_output().unwrap();
    assert!(has_begun.is_ok(), "{output:?}");
    assert_eq!(last_json(&output)["verdict"], "linearizable", "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recorded_history_of_lists_shows_a_lost_append() {
    let cluster = Cluster::start("recorded-lists", 1);
    cluster.leader().await;
    let history = cluster.dir().join("history.jsonl");
    let check = || {
        last_json(
            &cluster
                .sicli()
                .args(["--output=json", "check"])
                .arg(&history)
                .output()
                .unwrap(),
        )
    };
    // The second run finds the keys of the first under its prefix.
    for api in ["sisyphus", "etcd"] {
        let load = [
            "workload",
            "--workload=list-append",
            "--keys=3",
            "--clients=4",
            "--duration=2s",
            "--prefix=lists/",
        ];
        let _ = fs::remove_file(&history);
        let output = cluster
            .sicli()
            .args(load)
            .args(["--api", api, "--record"])
            .arg(&history)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(check()["verdict"], "linearizable");
    }
    // A later client finds every list of the first keys empty.
    let steps = r#"[["r",0,[]],["r",1,[]],["r",2,[]]]"#;
    let event = |kind| {
        format!(
            r#"{{"process":9,"time_us":9000000000,"kind":"{kind}","call":"txn","value":{steps}}}"#
        )
    };
    let recorded = fs::read_to_string(&history).unwrap();
    fs::write(
        &history,
        format!("{recorded}{}\n{}\n", event("invoke"), event("ok")),
    )
    .unwrap();
    assert_eq!(check()["anomaly"], "G-single-realtime");

    for flag in [
        "--api=redis",
        "--api=bare",
        "--deletes=0.1",
        "--compares=0.1",
    ] {
        let output = cluster
            .sicli()
            .args(["workload", "--workload=list-append", flag])
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(2), "{output:?}");
    }
}

#[test]
fn a_chaos_test_tells_what_it_did() {
    let place = Cluster::reserve("chaos-story", 1);
    let mut chaos = place.sicli();
    chaos.args(["test", "chaos", "--duration=4s", "--clients=4"]);
    let text = crate::robustness::run(chaos.arg(place.dir().join("chaos")));
    for part in [
        "s: killed  node",
        "writes paused for at most",
        "was lost; every key was read again",
        "\nlinearizable: ",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
}
