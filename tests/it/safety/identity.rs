//! Nodes that have lost a part of their disk, or all of it, and those of a cluster that was replaced.

#![expect(clippy::disallowed_methods, reason = "a test shortens a log")]

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use sisyphus::env::task::sleep;

use super::{Caller, b64, eventually, value_at};
use crate::support::{Cluster, introduced};

/// Returns a cluster whose nodes all have the value "old".
pub(super) async fn filled(name: &str, size: usize, arguments: &[&str]) -> Cluster {
    let cluster = Cluster::start_with(name, size, arguments);
    introduced(&cluster).await;
    let node = Caller::of(&cluster, 0).await.ready().await;
    node.put("key", "old").await;
    for at in 0..size {
        assert_eq!(value_at(&cluster, at).await, b64("old"));
    }
    cluster
}

pub(super) async fn stop(cluster: &mut Cluster, at: usize) {
    cluster.signal(at, "-TERM");
    assert_eq!(cluster.ended(at).await, Some(0));
}

/// Removes the newest segment that contains a text, and all later ones.
fn remove_segments_from(cluster: &Cluster, at: usize, text: &str) {
    let files = fs::read_dir(cluster.data_dir(at).join("log")).unwrap();
    let mut paths = Vec::from_iter(files.map(|file| file.unwrap().path()));
    paths.retain(|path| path.extension().is_some_and(|it| it == "wal"));
    paths.sort();
    while let Some(path) = paths.pop() {
        let has_text = String::from_utf8_lossy(&fs::read(&path).unwrap()).contains(text);
        fs::remove_file(path).unwrap();
        if has_text {
            return;
        }
    }
    panic!("no segment contains {text}");
}

/// Flips a bit of a text in the log. Returns its segment, with the new contents.
pub(super) fn damage_log(data_dir: &Path, text: &[u8]) -> (PathBuf, Vec<u8>) {
    for file in fs::read_dir(data_dir.join("log")).unwrap() {
        let path = file.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        if let Some(offset) = bytes.windows(text.len()).position(|found| found == text) {
            bytes[offset] ^= 1;
            fs::write(&path, &bytes).unwrap();
            return (path, bytes);
        }
    }
    panic!("no segment contains the text");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_node_of_a_grown_cluster_does_not_bootstrap_again() {
    let mut cluster = filled("first-node-wiped", 1, &[]).await;
    for _ in 0..2 {
        let at = cluster.reserve_node();
        cluster.restart(at);
        assert_eq!(value_at(&cluster, at).await, b64("old"));
    }
    cluster.wipe(0);
    cluster.restart(0);
    assert_ne!(cluster.ended(0).await, Some(0));
    let log = cluster.log(0);
    assert!(
        log.contains("another data directory") && log.contains("--join"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn former_members_stop_for_good_when_they_reach_the_survivor() {
    let mut cluster = filled("forced-then-return", 3, &[]).await;
    (0..3).for_each(|at| cluster.kill(at));
    let mut force = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
    force.args(["force-new-cluster", "--discard-other-members"]);
    let output = force.args(cluster.arguments(0)).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    cluster.restart(0);
    assert_eq!(value_at(&cluster, 0).await, b64("old"));
    for is_survivor_up in [true, false] {
        if !is_survivor_up {
            cluster.kill(0);
        }
        (1..3).for_each(|at| cluster.restart(at));
        for at in 1..3 {
            assert_ne!(cluster.ended(at).await, Some(0));
            assert!(cluster.log(at).contains("the cluster was replaced"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn another_cluster_at_the_address_of_one_member_stops_no_node() {
    let mut cluster = filled("visited", 3, &[]).await;
    (1..3).for_each(|at| cluster.kill(at));
    let mut other = cluster.moved("visiting", &[0, 2]);
    (0..3).for_each(|at| other.restart(at));
    let is_rejected = async || cluster.log(0).contains("n3 rejects this node");
    eventually("the node calls both strangers", is_rejected).await;
    // A dismissed node would stop after one second.
    sleep(Duration::from_secs(3)).await;
    cluster.assert_all_run();
    cluster.restart(2);
    assert_eq!(value_at(&cluster, 0).await, b64("old"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_segment_is_restored_by_a_leader_and_stops_a_single_node() {
    for size in [3, 1] {
        let mut cluster = filled(&format!("lost-segment-{size}"), size, &[]).await;
        // Each start begins a segment.
        stop(&mut cluster, 0).await;
        cluster.restart(0);
        let node = Caller::of(&cluster, 0).await.ready().await;
        node.put("key", "the newest value").await;
        assert_eq!(value_at(&cluster, 0).await, b64("the newest value"));
        stop(&mut cluster, 0).await;
        remove_segments_from(&cluster, 0, "the newest value");
        cluster.restart(0);
        if size == 1 {
            assert_ne!(cluster.ended(0).await, Some(0));
            assert!(cluster.log(0).contains("--skip-damaged-entries"));
        } else {
            assert_eq!(value_at(&cluster, 0).await, b64("the newest value"));
            assert!(cluster.log(0).contains("its end is missing"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_continues_in_a_salvaged_copy_without_its_damaged_entry() {
    let mut cluster = filled("salvage", 1, &[]).await;
    let node = Caller::of(&cluster, 0).await;
    node.put("other", "a value that rots").await;
    node.put("key", "new").await;
    let original = cluster.data_dir(0);
    let copy = original.with_extension("copy");
    let arguments = cluster.arguments(0);
    let salvage = |to: &Path| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
        command.args(["salvage", "--to"]).arg(to).args(&arguments);
        command.output().unwrap()
    };
    assert!(!salvage(&copy).status.success(), "the node runs");
    assert!(!copy.exists());
    stop(&mut cluster, 0).await;
    let (segment, damaged) = damage_log(&original, b"a value that rots");

    let output = salvage(&copy);
    assert!(output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("whose writes are lost"));
    for used in [&copy, &original, &original.join("log/copy")] {
        assert!(!salvage(used).status.success(), "{used:?}");
    }
    assert!(fs::read(segment).unwrap() == damaged);
    fs::remove_dir_all(&original).unwrap();
    fs::rename(&copy, &original).unwrap();
    cluster.restart(0);
    assert_eq!(value_at(&cluster, 0).await, b64("new"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_state_directory_is_replaced_by_a_snapshot() {
    let small = [
        "--limit=memtable_bytes=65536",
        "--limit=log_entries_kept=10",
        "--limit=log_bytes_kept=16384",
    ];
    let mut cluster = filled("lost-state", 3, &small).await;
    let node = Caller::of(&cluster, 0).await;
    for number in 0..100 {
        node.put(&number.to_string(), &"x".repeat(9_000)).await;
    }
    stop(&mut cluster, 0).await;
    fs::remove_dir_all(cluster.data_dir(0).join("shard-0")).unwrap();
    cluster.restart(0);
    eventually("a snapshot", async || {
        cluster
            .log(0)
            .contains("a snapshot has replaced the damaged state")
    })
    .await;
    assert_eq!(value_at(&cluster, 0).await, b64("old"));
}
