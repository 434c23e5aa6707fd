//! Commands, metrics, alerts and the console show the same findings, from one endpoint.

#![expect(clippy::disallowed_methods, reason = "a test fills and damages disks")]

mod agreement;
mod alerts;
mod promises;

use std::{collections::BTreeSet, fs, process::Stdio};

use serde_json::{Value, json};

use self::agreement::{ALERTS, Nodes, kinds_in};
use super::{
    Caller, eventually,
    shard_outages::{placed, shard_lost_alone},
    sicli,
    wrong_values::falsified,
};
use crate::{
    api::{
        client::send,
        node::{TempDir, three_nodes},
    },
    certificates::openssl::{prepared, serve},
    full_disk::SmallDisk,
    support::{Cluster, introduced},
};

/// The kinds of findings that a test has seen.
#[derive(Default)]
struct SeenKinds(BTreeSet<&'static str>);

impl SeenKinds {
    async fn expect(&mut self, nodes: &Nodes, kinds: &[&'static str]) -> Vec<Value> {
        self.0.extend(kinds);
        nodes.assert_shown(kinds).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn command_console_and_alerts_agree_in_each_state() {
    let mut seen = SeenKinds::default();
    let known = lose_members(&mut seen).await;
    dispute_and_repair(&mut seen).await;
    remove_a_node(&mut seen).await;
    let is_complete = fill_a_disk(&mut seen).await & neglect_a_node(&mut seen).await;
    assert_eq!(known, ALERTS.map(|(kind, _)| kind.to_owned()).into());
    // A conflict lasts only until the leader's next commit. Then the node repairs itself, and has the alarm CORRUPT.
    let unseen = ALERTS.iter().filter(|(kind, _)| !seen.0.contains(kind));
    let unseen = Vec::from_iter(unseen.map(|(kind, _)| *kind));
    // The others take minutes, or have tests of their own.
    let expected = [
        "writes-failing",
        "log-conflict",
        "even-voters",
        "slow-disk",
        "frequent-elections",
        "memory-high",
        "open-files-high",
        "overloaded",
        "near-ceiling",
        "above-quota",
        "mirror-behind",
        "mirror-stopped",
        "fenced",
        "zone-at-risk",
        "member-slow",
        "move-blocked",
    ];
    assert!(!is_complete || unseen == expected, "{unseen:?}");
}

#[test]
fn every_alert_has_a_finding() {
    let rules = alerts::RULES.split("- alert: ").skip(1);
    let names = rules.filter_map(|rule| rule.lines().next());
    let bare = names.filter(|name| !ALERTS.iter().any(|(_, alerts)| alerts.contains(name)));
    assert_eq!(
        Vec::from_iter(bare),
        ["SisyphusClusterDown"],
        "only that one leaves no node to report it"
    );
}

/// Returns all kinds that the metrics have.
async fn lose_members(seen: &mut SeenKinds) -> BTreeSet<String> {
    let mut cluster = Cluster::start("health", 3);
    let node = Caller::of(&cluster, 0).await.ready().await;
    introduced(&cluster).await;
    let nodes = Nodes::of(&cluster, 0);
    let mut load = cluster.sicli();
    load.args(["workload", "--clients=4", "--duration=10m"]);
    let mut load = load.stdout(Stdio::null()).spawn().unwrap();
    seen.expect(&nodes, &[]).await;
    load.kill().unwrap();
    load.wait().unwrap();
    let known = BTreeSet::from_iter(kinds_in(&nodes.metrics().await).map(|(kind, _)| kind));

    let change = |action| json!({ "action": action, "alarm": "NOSPACE", "memberID": 2 });
    node.must("maintenance/alarm", change("ACTIVATE")).await;
    let findings = seen.expect(&nodes, &["no-space"]).await;
    assert!(findings[0]["member"] == 2 && findings[0]["severity"] == "critical");
    let again = node.http("GET /v1/health").await.json();
    assert!(again["findings"][0]["for_seconds"].is_u64(), "{again}");
    assert_eq!(sicli(&cluster, 1, "alarm list").1, "NOSPACE of member 2\n");
    let ended = (true, "ended NOSPACE of member 2\n".to_owned());
    assert_eq!(sicli(&cluster, 1, "alarm disarm"), ended);
    cluster.kill(2);
    let findings = seen.expect(&nodes, &["member-silent", "at-risk"]).await;
    assert!(findings[0]["member"] == 3 && findings[0]["for_seconds"].as_u64() >= Some(2));
    cluster.kill(1);
    eventually("both are silent", async || {
        let (_, text) = sicli(&cluster, 0, "cluster health");
        text.contains("start node-2, node-3;")
    })
    .await;
    seen.expect(&nodes, &["no-leader", "member-silent"]).await;
    known
}

async fn dispute_and_repair(seen: &mut SeenKinds) {
    let mut cluster = falsified("health-dispute", 1).await;
    cluster.kill(2);
    cluster.restart(0);
    let disputed = ["corrupt", "disputed", "member-silent", "at-risk"];
    seen.expect(&Nodes::of(&cluster, 1), &disputed).await;

    // No leader can restore the log of the third node.
    [0, 1].into_iter().for_each(|at| cluster.kill(at));
    for file in fs::read_dir(cluster.data_dir(2).join("log")).unwrap() {
        let path = file.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        let filler = bytes.windows(64).position(|it| it == [b'x'; 64]);
        if let Some(at) = filler {
            bytes[at] ^= 1;
            fs::write(path, bytes).unwrap();
        }
    }
    cluster.restart(2);
    let alone = ["repair", "no-leader", "member-silent"];
    seen.expect(&Nodes::of(&cluster, 2), &alone).await;
}

/// The program ends when its node has failed. A node within another program stays up.
async fn remove_a_node(seen: &mut SeenKinds) {
    let dir = TempDir::new();
    let servers = three_nodes(&dir).await;
    let nodes = Nodes(
        servers
            .iter()
            .rev()
            .map(|it| it.addresses().client)
            .collect(),
    );
    eventually("the removal", async || {
        let line = "POST /v3/cluster/member/remove";
        send(nodes.0[2], line, &[], br#"{"ID":3}"#).await;
        servers[2].failure().reason().is_some()
    })
    .await;
    seen.expect(&nodes, &["node-failed"]).await;
}

/// Returns false if this was skipped.
async fn fill_a_disk(seen: &mut SeenKinds) -> bool {
    let mut cluster = Cluster::reserve("health-disk", 3);
    // An election under the load would make the lag unknown.
    cluster.launch.arguments = vec!["--limit=election_ticks=40".to_owned()];
    let Some(_disk) = SmallDisk::mount(&cluster.data_dir(2)) else {
        return false;
    };
    (0..3).for_each(|at| cluster.restart(at));
    introduced(&cluster).await;
    let nodes = Nodes::of(&cluster, 0);
    // A later leader would not know how far the full node is behind.
    let (is_done, text) = sicli(&cluster, 0, "cluster transfer-leader node-1");
    assert!(is_done, "{text}");
    let status = Caller::of(&cluster, 2).await.http("GET /v1/status").await;
    let bytes = |field| status.json()["status"]["disk"][field].as_u64().unwrap() as usize;
    let room = bytes("free_bytes") - bytes("reserve_bytes") * 3 / 2;
    fs::write(cluster.data_dir(2).join("other"), vec![1; room]).unwrap();
    assert_eq!(seen.expect(&nodes, &["disk-filling"]).await[0]["member"], 3);

    let rest = fs::write(cluster.data_dir(2).join("rest"), vec![1; room]);
    assert!(rest.is_err(), "the disk is larger than expected");
    eventually("the lag", async || {
        sicli(&cluster, 0, "workload --reads=0 --duration=1s");
        let (_, text) = sicli(&cluster, 0, "cluster health");
        text.contains("entries behind")
    })
    .await;
    seen.expect(&nodes, &["no-space", "stalled", "lag"]).await;
    let (is_done, text) = sicli(&cluster, 0, "alarm disarm");
    assert!(
        !is_done && text.contains("NOSPACE of member 3 stays"),
        "{text}"
    );
    let (is_done, text) = sicli(&cluster, 0, "cluster transfer-leader node-2");
    assert!(is_done, "{text}");
    eventually("the unknown lag", async || {
        let (_, text) = sicli(&cluster, 0, "cluster health");
        text.contains("has stored no entry of its leader")
    })
    .await;
    true
}

/// Returns false if this was skipped.
async fn neglect_a_node(seen: &mut SeenKinds) -> bool {
    let script = "issue node ca $HOST -days 1; issue old ca $HOST -days 0; touch no-folder";
    let Some(mut cluster) = prepared("health-neglect", 1, script) else {
        return false;
    };
    let nodes = Nodes::of(&cluster, 0);
    let backups = "--backup-to no-folder/backups --backup-every 1s";
    let flags = format!("--allow-plain --cert-file node.crt --key-file node.key {backups}");
    serve(&mut cluster, &flags).await;
    let neglected = [
        "certificate-expiring",
        "backup-failed",
        "backup-overdue",
        "archive-stopped",
    ];
    seen.expect(&nodes, &neglected).await;
    let flags = "--allow-plain --cert-file old.crt --key-file old.key";
    serve(&mut cluster, flags).await;
    seen.expect(&nodes, &["certificate-expired"]).await;
    true
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_knows_the_risk_of_a_shard_that_it_lacks() {
    let (mut cluster, map) = placed("health-shards", &[]).await;
    let (lost, pair) = shard_lost_alone(&map);
    let voters = &map.groups[lost as usize].voters;
    let at = (1..=5).find(|id| !voters.contains(id)).unwrap() as usize - 1;
    let nodes = Nodes::of(&cluster, at);
    let row = |cluster: &Cluster| {
        let (_, list) = sicli(cluster, at, "shard list");
        list.lines().nth(1 + lost as usize).unwrap().to_owned()
    };
    cluster.kill(pair[0] as usize - 1);
    nodes.assert_shown(&["member-silent", "at-risk"]).await;
    assert!(row(&cluster).ends_with(&format!("at risk: {} down", pair[0])));

    cluster.kill(pair[1] as usize - 1);
    let kinds = ["no-leader", "member-silent", "at-risk"];
    assert_eq!(nodes.assert_shown(&kinds).await[0]["shard"], lost);
    assert!(row(&cluster).contains("no leader"));
    let (_, text) = sicli(&cluster, at, "metrics etcd_server_has_leader");
    assert_eq!(text.trim(), "etcd_server_has_leader 0");
}
