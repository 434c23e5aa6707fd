//! Repair of Raft logs that are damaged, or have lost synced entries without notice.

use sisyphus::{
    config::Limits,
    env::{Disk, MemDisk},
    types::NodeId,
};

use crate::cluster::harness::*;

/// Flips a bit in the record that contains `text`.
async fn damage(disk: &MemDisk, text: &str) {
    for name in disk.list("log").await.unwrap() {
        let file = format!("log/{name}");
        let bytes = disk.contents(&file);
        let mut windows = bytes.windows(text.len());
        if let Some(at) = windows.position(|window| window == text.as_bytes()) {
            return disk.flip_bit(&file, at);
        }
    }
    panic!("no record contains {text}");
}

#[tokio::test]
async fn a_damaged_log_is_restored_by_the_leader_without_data_loss() {
    let limits = Limits {
        tick_ms: 10,
        log_entries_kept: 1000,
        log_bytes_kept: 1 << 20,
        ..Limits::test_min()
    };
    let mut cluster = Cluster::new(3, limits).await;
    let leader = cluster.leader().await;
    let keys: Vec<String> = (0..60).map(|n| format!("key-{n:03}")).collect();
    for key in &keys {
        write(&cluster.gateways[&leader], key, &format!("of {key}")).await;
    }
    for id in (1..=3).map(NodeId) {
        // The read ensures that the node has applied all writes.
        value(&cluster.gateways[&id], &keys[59]).await;
    }
    for id in (1..=3).map(NodeId) {
        cluster.power_loss(id);
    }
    let (victim, witness) = (NodeId(1), NodeId(2));
    damage(&cluster.disks[&victim], "of key-040").await;
    cluster.start(victim).await;
    assert!(is_recovering(&cluster, victim).await);
    // The recovery state survives another crash.
    cluster.power_loss(victim);
    cluster.start(victim).await;
    assert!(is_recovering(&cluster, victim).await);
    cluster.start(witness).await;
    cluster.start(NodeId(3)).await;
    wait_for_recovery(&cluster, victim).await;
    // Without node 3 the repaired node is needed for every majority, after another crash.
    cluster.power_loss(NodeId(3));
    cluster.power_loss(victim);
    cluster.start(victim).await;
    assert!(!is_recovering(&cluster, victim).await);
    for key in &keys {
        let found = value(&cluster.gateways[&victim], key).await;
        assert_eq!(found, Some(format!("of {key}")));
    }
}

#[tokio::test]
async fn a_node_whose_committed_writes_were_lost_by_the_others_is_rebuilt() {
    let mut cluster = Cluster::new(3, Limits::test_min()).await;
    write(cluster.at(1), "k", "kept").await;
    assert_eq!(value(cluster.at(2), "k").await.as_deref(), Some("kept"));
    cluster.power_loss(NodeId(2));
    // The disk of node 1 will forget everything that it syncs from now on.
    let forgetful = cluster.disks[&NodeId(1)].restart();
    for number in 0..5 {
        write_with_retries(cluster.at(3), "k", &format!("lost {number}")).await;
    }
    let survivor = cluster.net.nodes.lock().remove(&NodeId(3)).unwrap();
    cluster.power_loss(NodeId(1));
    cluster.disks.insert(NodeId(1), forgetful);
    cluster.start(NodeId(1)).await;
    cluster.start(NodeId(2)).await;
    write_with_retries(cluster.at(1), "k", "new").await;
    // The others have committed other entries than node 3, which alone has the lost ones.
    cluster.net.nodes.lock().insert(NodeId(3), survivor.clone());
    let failed = tokio::time::timeout(PATIENCE, survivor.failure().wait()).await;
    let reason = failed.expect("the node detects the conflict");
    assert!(
        reason.contains("writes from there on may be lost"),
        "{reason}"
    );
    cluster.power_loss(NodeId(3));
    cluster.start(NodeId(3)).await;
    wait_for_recovery(&cluster, NodeId(3)).await;
    assert_eq!(value(cluster.at(3), "k").await.as_deref(), Some("new"));
}
