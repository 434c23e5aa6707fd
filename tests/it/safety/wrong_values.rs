//! A stored value that is wrong under valid checksums never replaces the right one.

#![expect(clippy::disallowed_methods, reason = "a test changes a data directory")]

use std::{fs, path::Path};

use serde_json::{Value, json};

use super::{Caller, b64, eventually, sicli, value_at};
use crate::support::{Cluster, introduced};

/// A value that no compression shortens.
const VALUE: &str = "Zq8#Jx3^Wv7!Kp";

/// The polynomial of CRC-32. Added to any bytes, it leaves their checksum as it is.
const POLYNOMIAL: [u8; 5] = [0x41, 0x06, 0x71, 0xdb, 0x01];

/// Limits with which the value soon is in a table, and no longer in the log.
const SMALL: [&str; 3] = [
    "--limit=memtable_bytes=65536",
    "--limit=log_entries_kept=10",
    "--limit=log_bytes_kept=16384",
];

/// Returns the tables of all shards in a data directory that have the value, with its place.
fn tables_with_value(dir: &Path) -> Vec<(std::path::PathBuf, usize)> {
    let shards = (0..=2).filter_map(|shard| fs::read_dir(dir.join(format!("shard-{shard}"))).ok());
    let paths = shards.flatten().map(|file| file.unwrap().path());
    let tables = paths.filter(|path| path.extension().is_some_and(|it| it == "table"));
    let found = tables.filter_map(|path| {
        let bytes = fs::read(&path).ok()?;
        let mut places = bytes.windows(VALUE.len());
        Some((path, places.position(|it| it == VALUE.as_bytes())?))
    });
    found.collect()
}

/// Changes the value in the tables of a stopped node.
fn falsify(dir: &Path) {
    for (path, place) in tables_with_value(dir) {
        let mut bytes = fs::read(&path).unwrap();
        (bytes[place..].iter_mut().zip(POLYNOMIAL)).for_each(|(byte, change)| *byte ^= change);
        fs::write(path, bytes).unwrap();
    }
}

/// Writes more than the log keeps to the shard of the key.
async fn fill(node: &Caller) {
    for _ in 0..40 {
        node.put("{key} filler", &"x".repeat(9_000)).await;
    }
}

