//! Commands, metrics and the console show the same findings, from one endpoint.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{
    Caller, eventually,
    shard_outages::{placed, shard_lost_alone},
    sicli,
};
use crate::{api::browser::Page, robustness::run, support::Cluster};

/// Returns the exit code of a command at one node, and all that it prints.
fn exit_code(cluster: &Cluster, at: usize, words: &str) -> (Option<i32>, String) {
    let output = cluster
        .sicli_at(at)
        .args(words.split(' '))
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

/// Returns the kinds of findings in the metrics of a node.
fn kinds_in_metrics(cluster: &Cluster, at: usize) -> BTreeSet<String> {
    let text = run(cluster
        .sicli_at(at)
        .args(["metrics", "sisyphus_health_findings"]));
    let raised = text.lines().filter(|line| !line.ends_with(" 0"));
    raised
        .map(|line| line.split('"').nth(1).unwrap().to_owned())
        .collect()
}

/// Waits until a node reports exactly these kinds, and checks that everything else agrees. Returns the findings.
async fn assert_shown(cluster: &Cluster, at: usize, kinds: &[&str]) -> Vec<Value> {
    let kinds = BTreeSet::from_iter(kinds.iter().map(|kind| (*kind).to_owned()));
    let node = Caller::of(cluster, at).await;
    let mut report = Value::Null;
    eventually(&format!("the findings are {kinds:?}"), async || {
        report = node.http("GET /v1/health").await.json();
        let findings = report["findings"].as_array().unwrap().iter();
        let found = findings.map(|it| it["kind"].as_str().unwrap().to_owned());
        kinds == found.collect() && kinds == kinds_in_metrics(cluster, at)
    })
    .await;
    let findings = report["findings"].as_array().unwrap().clone();
    let any = Some(i32::from(!kinds.is_empty()));
    let critical = Some(i32::from(report["severity"] == "critical"));
    for (command, code) in [
        ("cluster health", any),
        ("cluster status", critical),
        ("doctor --tick-ms 1000", any),
    ] {
        let (found, text) = exit_code(cluster, at, command);
        assert_eq!(found, code, "{command}: {text}");
        for finding in &findings {
            assert!(
                text.contains(finding["cause"].as_str().unwrap()),
                "{command}: {text}"
            );
        }
    }
    if let Some(mut page) = Page::open(&format!("http://{}/ui", cluster.address(at))).await {
        let word = match report["severity"].as_str().unwrap() {
            "ok" => "Healthy",
            "warning" => "Warning",
            _ => "Failure",
        };
        page.wait_for(word).await;
    }
    findings
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alarm_a_dead_member_and_a_lost_majority_are_shown() {
    let mut cluster = Cluster::start("health", 3);
    let node = Caller::of(&cluster, 0).await.ready().await;
    crate::support::introduced(&cluster).await;
    assert_shown(&cluster, 0, &[]).await;
    let change = |action| json!({ "action": action, "alarm": "NOSPACE", "memberID": 2 });
    node.must("maintenance/alarm", change("ACTIVATE")).await;
    assert_eq!(
        assert_shown(&cluster, 0, &["no-space"]).await[0]["member"],
        2
    );
    node.must("maintenance/alarm", change("DEACTIVATE")).await;
    cluster.kill(2);
    let findings = assert_shown(&cluster, 0, &["member-silent", "at-risk"]).await;
    assert!(findings[0]["member"] == 3 && findings[0]["for_seconds"].as_u64() >= Some(2));
    cluster.kill(1);
    eventually("both are silent", async || {
        sicli(&cluster, 0, "cluster health")
            .1
            .contains("start node-2, node-3;")
    })
    .await;
    assert_shown(&cluster, 0, &["no-leader", "member-silent"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_knows_the_risk_of_a_shard_that_it_lacks() {
    let (mut cluster, map) = placed("health-shards", &[]).await;
    let (lost, pair) = shard_lost_alone(&map);
    let voters = &map.groups[lost as usize].voters;
    let at = (1..=5).find(|id| !voters.contains(id)).unwrap() as usize - 1;
    let row = |cluster: &Cluster| {
        let (_, list) = sicli(cluster, at, "shard list");
        list.lines().nth(1 + lost as usize).unwrap().to_owned()
    };
    cluster.kill(pair[0] as usize - 1);
    assert_shown(&cluster, at, &["member-silent", "at-risk"]).await;
    assert!(row(&cluster).ends_with(&format!("at risk: {} down", pair[0])));

    cluster.kill(pair[1] as usize - 1);
    let findings = assert_shown(&cluster, at, &["no-leader", "member-silent", "at-risk"]).await;
    assert_eq!(findings[0]["shard"], lost);
    assert!(row(&cluster).contains("no leader"));
    let (_, text) = sicli(&cluster, at, "metrics etcd_server_has_leader");
    assert_eq!(text.trim(), "etcd_server_has_leader 0");
}
