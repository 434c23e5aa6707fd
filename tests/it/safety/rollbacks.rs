//! Disks that have lost what they had synced: the cluster serves again by itself, from one history, and raises the alarm.

#![expect(clippy::disallowed_methods, reason = "a test reads the kept files")]

use std::fs;

use serde_json::{Value, json};
use sisyphus::env::Clock;

use super::{Caller, b64, copy, eventually, identity::damage_log, sicli, value_at};
use crate::support::{Cluster, introduced};

/// Splits a cluster that is to have several shards.
async fn split(cluster: &Cluster, shards: u32) {
    introduced(cluster).await;
    if shards > 1 {
        let (is_done, output) = sicli(cluster, 0, &format!("shard split {shards} --confirm"));
        assert!(is_done, "{output}");
    }
}

/// Writes the key until a node acknowledges that.
async fn put(cluster: &Cluster, at: usize, value: &str) {
    let node = Caller::of(cluster, at).await;
    let put = json!({ "key": b64("key"), "value": b64(value) });
    let is_written = async || node.call("kv/put", put.clone()).await.status == 200;
    eventually("a write", is_written).await;
}

/// Copies the directory of a stopped node aside.
fn save(cluster: &Cluster, at: usize) {
    let dir = cluster.data_dir(at);
    copy(&dir, &dir.with_extension("saved"));
}

/// Kills a node, and gives it the saved directory.
fn roll_back(cluster: &mut Cluster, at: usize) {
    cluster.kill(at);
    let dir = cluster.data_dir(at);
    copy(&dir.with_extension("saved"), &dir);
}

async fn await_alarm(cluster: &Cluster, at: usize, member: &str) {
    let node = Caller::of(cluster, at).await;
    let alarm = json!({ "memberID": member, "alarm": "CORRUPT" });
    let is_raised = async || match node.alarms().await {
        Value::Array(alarms) => alarms.contains(&alarm),
        _ => false,
    };
    eventually("the alarm", is_raised).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_later_history_wins_in_all_shards_and_no_read_sees_the_other() {
    for shards in [1, 4] {
        let mut cluster = Cluster::start(&format!("lost-history-{shards}"), 3);
        split(&cluster, shards).await;
        put(&cluster, 0, "first").await;
        (0..3).for_each(|at| cluster.kill(at));
        save(&cluster, 1);
        [0, 1].into_iter().for_each(|at| cluster.restart(at));
        // Node 1 then has applied far more entries than the other history will have. Its log records that only every 100 ms.
        put(&cluster, 0, "lost").await;
        let (clock, mut puts) = (Clock::system(), 1);
        while puts < 50 || clock.now_us() < 500_000 {
            put(&cluster, 0, "lost").await;
            puts += 1;
        }
        cluster.kill(0);
        roll_back(&mut cluster, 1);
        [1, 2].into_iter().for_each(|at| cluster.restart(at));
        put(&cluster, 1, "kept").await;
        let two = Caller::of(&cluster, 1).await;
        let has_leaders = async || two.http("GET /health").await.status == 200;
        eventually("all shards serve", has_leaders).await;
        [1, 2].into_iter().for_each(|at| cluster.kill(at));

        (0..3).for_each(|at| cluster.restart(at));
        // The node closes its connections when it starts again for its repair.
        let is_repaired = async || {
            let (is_read, value) = sicli(&cluster, 0, "get key");
            assert!(!is_read || value.contains("kept"), "{value}");
            is_read && cluster.data_dir(0).join("evidence").exists()
        };
        eventually("the repair of node 1", is_repaired).await;
        await_alarm(&cluster, 1, "1").await;
        assert!(!cluster.data_dir(1).join("evidence/log").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_on_a_copy_from_when_it_was_alone_gives_way() {
    for shards in [1, 2] {
        let mut cluster = Cluster::start(&format!("founder-rolled-back-{shards}"), 1);
        split(&cluster, shards).await;
        put(&cluster, 0, "old").await;
        cluster.kill(0);
        save(&cluster, 0);
        cluster.restart(0);
        for _ in 0..2 {
            let at = cluster.reserve_node();
            cluster.restart(at);
            Caller::of(&cluster, at).await.ready().await;
        }
        let is_redundant = async || {
            let two = Caller::of(&cluster, 1).await;
            let report = two.http("GET /v1/health").await.json();
            let shards = report["shards"].as_array();
            shards.is_some_and(|all| all.iter().all(|shard| shard["spare"] == 1))
        };
        eventually("three voters in each shard", is_redundant).await;
        put(&cluster, 1, "new").await;

        roll_back(&mut cluster, 0);
        [1, 2]
            .into_iter()
            .for_each(|at| cluster.signal(at, "-STOP"));
        cluster.restart(0);
        put(&cluster, 0, "alone").await;
        [1, 2]
            .into_iter()
            .for_each(|at| cluster.signal(at, "-CONT"));

        await_alarm(&cluster, 1, "1").await;
        for at in 0..3 {
            assert_eq!(value_at(&cluster, at).await, b64("new"), "node {at}");
        }
        assert!(cluster.data_dir(0).join("evidence/log").is_dir());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_logs_are_kept_when_an_older_intact_one_leads() {
    let mut cluster = Cluster::start("passed-over", 3);
    introduced(&cluster).await;
    put(&cluster, 0, "on all nodes").await;
    cluster.caught_up().await;
    cluster.kill(0);
    for value in ["damaged", "after the damage", "last"] {
        put(&cluster, 1, value).await;
    }
    for at in [1, 2] {
        cluster.kill(at);
        damage_log(&cluster.data_dir(at), b"damaged");
    }

    (0..3).for_each(|at| cluster.restart(at));
    for (at, member) in [(1, "2"), (2, "3")] {
        await_alarm(&cluster, 0, member).await;
        let kept = fs::read_dir(cluster.data_dir(at).join("evidence/log-1")).unwrap();
        let bytes = kept.flat_map(|file| fs::read(file.unwrap().path()).unwrap());
        assert!(String::from_utf8_lossy(&Vec::from_iter(bytes)).contains("after the damage"));
    }
    assert_eq!(value_at(&cluster, 2).await, b64("on all nodes"));
    put(&cluster, 2, "new").await;
}