/// Returns a cluster with so many shards, whose nodes have the value in their tables.
async fn with_value(name: &str, shards: u32) -> Cluster {
    let cluster = Cluster::start_with(name, 3, &SMALL);
    introduced(&cluster).await;
    if shards > 1 {
        let split = ["shard", "split", &shards.to_string(), "--confirm"];
        let output = cluster.sicli().args(split).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let one = Caller::of(&cluster, 0).await.ready().await;
    one.put("key", VALUE).await;
    fill(&one).await;
    for dir in (0..3).map(|at| cluster.data_dir(at)) {
        eventually("a table", async || !tables_with_value(&dir).is_empty()).await;
    }
    cluster.caught_up().await;
    cluster
}

/// Returns such a cluster, whose first node is down and has a wrong value.
pub async fn falsified(name: &str, shards: u32) -> Cluster {
    let mut cluster = with_value(name, shards).await;
    cluster.kill(0);
    falsify(&cluster.data_dir(0));
    cluster
}

async fn has_alarm(node: &Caller, member: Value) -> bool {
    let alarms = node.alarms().await;
    let mut alarms = alarms.as_array().into_iter().flatten();
    alarms.any(|alarm| alarm["alarm"] == "CORRUPT" && alarm["memberID"] == member)
}

async fn assert_repaired(cluster: &Cluster) {
    let two = Caller::of(cluster, 1).await;
    eventually("an alarm", async || has_alarm(&two, json!("1")).await).await;
    for at in cluster.running() {
        assert_eq!(value_at(cluster, at).await, b64(VALUE), "node {}", at + 1);
    }
    let evidence = cluster.data_dir(0).join("evidence");
    assert!(evidence.join("log").is_dir());
    assert!(!cluster.data_dir(1).join("evidence").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_value_is_found_and_replaced() {
    for shards in [1, 2] {
        let mut cluster = falsified(&format!("wrong-value-{shards}"), shards).await;
        cluster.restart(0);
        assert_repaired(&cluster).await;
        let has_restarted = cluster.log(0).contains("this node stops serving");
        assert_eq!(
            has_restarted,
            shards == 1,
            "a data shard starts again alone"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disputed_shard_refuses_requests_until_an_operator_chooses() {
    for shards in [1, 2] {
        let mut cluster = falsified(&format!("dispute-{shards}"), shards).await;
        cluster.kill(2);
        cluster.restart(0);
        let two = Caller::of(&cluster, 1).await;
        eventually("an alarm", async || has_alarm(&two, Value::Null).await).await;
        // The dispute outlasts its processes.
        [0, 1].into_iter().for_each(|at| cluster.kill(at));
        [0, 1].into_iter().for_each(|at| cluster.restart(at));
        let sicli = |at, words: &str| sicli(&cluster, at, &format!("--timeout=2s {words}"));
        eventually("a stale read", async || {
            sicli(1, "get --stale key").1.contains(VALUE)
        })
        .await;
        for words in ["get key", "put key new"] {
            let (is_done, text) = sicli(1, words);
            assert!(!is_done && text.contains("keep-replica"), "{words}: {text}");
        }
        // The key is in the last shard.
        let shard = if shards > 1 { shards } else { 0 };
        let keep = format!("cluster keep-replica node-2 --shard {shard}");
        let (is_done, text) = sicli(0, &keep);
        assert!(!is_done && text.contains("add the address of n2"), "{text}");
        let (is_done, text) = sicli(1, &keep);
        assert!(is_done, "{text}");

        assert_repaired(&cluster).await;
        two.put("key", "new").await;
        eventually("the end of the dispute", async || {
            sicli(1, &keep).1.contains("is not disputed")
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_lags_decides_a_dispute_after_a_snapshot_of_the_wrong_leader() {
    let mut cluster = falsified("dispute-lagger", 1).await;
    cluster.kill(2);
    cluster.restart(0);
    let two = Caller::of(&cluster, 1).await;
    eventually("an alarm", async || has_alarm(&two, Value::Null).await).await;
    let is_logged = async || cluster.log(1).contains("s0 is disputed: n1 has");
    eventually("the digests in the log", is_logged).await;
    // Alarms are the only entries that a disputed shard takes. Their flushes truncate the log.
    let alarm = json!({ "action": "DEACTIVATE", "alarm": "CORRUPT", "memberID": "9" });
    for _ in 0..2_000 {
        two.must("maintenance/alarm", alarm.clone()).await;
    }
    let lead = ["cluster", "transfer-leader", "node-1"];
    let output = cluster.sicli_at(1).args(lead).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    cluster.restart(2);
    assert_repaired(&cluster).await;
    assert!(cluster.log(2).contains("installed a snapshot"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_replaces_no_value_that_its_receiver_has() {
    for shards in [1, 2] {
        let mut cluster = with_value(&format!("contradiction-{shards}"), shards).await;
        cluster.kill(2);
        // After a compaction the leader cannot send only the last changes.
        let one = Caller::of(&cluster, 0).await.ready().await;
        fill(&one).await;
        let read = one.must("kv/range", json!({ "key": b64("key") })).await;
        let compaction = json!({ "revision": read["header"]["revision"], "physical": true });
        one.must("kv/compaction", compaction).await;
        fill(&one).await;
        [0, 1].into_iter().for_each(|at| cluster.kill(at));
        falsify(&cluster.data_dir(0));

        [0, 2].into_iter().for_each(|at| cluster.restart(at));
        let three = Caller::of(&cluster, 2).await;
        eventually("an alarm", async || has_alarm(&three, Value::Null).await).await;
        assert!(
            cluster
                .log(2)
                .contains("n1 has another value than this node")
        );
        // Node 3 is unverified, but cannot have its value from the node that agrees with it.
        cluster.restart(1);
        assert_repaired(&cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_node_has_its_unflushed_values_before_a_snapshot_can_come() {
    let mut cluster = Cluster::start("replay-without-leader", 3);
    let one = Caller::of(&cluster, 0).await.ready().await;
    one.put("key", VALUE).await;
    assert_eq!(value_at(&cluster, 2).await, b64(VALUE));
    let applied = async |cluster: &Cluster| {
        let node = Caller::of(cluster, 2).await;
        let status = node.must("maintenance/status", json!({})).await;
        status["raftAppliedIndex"]
            .as_str()
            .map_or(0, |it| it.parse::<u64>().unwrap())
    };
    let before = applied(&cluster).await;
    [0, 1].into_iter().for_each(|at| cluster.kill(at));
    cluster.signal(2, "-TERM");
    cluster.ended(2).await;
    assert!(tables_with_value(&cluster.data_dir(2)).is_empty());
    cluster.restart(2);
    eventually("the replay", async || applied(&cluster).await >= before).await;
}
