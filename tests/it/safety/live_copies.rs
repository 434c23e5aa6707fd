//! Nodes that start on copies which were made while they ran, in the order of `rsync`.

#![expect(clippy::disallowed_methods, reason = "the tests copy real files")]

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{Caller, b64, eventually, identity::filled, value_at};
use crate::{shards::await_shards, support::Cluster};

/// The record of the log's durable end, from cluster version 6 on.
const LOG_END: &str = "log/0000000000000000.end";

/// Returns the files below a directory, in the order of their names.
fn files(dir: &Path) -> Vec<PathBuf> {
    let mut all = Vec::new();
    for path in fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()) {
        match path.is_dir() {
            true => all.extend(files(&path)),
            false => all.push(path),
        }
    }
    all.sort();
    all
}

/// Writes until the record of a node's durable end exists, and has changed.
async fn advance_log(writer: &Caller, data_dir: &Path) {
    let record = || fs::read(data_dir.join(LOG_END)).ok();
    let before = record();
    eventually("the end of the log is recorded", async || {
        writer.put("counter", "more").await;
        record() != before
    })
    .await;
}

/// Lists a node's directory, and then copies its files. Awaits `after_each` with each path. Returns the copy.
async fn copy_running(data_dir: &Path, mut after_each: impl AsyncFnMut(&Path)) -> PathBuf {
    let copy = data_dir.with_extension("copy");
    for path in files(data_dir) {
        let target = copy.join(path.strip_prefix(data_dir).unwrap());
        fs::create_dir_all(target.parent().unwrap()).unwrap();
        if let Err(error) = fs::copy(&path, target) {
            assert!(!path.exists(), "{}: {error}", path.display());
        }
        after_each(&path).await;
    }
    copy
}

/// Starts all nodes again on these copies. Panics unless each has the old value and accepts a write.
async fn assert_copies_serve(cluster: &mut Cluster, copies: Vec<PathBuf>) {
    let nodes = 0..copies.len();
    for (at, copy) in copies.into_iter().enumerate() {
        cluster.wipe(at);
        fs::rename(copy, cluster.data_dir(at)).unwrap();
    }
    nodes.clone().for_each(|at| cluster.restart(at));
    for at in nodes {
        assert_eq!(value_at(cluster, at).await, b64("old"));
        Caller::of(cluster, at).await.put("after", "copy").await;
        assert!(
            !cluster.log(at).contains("is corrupt"),
            "{}",
            cluster.log(at)
        );
    }
}

async fn assert_live_copies_serve(mut cluster: Cluster) {
    let writer = Caller::of(&cluster, 0).await.ready().await;
    let mut copies = Vec::new();
    for at in cluster.running() {
        let dir = cluster.data_dir(at);
        advance_log(&writer, &dir).await;
        copies.push(copy_running(&dir, async |_| advance_log(&writer, &dir).await).await);
    }
    assert_copies_serve(&mut cluster, copies).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_starts_on_its_live_copy() {
    assert_live_copies_serve(filled("live-copy-one", 1, &[]).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_start_on_their_live_copies() {
    assert_live_copies_serve(filled("live-copy-three", 3, &[]).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_shards_starts_on_its_live_copy() {
    let cluster = filled("live-copy-shards", 1, &["--shards", "2"]).await;
    await_shards(&cluster, 2, 1).await;
    assert_live_copies_serve(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_on_a_copy_whose_manifest_is_ahead_of_its_tables() {
    let mut cluster = filled("live-copy-flush", 1, &["--limit=memtable_bytes=262144"]).await;
    let writer = Caller::of(&cluster, 0).await.ready().await;
    let dir = cluster.data_dir(0);
    advance_log(&writer, &dir).await;
    let manifest = || fs::read(dir.join("shard-0/manifest")).unwrap();
    let listed = manifest();
    let flush_after_log = async |path: &Path| {
        if path.extension().is_some_and(|it| it == "wal") {
            eventually("a table is flushed", async || {
                writer.put("filler", &"x".repeat(50_000)).await;
                manifest() != listed
            })
            .await;
        }
    };
    let copy = copy_running(&dir, flush_after_log).await;
    assert_copies_serve(&mut cluster, vec![copy]).await;
    let is_logged = async || cluster.log(0).contains("the newest tables in `shard-0`");
    eventually("the node warns", is_logged).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_on_the_sample_of_cluster_version_6() {
    let cluster = Cluster::start_on_sample("cluster-version-6");
    assert_eq!(value_at(&cluster, 0).await, b64("sample"));
    let node = Caller::of(&cluster, 0).await;
    advance_log(&node, &cluster.data_dir(0)).await;
    let log = files(&cluster.data_dir(0).join("log"));
    assert!(log[1..].iter().all(|it| it.extension().unwrap() == "wal"));
}
