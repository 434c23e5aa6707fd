//! Full disks: of all nodes, and of one.

use std::time::Duration;

use sisyphus::{
    config::Limits,
    env::MemDisk,
    gateway::{Consistency, Gateway},
    machine::{KeyRange, Op, RangeEnd, Txn},
    node::RequestError,
    rng::Rng,
    types::NodeId,
};

use crate::cluster::harness::*;

/// The capacity of small disks in bytes.
const CAPACITY: u64 = 4 << 20;

/// Returns a value of 8 KB that cannot be compressed.
fn noise(number: usize) -> String {
    let mut rng = Rng::new(number as u64);
    (0..500)
        .map(|_| format!("{:016x}", rng.next_u64()))
        .collect()
}

/// Writes numbered keys until a put is refused for lack of space. Returns their number.
async fn fill(gateway: &Gateway) -> usize {
    for number in 0.. {
        let txn = put(&format!("fill/{number:05}"), &noise(number));
        match gateway.write(txn, &gateway.context(PATIENCE)).await {
            Ok(_) => {}
            Err(RequestError::NoSpace) => return number,
            Err(error) => panic!("after {number} puts: {error}"),
        }
    }
    unreachable!("the disks are finite")
}

/// Returns a transaction that deletes all keys of [`fill`].
fn delete_all() -> Txn {
    let keys = KeyRange {
        start: "fill/".into(),
        end: RangeEnd::Before("fill0".into()),
    };
    Txn {
        success: vec![Op::Delete {
            keys,
            want_previous: false,
        }],
        ..Txn::default()
    }
}

/// Waits until `is_done` returns true.
async fn wait_until(what: &str, mut is_done: impl AsyncFnMut() -> bool) {
    let done = async {
        while !is_done().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let done = tokio::time::timeout(2 * PATIENCE, done).await;
    done.unwrap_or_else(|_| panic!("{what}"));
}

#[tokio::test]
async fn deletions_free_the_space_that_refused_puts_lack() {
    for nodes in [1, 3] {
        let limits = Limits {
            memtable_bytes: 16 << 10,
            table_bytes: 16 << 10,
            ..Limits::test_min()
        };
        let cluster = Cluster::new(nodes, limits).await;
        let disks = cluster.disks.values();
        disks.for_each(|disk| disk.set_capacity(Some(CAPACITY)));
        wait_until("the nodes know the size of their disks", async || {
            let mut nodes = (1..=nodes).map(|id| cluster.at(id).status().disk);
            nodes.all(|disk| disk.total_bytes == Some(CAPACITY))
        })
        .await;
        let gateway = cluster.at(nodes);
        let written = fill(gateway).await;
        assert!(written > 100, "{written} puts fit");
        for id in 1..=nodes {
            assert_eq!(value(cluster.at(id), "fill/00000").await, Some(noise(0)));
        }
        for round in 0..2 {
            let context = || gateway.context(PATIENCE);
            let deleted = gateway.write(delete_all(), &context()).await;
            let revision = deleted.expect("a deletion needs no space").reply.revision;
            let compacted = gateway.compact(revision, false, &context()).await;
            compacted.expect("a compaction needs no space");
            wait_until("the space is free again", async || {
                let is_free = |disk: &MemDisk| disk.used_bytes() < CAPACITY / 2;
                let status = gateway.status();
                cluster.disks.values().all(is_free) && status.shards[0].low_on_space.is_empty()
            })
            .await;
            let again = fill(gateway).await;
            assert!(
                again > written / 2,
                "round {round}: {written} puts fit at first, then {again}"
            );
        }
    }
}

#[tokio::test]
async fn a_node_with_a_full_disk_stays_up_and_catches_up_when_there_is_space() {
    let mut cluster = Cluster::new(3, Limits::test_min()).await;
    write(cluster.at(1), "before", "v").await;
    // Another program fills the disk of the leader.
    let full = cluster.leader().await;
    let disk = cluster.disks[&full].clone();
    disk.set_capacity(Some(disk.used_bytes()));
    for number in 0..200 {
        let at = 1 + number % 3;
        write_with_retries(cluster.at(at), &format!("k{number}"), &"v".repeat(500)).await;
    }
    let leader = cluster.leader().await;
    assert_ne!(leader, full, "a leader needs a disk");
    for id in 1..=3 {
        assert_eq!(value(cluster.at(id), "before").await.as_deref(), Some("v"));
        assert_eq!(value(cluster.at(id), "k199").await, Some("v".repeat(500)));
    }
    let status = cluster.gateways[&full].status();
    assert_eq!(status.failure, None);
    assert!(status.disk.is_low && status.shards[0].raft.is_stalled);
    assert!(
        cluster.gateways[&leader].status().shards[0]
            .low_on_space
            .contains(&full)
    );

    // The leader does not execute this read.
    let gateway = &cluster.gateways[&full];
    let (key, context) = (
        [("k199".into(), true)],
        gateway.context(Duration::from_millis(200)),
    );
    let read = gateway.read_keys(&key, Consistency::Linearizable, &context);
    let error = read.await.map(drop).unwrap_err().to_string();
    assert!(error.contains("the disk of this node is full"), "{error}");

    disk.set_capacity(None);
    wait_until("the node catches up", async || {
        let revision = |id: NodeId| cluster.gateways[&id].status().shards[0].revision;
        revision(full) == revision(leader)
    })
    .await;
    // What it has acknowledged is on its disk.
    cluster.power_loss(full);
    cluster.start(full).await;
    let gateway = &cluster.gateways[&full];
    assert_eq!(value(gateway, "k199").await, Some("v".repeat(500)));
}
