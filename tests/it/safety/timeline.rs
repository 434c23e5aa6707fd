//! Nodes remember their events, and a bundle collects their reports, also while the cluster is broken.

#![expect(clippy::disallowed_methods, reason = "a test reads a data directory")]

use std::{fs, process::Command};

use serde_json::{Value, json};

use super::{CHEAP_HASHES, Caller, eventually, sicli};
use crate::support::{Cluster, introduced};

/// Returns the events that one node lists.
fn events(cluster: &Cluster, at: usize) -> Vec<Value> {
    let (is_done, text) = sicli(cluster, at, "--output=json events --limit=0");
    assert!(is_done, "{text}");
    let lines = text.lines().filter(|line| line.starts_with('{'));
    lines.map(|it| serde_json::from_str(it).unwrap()).collect()
}

/// Waits for an event with a text, and returns it.
async fn event(cluster: &Cluster, text: &str) -> Value {
    let mut found = None;
    eventually(text, async || {
        let mut events = events(cluster, 0).into_iter();
        found = events.rfind(|it| it["text"].as_str().unwrap().contains(text));
        found.is_some()
    })
    .await;
    found.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_listed_once_and_outlast_a_restart() {
    let mut cluster = Cluster::start("events", 3);
    let node = Caller::of(&cluster, 0).await.ready().await;
    introduced(&cluster).await;
    let must = |cluster: &Cluster, words: &str| {
        let (is_done, text) = sicli(cluster, 0, words);
        assert!(is_done, "{words}: {text}");
    };
    // A node that has never seen the former leader would take the next one for the first.
    event(&cluster, "is the leader").await;
    let next = (cluster.leader().await + 1) % 3 + 1;
    must(&cluster, &format!("cluster transfer-leader node-{next}"));
    event(&cluster, &format!("node-{next} is the leader")).await;

    let change = |action| json!({ "action": action, "alarm": "NOSPACE", "memberID": 2 });
    node.must("maintenance/alarm", change("ACTIVATE")).await;
    eventually("all have seen the alarm", async || {
        event(&cluster, "critical: the alarm NOSPACE").await["seen_by"] == json!([1, 2, 3])
    })
    .await;
    node.must("maintenance/alarm", change("DEACTIVATE")).await;
    assert_eq!(event(&cluster, "over: the alarm").await["is_end"], true);

    let place = cluster.dir().join("backups");
    must(&cluster, &format!("backup save {}", place.display()));
    event(&cluster, "node-1 has sent a backup").await;
    must(&cluster, "shard split 2 --confirm");
    event(&cluster, "was split into 2 shards").await;
    let new = cluster.reserve_node();
    must(
        &cluster,
        &format!("cluster add node-4 {}", cluster.peer(new)),
    );
    cluster.restart(new);
    event(&cluster, "node-4 was added").await;
    event(&cluster, "moves from").await;

    let file = cluster.data_dir(0).join("EVENTS");
    let is_saved = async || fs::read_to_string(&file).is_ok_and(|it| it.contains("moves from"));
    eventually("the file has the move", is_saved).await;
    (0..4).for_each(|at| cluster.kill(at));
    cluster.restart(0);
    Caller::of(&cluster, 0).await;
    let (is_done, text) = sicli(&cluster, 0, "events");
    for part in ["NOSPACE", "moves from", "missing are the events of node-2"] {
        assert!(is_done && text.contains(part), "{part}: {text}");
    }
    assert_eq!(text.matches("node-1 has started").count(), 2, "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_does_not_take_its_own_pause_for_the_silence_of_others() {
    let mut cluster = Cluster::reserve("events-pause", 3).never_slow();
    (0..3).for_each(|at| cluster.restart(at));
    introduced(&cluster).await;
    eventually("all hear each other", async || {
        let (is_healthy, text) = sicli(&cluster, 2, "cluster health");
        is_healthy && !text.contains("unknown")
    })
    .await;
    let before = events(&cluster, 0).len();
    cluster.signal(2, "-STOP");
    eventually("a node is silent", async || {
        let health = sicli(&cluster, 0, "cluster health").1;
        health.contains("node-3 is down")
    })
    .await;
    cluster.signal(2, "-CONT");
    event(&cluster, "over: node-3 is down").await;
    for event in &events(&cluster, 0)[before..] {
        let is_of_others = event["kind"] == "member-silent" && event["member"] != 3;
        assert!(!is_of_others || event["is_end"] == true, "{event}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bundle_has_the_reports_of_all_nodes_and_nothing_private() {
    let mut cluster = Cluster::reserve("bundle", 3);
    let secret = cluster.dir().join("secret");
    fs::write(&secret, "private-secret-of-sufficient-length").unwrap();
    let secret = format!("--cluster-secret-file={}", secret.display());
    cluster.launch.arguments = vec![CHEAP_HASHES.to_owned(), secret];
    (0..3).for_each(|at| cluster.restart(at));
    let node = Caller::of(&cluster, 0).await.ready().await;
    introduced(&cluster).await;
    node.put("private-key/a", "private-value").await;
    node.enable_users().await;
    let file = cluster.dir().join("bundle.tar.gz");
    let bundle = |cluster: &Cluster| {
        let words = format!(
            "--user=root:pw --timeout=3s debug bundle {}",
            file.display()
        );
        let (is_done, text) = sicli(cluster, 0, &words);
        assert!(is_done && text.contains("for 3 members"), "{text}");
        let tar = |flags| Command::new("tar").arg(flags).arg(&file).output().unwrap();
        ["-tzf", "-xOzf"].map(|flags| String::from_utf8(tar(flags).stdout).unwrap())
    };
    let [names, content] = bundle(&cluster);
    assert_eq!(names.lines().count(), 2 + 3 * 5, "{names}");
    assert!(names.contains("sisyphus-debug/member-3/settings.json"));
    assert!(content.contains("raft_leader") && !content.contains("private-"));

    [1, 2].into_iter().for_each(|at| cluster.kill(at));
    let [names, content] = bundle(&cluster);
    assert!(names.contains("member-1/metrics.txt") && names.contains("missing.txt"));
    assert!(content.contains("member-2/: "), "{names}");
}
