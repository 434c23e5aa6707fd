//! Repair of Raft logs that are damaged, or have lost synced entries without notice.

use std::{sync::Arc, time::Duration};

use sisyphus::{
    config::Limits,
    env::{Clock, Disk, MemDisk},
    gateway::SHARD,
    machine::{Command, Request, VERSION},
    node::force_new_cluster,
    types::NodeId,
};
use sisyphus_node::{ForceOptions, force_with};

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

/// Returns limits under which the writes of a test stay in the log.
fn long_log() -> Limits {
    Limits {
        tick_ms: 10,
        log_entries_kept: 1000,
        log_bytes_kept: 1 << 20,
        ..Limits::test_min()
    }
}

/// Stops a node as SIGTERM does, and cuts its power.
async fn stop(cluster: &mut Cluster, id: NodeId) {
    let node = cluster.net.nodes.lock()[&id].clone();
    node.stop_cleanly().await;
    cluster.power_loss(id);
}

/// Waits until `is_met` returns true.
async fn wait_until(what: &str, is_met: impl AsyncFn() -> bool) {
    let met = async {
        while !is_met().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, met).await.expect(what);
}

#[tokio::test]
async fn an_idle_node_proves_its_last_write_once() {
    let limits = Limits {
        memtable_bytes: 1 << 20,
        segment_bytes: 1 << 20,
        ..long_log()
    };
    let mut cluster = Cluster::new(1, limits).await;
    let id = cluster.leader().await;
    write(cluster.at(1), "k", "the last value").await;
    let disk = cluster.disks[&id].clone();
    let is_noticed = async || {
        let copy = disk.restart();
        damage(&copy, "the last value").await;
        let clock = Clock::system();
        let forced = force_new_cluster(Arc::new(copy), &long_log(), &clock, false).await;
        forced.is_err()
    };
    wait_until("the write gets a proof", is_noticed).await;
    let is_quiet = async || {
        let syncs = disk.syncs();
        tokio::time::sleep(Duration::from_millis(300)).await;
        disk.syncs() == syncs
    };
    wait_until("the node stops syncing", is_quiet).await;
    cluster.power_loss(id);
}

#[tokio::test]
async fn an_operator_gets_all_intact_writes_back_if_no_replica_is_undamaged() {
    let keys: Vec<String> = (0..40).map(|n| format!("key-{n:03}")).collect();
    let id = NodeId(1);
    let clock = Clock::system();
    for (nodes, lost) in [(1, 0), (1, 38), (1, 39), (3, 38), (3, 39)] {
        let mut cluster = Cluster::new(nodes, long_log()).await;
        for key in &keys {
            write(cluster.at(1), key, &format!("of {key}")).await;
        }
        let ids = || (1..=nodes).map(NodeId);
        for id in ids() {
            value(&cluster.gateways[&id], &keys[39]).await;
        }
        for id in ids() {
            stop(&mut cluster, id).await;
            damage(&cluster.disks[&id], &format!("of {}", keys[lost])).await;
        }
        for id in ids().chain(ids()) {
            match cluster.try_start(id).await {
                Ok(()) => assert!(nodes > 1 && is_recovering(&cluster, id).await),
                Err(error) => {
                    let has_remedy = error.to_string().contains("--skip-damaged-entries");
                    assert!(nodes == 1 && has_remedy, "{error}");
                }
            }
            cluster.power_loss(id);
        }
        let disk = Arc::new(cluster.disks[&id].clone());
        let segments = disk.list("log").await.unwrap();
        let refused = force_new_cluster(disk.clone(), &long_log(), &clock, true).await;
        assert!(refused.is_err());
        assert_eq!(disk.list("log").await.unwrap(), segments);
        let options = ForceOptions {
            is_confirmed: true,
            skips_damage: true,
        };
        let forced = force_with(disk, &long_log(), &clock, options).await;
        let skipped = forced.unwrap().skipped.into_iter().flatten().count();
        cluster.power_loss(id);
        cluster.start(id).await;
        let mut missing = Vec::new();
        for key in &keys {
            if value(cluster.at(1), key).await != Some(format!("of {key}")) {
                missing.push(key);
            }
        }
        // A damaged write that was flushed before is not lost.
        assert!(
            missing.is_empty() || missing == [&keys[lost]],
            "{missing:?}"
        );
        assert_eq!(missing.len(), skipped, "{nodes} nodes, write {lost}");
        write(cluster.at(1), "alone", "v").await;
        let kept = cluster.disks[&id].list("damaged/log-1").await.unwrap();
        assert!(!kept.is_empty());
    }
}

#[tokio::test]
async fn writes_survive_the_loss_of_the_entry_that_raised_the_cluster_version() {
    let limits = Limits {
        memtable_bytes: 1 << 20,
        ..long_log()
    };
    let mut cluster = Cluster::new(1, limits.clone()).await;
    let id = cluster.leader().await;
    let node = cluster.net.nodes.lock()[&id].clone();
    let is_raised = async || node.cluster_version(SHARD) == VERSION;
    wait_until("the cluster version rises", is_raised).await;
    write(cluster.at(1), "k", "v").await;
    stop(&mut cluster, id).await;
    let disk = cluster.disks[&id].clone();
    // The entry's command, and the padding that ends its record.
    let raise = Command::anonymous(Request::ClusterVersion(VERSION)).encode();
    let mut damaged = 0;
    for name in disk.list("log").await.unwrap() {
        let file = format!("log/{name}");
        let bytes = disk.contents(&file);
        for (number, word) in bytes.chunks(8).enumerate() {
            if word.starts_with(&raise) && word[raise.len()..].iter().all(|byte| *byte == 0) {
                disk.flip_bit(&file, 8 * number);
                damaged += 1;
            }
        }
    }
    assert_eq!(damaged, 1);
    let options = ForceOptions {
        is_confirmed: true,
        skips_damage: true,
    };
    let forced = force_with(Arc::new(disk), &limits, &Clock::system(), options).await;
    assert_eq!(forced.unwrap().skipped.len(), 1);
    cluster.power_loss(id);
    cluster.start(id).await;
    assert_eq!(value(cluster.at(1), "k").await.as_deref(), Some("v"));
}

#[tokio::test]
async fn a_damaged_log_is_restored_by_the_leader_without_data_loss() {
    let mut cluster = Cluster::new(3, long_log()).await;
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
    let disk = cluster.disks[&victim].clone();
    let is_removed = async || disk.list("damaged/log-1").await.unwrap().is_empty();
    assert!(!is_removed().await);
    cluster.start(witness).await;
    cluster.start(NodeId(3)).await;
    wait_for_recovery(&cluster, victim).await;
    wait_until("the damaged segments are removed", is_removed).await;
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
