//! A healthy cluster is redundant and restorable, and all its members are known.

use std::{fs, os::unix::fs::symlink, process::Command};

use serde_json::Value;

use super::agreement::Nodes;
use crate::{
    api::client::send,
    certificates::openssl::prepared,
    safety::{CHEAP_HASHES, Caller, eventually, sicli},
    support::{Cluster, OF_THE_LOAD, introduced},
};

/// Returns the findings in the report of a node.
async fn findings(cluster: &Cluster, at: usize) -> Vec<Value> {
    let report = Caller::of(cluster, at).await.http("GET /v1/health").await;
    report.json()["findings"].as_array().unwrap().clone()
}

/// Waits until a node reports a finding of a kind, and returns it.
async fn finding(cluster: &Cluster, at: usize, kind: &str) -> Value {
    let mut found = None;
    eventually(kind, async || {
        found = (findings(cluster, at).await.into_iter()).find(|it| it["kind"] == kind);
        found.is_some()
    })
    .await;
    found.unwrap()
}

/// Waits until all nodes that run report nothing but the load of the machine.
async fn recovered(cluster: &Cluster) {
    let is_of_load = |it: &Value| OF_THE_LOAD.iter().any(|kind| it["kind"] == *kind);
    for at in cluster.running() {
        let is_well = async || findings(cluster, at).await.iter().all(is_of_load);
        eventually("the findings end", is_well).await;
    }
}

/// Runs the command in the remedy for a kind of finding as it is printed.
async fn follow_remedy(cluster: &Cluster, kind: &str) {
    eventually("the remedy succeeds", async || {
        let found = finding(cluster, 0, kind).await;
        let command = found["remedy"].as_str().unwrap().split_once("`sicli ");
        let words = command.and_then(|(_, rest)| rest.split('`').next());
        words.is_some_and(|words| sicli(cluster, 0, words).0)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_node_is_replaced_and_two_voters_are_a_finding() {
    let mut cluster = Cluster::start("health-replace", 3);
    introduced(&cluster).await;
    cluster.wipe(2);
    eventually("the leader has no lag for the dead node", async || {
        let metrics = Nodes::of(&cluster, 0).metrics().await;
        let text: String = metrics.into_iter().flatten().collect();
        text.contains("sisyphus_member_reachable{member=\"node-3\"} 0")
            && text.contains("sisyphus_member_lag_entries{")
            && !text.contains("sisyphus_member_lag_entries{member=\"node-3\"}")
    })
    .await;
    follow_remedy(&cluster, "member-silent").await;
    cluster.restart(2);
    recovered(&cluster).await;
    let voters = async || {
        let report = Caller::of(&cluster, 0).await.http("GET /v1/health").await;
        report.json()["shards"][0]["voters"] == serde_json::json!([1, 2, 4])
    };
    eventually("the new node votes", voters).await;

    let (is_done, text) = sicli(&cluster, 0, "--timeout=60s cluster remove node-3");
    assert!(is_done, "{text}");
    for at in 0..2 {
        eventually("two voters are a finding", async || {
            let (is_healthy, text) = sicli(&cluster, at, "cluster health");
            !is_healthy && text.contains("which has only two")
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_that_fail_are_a_finding_on_every_node_and_after_a_restart() {
    let mut cluster = Cluster::reserve("health-backups", 3);
    let dir = cluster.dir().to_owned();
    fs::create_dir(dir.join("folder")).unwrap();
    fs::write(dir.join("file"), "").unwrap();
    let point_to = |target: &str| {
        symlink(target, dir.join("next")).unwrap();
        fs::rename(dir.join("next"), dir.join("place")).unwrap();
    };
    point_to("folder");
    let place = format!("--backup-to={}/place/backups", dir.display());
    cluster.launch.arguments = vec![place, "--backup-every=20s".to_owned()];
    (0..3).for_each(|at| cluster.restart(at));
    eventually("the log is archived", async || {
        let metrics = Nodes::of(&cluster, 0).metrics().await;
        let mut lines = metrics.iter().flatten().flat_map(|text| text.lines());
        lines.any(|it| it.starts_with("sisyphus_backup_log_timestamp") && !it.ends_with(" 0"))
    })
    .await;
    recovered(&cluster).await;

    point_to("file");
    for at in 0..3 {
        finding(&cluster, at, "archive-stopped").await;
    }
    (0..3).for_each(|at| cluster.kill(at));
    (0..3).for_each(|at| cluster.restart(at));
    for at in 0..3 {
        finding(&cluster, at, "backup-failed").await;
    }
    point_to("folder");
    recovered(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_know_each_other_with_certificates_for_servers_alone_and_logins() {
    let script = r"issue root ca extendedKeyUsage=clientAuth; echo 'a secret of sufficient length' >secret
        SERVER=$HOST'extendedKeyUsage=serverAuth\n'; issue 0 ca $SERVER; issue 1 ca $SERVER; issue 2 ca $SERVER -days 2";
    let Some(mut cluster) = prepared("health-server-only", 3, script) else {
        return;
    };
    cluster.launch.prepare = format!("cd '{}'", cluster.dir().display());
    for at in 0..3 {
        let flags = format!(
            "--cert-file={at}.crt --key-file={at}.key --trusted-ca-file=ca.crt --cluster-secret-file=secret {CHEAP_HASHES}"
        );
        cluster.launch.arguments = flags.split(' ').map(str::to_owned).collect();
        cluster.restart(at);
    }
    let as_root = |words: &str| {
        let mut sicli = Command::new(env!("CARGO_BIN_EXE_sicli"));
        sicli.arg(format!("--endpoints=https://{}", cluster.address(0)));
        sicli.args(["--cacert=ca.crt", "--cert=root.crt", "--key=root.key"]);
        sicli.args(words.split(' ')).current_dir(cluster.dir());
        let output = sicli.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat());
        (output.status.code(), text.unwrap())
    };
    for words in [
        "user add root --no-password",
        "user grant root root",
        "auth enable",
    ] {
        eventually(words, async || as_root(words).0 == Some(0)).await;
    }
    eventually(
        "the certificate of the third node is a finding",
        async || {
            let (code, text) = as_root("cluster health");
            code == Some(1) && text.contains("2.crt expires") && !text.contains("unknown")
        },
    )
    .await;
    for (words, part) in [
        ("events", "node-3 has started"),
        ("debug bundle", "for 3 members"),
    ] {
        eventually(words, async || {
            let (code, text) = as_root(words);
            code == Some(0) && text.contains(part) && !text.contains("missing")
        })
        .await;
    }
    let peer = cluster.peer(0).parse().unwrap();
    let unsigned = send(peer, "GET /sisyphus/report/1/1/config", &[], b"").await;
    assert_eq!(unsigned.status, 403, "{}", unsigned.text());
}

#[tokio::test(flavor = "multi_thread")]
async fn frequent_elections_are_a_finding() {
    let cluster = Cluster::start("health-elections", 3);
    introduced(&cluster).await;
    eventually("enough elections", async || {
        sicli(&cluster, 0, "cluster transfer-leader");
        let all = findings(&cluster, 0).await;
        all.iter().any(|it| it["kind"] == "frequent-elections")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_remedy_for_a_full_disk_compacts_up_to_the_present() {
    let cluster = Cluster::start("health-compact", 1);
    let node = Caller::of(&cluster, 0).await.ready().await;
    node.put("key", "old").await;
    let latest = node.put("key", "new").await;
    let compacted = (true, format!("compacted revision {latest}\n"));
    assert_eq!(sicli(&cluster, 0, "compact latest"), compacted);
}
