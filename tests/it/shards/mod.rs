//! Real processes with several shards.

#![allow(clippy::disallowed_methods, reason = "the tests use processes")]

mod operations;
mod split;

use std::{process::Output, time::Duration};

use bytes::Bytes;
use sisyphus::{
    client::{Client, ScanRequest},
    rpc::proto::mvccpb::KeyValue,
};

use crate::support::{Cluster, PATIENCE};

fn run_sicli(cluster: &Cluster, arguments: &str) -> Output {
    let arguments = arguments.split(' ');
    cluster.sicli().args(arguments).output().unwrap()
}

/// Runs `sicli`, and returns what it has printed. It must succeed.
fn sicli(cluster: &Cluster, arguments: &str) -> String {
    let output = run_sicli(cluster, arguments);
    assert!(output.status.success(), "{arguments}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs `sicli`, which must fail with this text.
fn assert_refused(cluster: &Cluster, arguments: &str, text: &str) {
    let output = run_sicli(cluster, arguments);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains(text),
        "{arguments}: {output:?}"
    );
}

/// Starts a cluster with four shards, and waits until every node has them.
async fn sharded(name: &str, size: usize) -> Cluster {
    let cluster = Cluster::start_with(name, size, &["--shards", "4"]);
    await_shards(&cluster, 4, size).await;
    cluster
}

/// Waits until every running node knows a leader of each of so many shards, and so many voters.
async fn await_shards(cluster: &Cluster, shards: usize, voters: usize) {
    let all_know = async {
        for at in cluster.running() {
            let mut client = cluster.client_of(at);
            while !client.shards().await.is_ok_and(|map| {
                let groups = map.groups.iter();
                let complete = groups.filter(|it| it.leader != 0 && it.voters.len() == voters);
                complete.count() == shards + 1
            }) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    };
    tokio::time::timeout(PATIENCE, all_know).await.unwrap();
}

fn key(number: usize) -> Bytes {
    format!("k/{number:05}").into()
}

/// Writes the first so many keys, each with itself as its value.
async fn fill(client: &mut Client, keys: usize) {
    for first in (0..keys).step_by(100) {
        let entries = (first..keys.min(first + 100)).map(|it| (key(it), key(it)));
        client.put_all(entries.collect()).await.unwrap();
    }
}

/// Returns all keys at a revision; 0 for the latest.
async fn all_keys(client: &mut Client, revision: u64) -> Vec<KeyValue> {
    let request = ScanRequest {
        start: "k/".into(),
        end: "k0".into(),
        revision,
        ..ScanRequest::default()
    };
    let page = client.scan(&request).await.unwrap();
    assert_eq!((page.count, page.more), (page.kvs.len() as u64, false));
    page.kvs
}
