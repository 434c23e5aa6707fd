//! Raft takes entries of equal index and term for equal. Here a cluster lives through the same term several times.

use serde_json::json;

use super::{Caller, b64, copy, eventually, value_at, with};
use crate::support::{Cluster, introduced};

/// The number of attempts to end all lives in the same term. An election may take several.
const ATTEMPTS: usize = 10;

/// The writes that follow that of the key. A start adds a few entries of its own, so logs differ in length, and a leader appends
/// its surplus to the other logs. That surplus must not contain the key.
const LATER_WRITES: usize = 10;

/// Writes the key, kills the nodes once all have applied that, and keeps their directories under the name of the value.
/// Returns the last term.
async fn live(cluster: &mut Cluster, value: &str) -> u64 {
    let one = Caller::of(cluster, 0).await.ready().await;
    one.put("key", value).await;
    for _ in 0..LATER_WRITES {
        one.put("later", value).await;
    }
    for at in 0..3 {
        assert_eq!(value_at(cluster, at).await, b64(value));
    }
    let term = cluster.statuses().await.unwrap()[0].raft_term;
    (0..3).for_each(|at| cluster.kill(at));
    for dir in (0..3).map(|at| cluster.data_dir(at)) {
        copy(&dir, &dir.with_extension(value));
    }
    term
}

/// Waits until a new cluster has its members and its version. A life that ended before would have a state without alarms.
async fn settle(cluster: &Cluster) {
    let one = Caller::of(cluster, 0).await.ready().await;
    introduced(cluster).await;
    let disarm = json!({ "action": "DEACTIVATE", "alarm": "CORRUPT" });
    eventually("the cluster supports alarms", async || {
        one.call("maintenance/alarm", disarm.clone()).await.status == 200
    })
    .await;
}

/// Gives each node the directory that it had at the end of a life.
fn restore(cluster: &Cluster, lives: [&str; 3]) {
    for (at, life) in lives.into_iter().enumerate() {
        let dir = cluster.data_dir(at);
        copy(&dir.with_extension(life), &dir);
    }
}

/// Returns a stopped cluster whose nodes have written these values to the key, all in the same term.
async fn forked(name: &str, values: [&str; 3]) -> Cluster {
    let mut cluster = Cluster::start(name, 3);
    settle(&cluster).await;
    live(&mut cluster, "first").await;
    let mut lives = values.to_vec();
    lives.dedup();
    for _ in 0..ATTEMPTS {
        let mut terms = Vec::new();
        for value in &lives {
            restore(&cluster, ["first"; 3]);
            (0..3).for_each(|at| cluster.restart(at));
            terms.push(live(&mut cluster, value).await);
        }
        if terms.iter().all(|term| *term == terms[0]) {
            restore(&cluster, values);
            return cluster;
        }
    }
    panic!("the lives keep ending in different terms");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_log_differs_in_the_same_term_sets_its_data_aside_without_further_writes() {
    let mut cluster = forked("term-used-twice", ["kept", "kept", "lost"]).await;
    // The logs of these two may differ in length. If node 3 led first, it would continue only the shorter one.
    [0, 1].into_iter().for_each(|at| cluster.restart(at));
    for at in [0, 1] {
        assert_eq!(value_at(&cluster, at).await, b64("kept"));
    }
    cluster.restart(2);

    let one = Caller::of(&cluster, 0).await;
    let alarm = json!([{ "memberID": "3", "alarm": "CORRUPT" }]);
    eventually("an alarm", async || one.alarms().await == alarm).await;
    assert_eq!(value_at(&cluster, 2).await, b64("kept"));
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_without_a_majority_have_an_alarm_until_one_is_kept() {
    let mut cluster = forked("term-used-thrice", ["trusted", "other", "third"]).await;
    (0..3).for_each(|at| cluster.restart(at));
    let one = Caller::of(&cluster, 0).await;
    // etcd's JSON leaves out the member 0.
    let alarm = json!({ "alarm": "CORRUPT" });
    let is_raised = async || one.alarms().await == json!([alarm]);
    eventually("an alarm", is_raised).await;
    assert_eq!(one.http("GET /readyz/data_corruption").await.status, 503);
    let status = cluster
        .sicli()
        .args(["cluster", "status"])
        .output()
        .unwrap();
    let told = String::from_utf8_lossy(&status.stderr);
    assert_eq!(told.matches("alarm:CORRUPT").count(), 1, "{told}");
    assert!(told.contains("critical: the alarm CORRUPT"), "{told}");
    assert_eq!(status.status.code(), Some(1));
    let disarm = with(alarm.clone(), json!({ "action": "DEACTIVATE" }));
    let ended = one.must("maintenance/alarm", disarm.clone()).await;
    assert_eq!(ended["alarms"], json!([alarm]));
    eventually("the alarm returns", is_raised).await;

    // The remedy of the manual.
    let keep = ["cluster", "keep-replica", "node-1"];
    let output = cluster.sicli().args(keep).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let repaired = ["2", "3"].map(|id| json!({ "memberID": id, "alarm": "CORRUPT" }));
    eventually("the others are repaired", async || {
        one.alarms().await == json!([alarm, repaired[0], repaired[1]])
    })
    .await;
    for at in 0..3 {
        assert_eq!(value_at(&cluster, at).await, b64("trusted"));
    }
    one.must("maintenance/alarm", disarm).await;
    assert_eq!(one.alarms().await, json!(repaired));
}
