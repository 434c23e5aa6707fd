//! Reads and writes while nodes fail.

use std::time::Duration;

use sisyphus::{
    config::Limits,
    gateway::{Consistency, Gateway, SHARD, WriteReply},
    machine::{Command, Request},
    node::{RequestError, WriteResult},
    types::{NodeId, RequestId, WriteIdentity},
};
use sisyphus_machine::COMMAND_BYTES_MAX;
use tokio::task::JoinSet;

use crate::cluster::harness::*;

#[tokio::test]
async fn a_write_through_any_node_is_visible_through_every_node() {
    let cluster = Cluster::new(3, Limits::test_min()).await;
    for writer in 1..=3 {
        let text = format!("by {writer}");
        write(cluster.at(writer), "k", &text).await;
        for reader in 1..=3 {
            assert_eq!(value(cluster.at(reader), "k").await.as_ref(), Some(&text));
        }
    }
}

#[tokio::test]
async fn a_single_node_keeps_its_data_after_a_power_failure() {
    let mut cluster = Cluster::new(1, Limits::test_min()).await;
    write(cluster.at(1), "k", "v").await;
    cluster.power_loss(NodeId(1));
    cluster.start(NodeId(1)).await;
    assert_eq!(value(cluster.at(1), "k").await.as_deref(), Some("v"));
    assert_eq!(value(cluster.at(1), "absent").await, None);
}

#[tokio::test]
async fn a_failed_leader_is_replaced_without_losing_acknowledged_writes() {
    let mut cluster = Cluster::new(3, Limits::test_min()).await;
    for round in 0..3 {
        for key in 0..20 {
            write(cluster.at(1 + key % 3), &format!("{round}-{key}"), "v").await;
        }
        let leader = cluster.leader().await;
        cluster.power_loss(leader);
        let other = cluster.leader().await;
        write(&cluster.gateways[&other], &format!("{round}-after"), "v").await;
        cluster.start(leader).await;
        for id in 1..=3 {
            for key in 0..20 {
                let found = value(cluster.at(id), &format!("{round}-{key}")).await;
                assert_eq!(
                    found.as_deref(),
                    Some("v"),
                    "round {round}, key {key}, node {id}"
                );
            }
        }
    }
}

#[tokio::test]
async fn a_power_failure_of_all_nodes_loses_no_acknowledged_write() {
    let mut cluster = Cluster::new(3, Limits::test_min()).await;
    for key in 0..200 {
        write(
            cluster.at(1 + key % 3),
            &format!("k{key}"),
            &format!("v{key}"),
        )
        .await;
    }
    (1..=3).for_each(|id| cluster.power_loss(NodeId(id)));
    for id in 1..=3 {
        cluster.start(NodeId(id)).await;
    }
    for key in 0..200 {
        let found = value(cluster.at(1 + key % 3), &format!("k{key}")).await;
        assert_eq!(found, Some(format!("v{key}")));
    }
}

#[tokio::test]
async fn a_node_that_lags_too_far_catches_up_by_snapshot() {
    let mut cluster = Cluster::new(3, Limits::test_min()).await;
    let leader = cluster.leader().await;
    let away = NodeId(1 + leader.0 % 3);
    cluster.power_loss(away);
    for key in 0..300 {
        write(
            &cluster.gateways[&leader],
            &format!("k{key:03}"),
            &"v".repeat(100),
        )
        .await;
    }
    let first = cluster.gateways[&leader].status().shards[0].raft.first;
    assert!(
        first > 100,
        "the log must be truncated for this test; it begins at {first}"
    );
    cluster.start(away).await;
    for key in [0, 150, 299] {
        let found = value(&cluster.gateways[&away], &format!("k{key:03}")).await;
        assert_eq!(found, Some("v".repeat(100)));
    }
    cluster.power_loss(away);
    cluster.start(away).await;
    assert_eq!(
        value(&cluster.gateways[&away], "k000").await,
        Some("v".repeat(100))
    );
}

#[tokio::test]
async fn a_minority_rejects_requests_without_effect() {
    let mut cluster = Cluster::new(3, Limits::test_min()).await;
    let leader = cluster.leader().await;
    let others: Vec<NodeId> = cluster
        .disks
        .keys()
        .copied()
        .filter(|id| *id != leader)
        .collect();
    let alone = others[0];
    cluster.gateways[&alone].clone().catch_up().await;
    cluster.power_loss(leader);
    cluster.power_loss(others[1]);
    // Wait until the node has noticed the loss of its leader.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let gateway = &cluster.gateways[&alone];
    let context = gateway.context(Duration::from_secs(1));
    let error = gateway.write(put("k", "v"), &context).await.unwrap_err();
    assert!(matches!(error, RequestError::Unavailable(_)), "{error:?}");
    let context = gateway.context(Duration::from_secs(1));
    let read = gateway
        .read(get("k"), Consistency::Linearizable, &context)
        .await;
    assert!(
        matches!(read, Err(RequestError::Unavailable(_))),
        "{read:?}"
    );
    assert!(
        gateway
            .read(get("k"), Consistency::Stale(0), &gateway.context(PATIENCE))
            .await
            .is_ok()
    );
}

/// Writes a key as the first request of a client whose session began after entry 1.
async fn write_once(gateway: Gateway, client: u64, key: &str, value: &str) -> WriteReply {
    let sequence = 1;
    let identity = WriteIdentity {
        id: RequestId { client, sequence },
        session_start: 1,
    };
    let context = gateway.context(PATIENCE).identified_by(Some(identity));
    gateway.write(put(key, value), &context).await.unwrap()
}

#[tokio::test]
async fn a_request_retried_after_thousands_of_sessions_is_applied_once() {
    let cluster = Cluster::new(3, Limits::test_min()).await;
    let first = write_once(cluster.at(1).clone(), 5, "k", "first").await;
    write(cluster.at(2), "k", "second").await;
    for batch in 0..42 {
        let mut clients = JoinSet::new();
        for number in 0..100 {
            let (gateway, client) = (cluster.at(2).clone(), 1_000 + 100 * batch + number);
            clients.spawn(async move { write_once(gateway, client, "other", "").await });
        }
        clients.join_all().await;
    }
    let retried = write_once(cluster.at(3).clone(), 5, "k", "first").await;
    assert_eq!(first.reply, retried.reply);
    assert_eq!(value(cluster.at(1), "k").await.as_deref(), Some("second"));
}

#[tokio::test]
async fn no_group_proposes_a_command_that_is_too_large() {
    let cluster = Cluster::new(1, Limits::default()).await;
    let gateway = cluster.at(1);
    let node = cluster.net.nodes.lock()[&NodeId(1)].clone();
    let large = Request::Txn(put("k", &"v".repeat(COMMAND_BYTES_MAX)));
    let large = Command::anonymous(large).encode();
    let assert_refused = async |shard| {
        write(gateway, "k", "before").await;
        let result = node.write(shard, large.clone(), u64::MAX).await.unwrap();
        let is_refused = matches!(&result, WriteResult::NotDone(why) if why.contains("too large"));
        assert!(is_refused, "{result:?}");
        assert_eq!(value(gateway, "k").await.as_deref(), Some("before"));
        write(gateway, "k", "after").await;
    };
    assert_refused(SHARD).await;
    gateway.split(2, &gateway.context(PATIENCE)).await.unwrap();
    while node.data_shards().is_none() {
        write(gateway, "k", "during").await;
    }
    assert_refused(gateway.shard_of_key(b"k")).await;
}
