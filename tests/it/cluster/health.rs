//! Writes that fail are critical, also while there is a leader and all members are heard.

use std::time::Duration;

use sisyphus::{
    config::Limits,
    env::task::{sleep, timeout},
    gateway::Gateway,
    types::NodeId,
};

use super::harness::{Cluster, PATIENCE, put, write_with_retries};
use crate::support;

/// Returns the causes of the critical findings of a node.
fn critical(gateway: &Gateway) -> Vec<String> {
    let findings = gateway
        .known_health(Default::default())
        .findings
        .into_iter();
    let critical = findings.filter(|it| it.severity.to_string() == "critical");
    critical.map(|it| it.cause).collect()
}

/// Repeats a step until a node has a critical finding with this text.
async fn await_critical(gateway: &Gateway, text: &str, step: impl AsyncFn()) {
    let found = async {
        while !critical(gateway).iter().any(|it| it.contains(text)) {
            step().await;
        }
    };
    let found = timeout(support::PATIENCE, found).await;
    assert!(found.is_ok(), "{text}: {:?}", critical(gateway));
}

#[tokio::test]
async fn a_node_whose_forwarded_writes_are_lost_is_critical_until_one_succeeds() {
    let limits = Limits {
        tick_ms: 100,
        ..Limits::default()
    };
    let cluster = Cluster::new(3, limits).await;
    let follower = cluster.leader().await.0 % 3 + 1;
    let gateway = cluster.at(follower);
    write_with_retries(gateway, "key", "small").await;
    (cluster.net.frame_bytes_max.lock()).insert(NodeId(follower), 1_400);
    // The caller leaves before the deadline of its write.
    let give_up = async || {
        let context = gateway.context(PATIENCE);
        let write = gateway.write(put("key", &"x".repeat(4_000)), &context);
        let _ = timeout(Duration::from_secs(1), write).await;
    };
    await_critical(gateway, "all writes to the cluster through", give_up).await;

    cluster.net.frame_bytes_max.lock().clear();
    write_with_retries(gateway, "key", "again").await;
    assert_eq!(critical(gateway), [""; 0]);
}

#[tokio::test]
async fn a_leader_whose_disk_hangs_is_critical_without_further_writes() {
    let cluster = Cluster::new(1, Limits::default()).await;
    let gateway = cluster.at(1);
    write_with_retries(gateway, "key", "before").await;
    cluster.stalled.lock().insert(NodeId(1));
    let context = gateway.context(Duration::from_secs(1));
    assert!(gateway.write(put("key", "lost"), &context).await.is_err());
    let pause = async || sleep(Duration::from_millis(100)).await;
    await_critical(gateway, "the cluster", pause).await;

    cluster.stalled.lock().clear();
    write_with_retries(gateway, "key", "after").await;
    assert_eq!(critical(gateway), [""; 0]);
}
