//! Tests with real processes that fail under load. No acknowledged write is lost, and the history of the
//! clients is linearizable.

use std::{
    process::{Child, Output, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use crate::support::{Cluster, PATIENCE};
use bytes::Bytes;
use serde_json::Value;
use sisyphus::{
    client::Client,
    env::{
        Clock,
        task::{JoinHandle, spawn},
    },
};

/// Number of writes to wait for before the first event and after each one, to show that the cluster serves.
const WRITES: usize = 50;

/// Writes numbered keys, each once, and counts the acknowledged ones.
struct SequentialWriter {
    stop: Arc<AtomicBool>,
    written: Arc<std::sync::atomic::AtomicUsize>,
    writer: JoinHandle<()>,
}

fn numbered_key(number: usize) -> Bytes {
    Bytes::from(format!("numbered/{number:06}"))
}

impl SequentialWriter {
    fn start(mut client: Client) -> SequentialWriter {
        let stop = Arc::new(AtomicBool::new(false));
        let written = Arc::new(std::sync::atomic::AtomicUsize::new(0));
        let (stopped, count) = (stop.clone(), written.clone());
        let writer = spawn(async move {
            while !stopped.load(Ordering::Relaxed) {
                let key = numbered_key(count.load(Ordering::Relaxed));
                // The client retries until the write is acknowledged; an error fails the test.
                client
                    .put(key.clone(), key)
                    .await
                    .expect("the write is acknowledged");
                count.fetch_add(1, Ordering::Relaxed);
            }
        });
        SequentialWriter {
            stop,
            written,
            writer,
        }
    }

    fn written(&self) -> usize {
        self.written.load(Ordering::Relaxed)
    }

    /// Waits for `more` acknowledged writes. Returns the time in milliseconds, an upper bound of the longest gap.
    async fn wait_for_more(&self, more: usize) -> u64 {
        let clock = Clock::system();
        let target = self.written() + more;
        while self.written() < target {
            assert!(!self.writer.is_finished(), "the writer failed");
            assert!(
                clock.now_us() < PATIENCE.as_micros() as u64,
                "no writes are acknowledged"
            );
            clock.sleep(std::time::Duration::from_millis(2)).await;
        }
        clock.now_us() / 1_000
    }

    async fn stop(self) -> usize {
        self.stop.store(true, Ordering::Relaxed);
        self.writer.await.expect("the writer succeeds");
        self.written.load(Ordering::Relaxed)
    }
}

/// Asserts that every node returns all acknowledged writes.
async fn assert_all_present(cluster: &Cluster, written: usize) {
    for at in cluster.running() {
        let mut client = cluster.client(at);
        for number in 0..written {
            let key = numbered_key(number);
            let got = client.get(key.clone(), false).await.unwrap();
            let value = got.kv.map(|kv| kv.value);
            assert_eq!(value, Some(key), "an acknowledged write is lost");
        }
    }
}

fn start_load(cluster: &Cluster, history: &str, duration: &str) -> Child {
    let load = [
        "workload",
        "--duration",
        duration,
        "--clients",
        "8",
        "--keys",
        "20",
    ];
    let mix = [
        "--deletes",
        "0.1",
        "--compares",
        "0.3",
        "--value-bytes",
        "16",
    ];
    cluster
        .sicli()
        .args(load)
        .args(mix)
        .args(["--timeout", "10s", "--record", history])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

fn text(output: &Output) -> String {
    let parts = [&output.stdout[..], &output.stderr[..]].concat();
    String::from_utf8_lossy(&parts).into_owned()
}

/// Waits for the end of the load. Asserts that no acknowledged write is lost and that the history is
/// linearizable.
async fn assert_nothing_lost(
    cluster: &Cluster,
    load: Child,
    writer: SequentialWriter,
    history: &str,
) {
    let load = load.wait_with_output().unwrap();
    assert!(load.status.success(), "{}", text(&load));
    let written = writer.stop().await;
    cluster.caught_up().await;
    assert_all_present(cluster, written).await;
    let checked = cluster.sicli().args(["check", history]).output().unwrap();
    println!("{written} writes; {}{}", text(&load), text(&checked));
    assert_eq!(checked.status.code(), Some(0), "{}", text(&checked));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_leader_is_replaced_without_losing_acknowledged_writes() {
    let mut cluster = Cluster::start("killed_leader", 3);
    let leader = cluster.leader().await;
    let history = cluster.dir().join("history.jsonl").display().to_string();
    let load = start_load(&cluster, &history, "12s");
    let writer = SequentialWriter::start(cluster.client(0));
    writer.wait_for_more(WRITES).await;

    cluster.kill(leader);
    let took_ms = writer.wait_for_more(WRITES).await;
    println!("{WRITES} writes were acknowledged within {took_ms} ms of the kill");
    assert_ne!(cluster.leader().await, leader);
    cluster.restart(leader);
    writer.wait_for_more(WRITES).await;

    assert_nothing_lost(&cluster, load, writer, &history).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_recovers_all_data_after_all_nodes_were_killed() {
    let mut cluster = Cluster::start("killed_cluster", 3);
    cluster.leader().await;
    let writer = SequentialWriter::start(cluster.client(0));
    for _ in 0..2 {
        writer.wait_for_more(WRITES).await;
        (0..3).for_each(|at| cluster.kill(at));
        (0..3).for_each(|at| cluster.restart(at));
    }
    writer.wait_for_more(WRITES).await;
    let written = writer.stop().await;
    assert_all_present(&cluster, written).await;
}

/// Returns the members as `sicli` reports them.
fn members(cluster: &Cluster) -> Vec<Value> {
    let command = ["cluster", "members", "--output", "json"];
    let output = cluster.sicli().args(command).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    let all: Value = serde_json::from_slice(&output.stdout).unwrap();
    all["members"].as_array().unwrap().clone()
}

/// Waits until a member with this name and an id other than `not` is a voter. Returns its id.
async fn wait_for_voter(cluster: &Cluster, name: &str, not: u64) -> u64 {
    let clock = Clock::system();
    loop {
        let all = members(cluster);
        let ours = |member: &&Value| {
            member["name"] == name && member["learner"] == false && member["id"] != not
        };
        if let Some(member) = all.iter().find(ours) {
            return member["id"].as_u64().unwrap();
        }
        assert!(clock.now_us() < PATIENCE.as_micros() as u64, "{all:?}");
        clock.sleep(std::time::Duration::from_millis(100)).await;
    }
}

fn sicli_cluster(cluster: &Cluster, words: &[&str]) {
    let output = cluster.sicli().arg("cluster").args(words).output().unwrap();
    println!("cluster {words:?}: {}", text(&output));
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_added_removed_and_replaced_under_load_without_data_loss() {
    let mut cluster = Cluster::start("members", 3);
    cluster.leader().await;
    let history = cluster.dir().join("history.jsonl").display().to_string();
    let load = start_load(&cluster, &history, "20s");
    let writer = SequentialWriter::start(cluster.client(0));
    writer.wait_for_more(WRITES).await;

    let fourth = cluster.reserve_node();
    let peer = cluster.peer(fourth).to_owned();
    sicli_cluster(&cluster, &["add", "node-4", &peer]);
    cluster.restart(fourth);
    assert_eq!(wait_for_voter(&cluster, "node-4", 0).await, 4);
    writer.wait_for_more(WRITES).await;

    let leader = cluster.leader().await;
    sicli_cluster(&cluster, &["remove", &format!("node-{}", leader + 1)]);
    assert_eq!(cluster.ended(leader).await, Some(1));
    assert!(cluster.log(leader).contains("was removed from the cluster"));
    writer.wait_for_more(WRITES).await;
    assert_ne!(cluster.leader().await, leader);

    // An initial member, which would form a new cluster if the others did not recognise its lost disk.
    let wiped = cluster.running()[0];
    let before = wiped as u64 + 1;
    cluster.wipe(wiped);
    writer.wait_for_more(WRITES).await;
    cluster.restart(wiped);
    let after = wait_for_voter(&cluster, &format!("node-{before}"), before).await;
    assert!(after > 4, "id {after} was reused");
    let ids: Vec<u64> = members(&cluster)
        .iter()
        .flat_map(|m| m["id"].as_u64())
        .collect();
    assert!(!ids.contains(&before) && ids.len() == 3, "{ids:?}");
    writer.wait_for_more(WRITES).await;

    // The id in the data directory takes precedence over the configuration.
    cluster.kill(wiped);
    cluster.restart(wiped);
    sicli_cluster(&cluster, &["transfer-leader", &format!("node-{before}")]);
    assert_eq!(cluster.leader().await, wiped);
    writer.wait_for_more(WRITES).await;

    assert_nothing_lost(&cluster, load, writer, &history).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_initial_member_with_a_lost_disk_is_rejected_after_a_full_restart() {
    let mut cluster = Cluster::start("lost_disk", 3);
    cluster.leader().await;
    crate::support::introduced(&cluster).await;
    let writer = SequentialWriter::start(cluster.client(0));
    writer.wait_for_more(WRITES).await;
    let written = writer.stop().await;

    (0..3).for_each(|at| cluster.kill(at));
    cluster.wipe(0);
    cluster.restart(0);
    // No other node responds, so it assumes that the cluster is new. Together with a lagging node it would form
    // a majority.
    while cluster.log(0).matches("serving").count() < 2 {
        let pause = std::time::Duration::from_millis(20);
        Clock::system().sleep(pause).await;
    }
    cluster.restart(1);
    while !cluster.log(0).contains("rejects this node") {
        let pause = std::time::Duration::from_millis(20);
        Clock::system().sleep(pause).await;
    }
    let leaders = cluster.statuses().await.unwrap_or_default();
    assert!(
        leaders.iter().all(|status| status.leader == 0),
        "{leaders:?}"
    );

    // It stops once a majority of the members knows better.
    cluster.restart(2);
    assert_eq!(cluster.ended(0).await, Some(1));
    assert!(
        cluster.log(0).contains("has lost its disk"),
        "{}",
        cluster.log(0)
    );
    cluster.leader().await;
    assert_all_present(&cluster, written).await;
    cluster.wipe(0);
    cluster.restart(0);
    assert!(wait_for_voter(&cluster, "node-1", 1).await > 3);
}
