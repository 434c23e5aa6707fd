//! Real processes with several shards.

#![allow(clippy::disallowed_methods, reason = "the tests use processes")]

mod large;
mod operations;
mod placement;
mod split;
mod traffic;

use std::{
    process::Output,
    time::{Duration, Instant},
};

use bytes::Bytes;
use sisyphus::{
    client::{Client, ScanRequest},
    rpc::proto::{
        etcdserverpb::{WatchCreateRequest, WatchResponse},
        mvccpb::KeyValue,
        shards::{Shard, ShardMap},
    },
};

use crate::{
    api::call::{RawCall, connect},
    support::{Cluster, PATIENCE},
};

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
pub async fn await_shards(cluster: &Cluster, shards: usize, voters: usize) {
    for at in cluster.running() {
        let is_complete = |it: &&Shard| it.leader != 0 && it.voters.len() == voters;
        await_map(cluster, at, |map| {
            map.groups.iter().filter(is_complete).count() == shards + 1
        })
        .await;
    }
}

/// Returns the map of a node as soon as this holds for it.
async fn await_map(cluster: &Cluster, at: usize, holds: impl Fn(&ShardMap) -> bool) -> ShardMap {
    let (mut client, began) = (cluster.client_of(at), Instant::now());
    loop {
        match client.shards().await {
            Ok(map) if holds(&map) => return map,
            last => assert!(began.elapsed() < 2 * PATIENCE, "{last:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the data shards in which a member votes.
fn replicas_of(map: &ShardMap, member: u64) -> Vec<u32> {
    let shards = map.groups[1..]
        .iter()
        .filter(|it| it.voters.contains(&member));
    shards.map(|it| it.id).collect()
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

/// Watches all keys from a revision on; 0 for the present.
async fn watch(cluster: &Cluster, at: usize, start_revision: i64) -> RawCall {
    let connection = connect(cluster.address(at).parse().unwrap(), 16 << 20).await;
    let create = WatchCreateRequest {
        key: "k/".into(),
        range_end: "k0".into(),
        start_revision,
        ..WatchCreateRequest::default()
    };
    RawCall::watch(&connection, create).await
}

/// Returns the revisions of the next so many events.
async fn revisions(call: &mut RawCall, events: usize) -> Vec<u64> {
    let mut revisions = Vec::new();
    while revisions.len() < events {
        let events = call.next::<WatchResponse>().await.unwrap().events;
        revisions.extend(
            events
                .into_iter()
                .map(|it| it.kv.unwrap().mod_revision as u64),
        );
    }
    revisions
}
