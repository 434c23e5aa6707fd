//! Leadership transfer, diverged replicas, and loss of the majority.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use sisyphus::{
    config::Limits,
    env::{Clock, Disk, Inbound, MemDisk, task::spawn},
    gateway::Consistency,
    machine::VERSION,
    node::{self, Node, RequestError, StartError},
    rpc::{self, Envelope, PeerBody, StateHash},
    types::{NodeId, ShardId},
};

use crate::cluster::harness::*;

/// Waits for a leader other than `old`. Without a transfer there is none, because `old` still sends heartbeats.
async fn new_leader(cluster: &Cluster, old: NodeId) -> NodeId {
    let other = async {
        loop {
            let leader = cluster.leader().await;
            if leader != old {
                return leader;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let leader = tokio::time::timeout(PATIENCE, other).await;
    leader.expect("leadership is transferred")
}

#[tokio::test]
async fn a_leader_that_steps_down_is_replaced_without_an_election_timeout() {
    let mut cluster = Cluster::new(3, long_election_timeout()).await;
    for round in 0..3 {
        let leader = cluster.leader().await;
        write(&cluster.gateways[&leader], "k", &round.to_string()).await;
        let host = cluster.net.nodes.lock()[&leader].clone();
        tokio::time::timeout(PATIENCE, host.step_down())
            .await
            .unwrap();
        // A no-op on a node that does not lead.
        tokio::time::timeout(PATIENCE, host.step_down())
            .await
            .unwrap();
        let next = new_leader(&cluster, leader).await;
        write(&cluster.gateways[&leader], "k", "through the old leader").await;
        assert_ne!(next, leader);
    }
    let leader = cluster.leader().await;
    cluster.power_loss(leader);
}

#[tokio::test]
async fn a_leader_with_a_stalled_disk_transfers_leadership() {
    let cluster = Cluster::new(3, long_election_timeout()).await;
    let leader = cluster.leader().await;
    write(&cluster.gateways[&leader], "k", "1").await;
    cluster.stalled.lock().insert(leader);
    let gateway = cluster.gateways[&leader].clone();
    let stuck = spawn(async move {
        let context = gateway.context(3 * PATIENCE);
        gateway.write(put("k", "2"), &context).await
    });
    // The leader waits for its disk for an election timeout, then transfers leadership.
    let next = new_leader(&cluster, leader).await;
    write(&cluster.gateways[&next], "j", "3").await;
    cluster.stalled.lock().clear();
    let done = stuck.await.unwrap();
    assert!(done.is_ok(), "the followers commit the write: {done:?}");
}

#[tokio::test]
async fn a_node_with_a_slow_disk_finds_the_outcome_of_a_write_after_its_leader_is_lost() {
    let mut cluster = Cluster::new(5, long_election_timeout()).await;
    let leader = cluster.leader().await;
    let slow = NodeId(leader.0 % 5 + 1);
    let gateway = cluster.gateways[&slow].clone();
    let host = cluster.net.nodes.lock()[&slow].clone();
    while host.cluster_version(ShardId(0)) < VERSION {
        write(&gateway, "k", "1").await;
    }
    cluster.stalled.lock().insert(slow);
    write(&cluster.gateways[&leader], "k", "2").await;
    cluster.power_loss(leader);
    let writer = gateway.clone();
    let forwarded = spawn(async move { write(&writer, "k", "3").await });
    let is_stalled_under_successor = || {
        let raft = gateway.status().shards[0].raft;
        raft.is_stalled && raft.leader.is_some_and(|next| next != leader)
    };
    while !is_stalled_under_successor() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    cluster.stalled.lock().clear();
    forwarded.await.expect("the write succeeds");
}

#[tokio::test]
async fn a_leader_whose_link_loses_large_frames_is_replaced() {
    let cluster = Cluster::new(3, Limits::default()).await;
    let leader = cluster.leader().await;
    write(&cluster.gateways[&leader], "k", "1").await;
    cluster.net.frame_bytes_max.lock().insert(leader, 1_400);
    // It blocks the log, and is sent again through the next leader, which never receives it.
    let gateway = cluster.gateways[&leader].clone();
    let large = put("large", &"x".repeat(4_000));
    spawn(async move { gateway.write(large, &gateway.context(PATIENCE)).await });
    let next = new_leader(&cluster, leader).await;
    write_with_retries(&cluster.gateways[&next], "k", &"x".repeat(4_000)).await;
}

#[tokio::test]
async fn a_leader_is_elected_and_stays_while_all_disks_are_slow() {
    let mut cluster = Cluster::new(3, Limits::default()).await;
    let first = cluster.leader().await;
    write(&cluster.gateways[&first], "k", "0").await;
    cluster.sync_ms.store(130, Ordering::Relaxed);
    cluster.power_loss(first);
    let survivor = (1..=3).find(|id| NodeId(*id) != first).unwrap();
    write_with_retries(cluster.at(survivor), "k", "1").await;
    let term = |cluster: &Cluster| cluster.at(survivor).status().shards[0].raft.term;
    let elected = term(&cluster);
    for round in 0..12 {
        write(cluster.at(survivor), "k", &round.to_string()).await;
    }
    assert_eq!(term(&cluster), elected, "leadership is not transferred");
}

/// Sends `host` the state hash of node `from` after entry `index`.
fn send_state_hash(host: &Node, from: u64, index: u64, hash: u64) {
    let envelope = Envelope {
        cluster: 7,
        shard: ShardId(0),
        from: NodeId(from),
        to: host.status().node,
        body: PeerBody::StateHash(StateHash { index, hash }),
    };
    host.deliver(NodeId(from), rpc::encode(&envelope));
}

/// Makes node 3 detect that its state after entry `index` differs from that of a majority.
async fn make_diverge(cluster: &Cluster, index: u64) -> String {
    let host = cluster.net.nodes.lock()[&NodeId(3)].clone();
    send_state_hash(&host, 1, index, 1);
    send_state_hash(&host, 2, index, 1);
    for number in 0..130 {
        // If node 3 leads, one of the writes has an unknown outcome.
        let gateway = cluster.at(1);
        let context = gateway.context(PATIENCE);
        let _ = gateway
            .write(put(&format!("k{number}"), "x"), &context)
            .await;
    }
    let failed = tokio::time::timeout(PATIENCE, host.failure().wait()).await;
    failed.expect("the node detects the divergence")
}

#[tokio::test]
async fn shard_0_is_repaired_while_the_data_shards_of_its_node_run() {
    let cluster = Cluster::new(3, Limits::test_min()).await;
    let (host, gateway) = (cluster.net.nodes.lock()[&NodeId(3)].clone(), cluster.at(3));
    write(gateway, "k", "before").await;
    gateway.split(2, &gateway.context(PATIENCE)).await.unwrap();
    while host.status().shards.len() < 3 {
        write_with_retries(gateway, "k", "split").await;
    }
    let readers = [0, 1, 2].map(|shard| host.stale(ShardId(shard)).unwrap());
    let index = (host.status().shards[0].raft.applied / 64 + 2) * 64;
    send_state_hash(&host, 1, index, 1);
    send_state_hash(&host, 2, index, 1);
    while !readers[0].is_gone() {
        write_with_retries(cluster.at(1), "k", "during").await;
        assert!(
            host.status().shards[0].raft.applied < index + 10_000,
            "it is not repaired"
        );
    }
    write_with_retries(cluster.at(1), "k", "after").await;
    assert_eq!(value(gateway, "k").await.as_deref(), Some("after"));
    write_with_retries(gateway, "k", "through it").await;
    assert_eq!(readers.map(|it| it.is_gone()), [true, false, false]);
    assert_eq!(host.failure().reason(), None);
    let evidence = cluster.disks[&NodeId(3)].contents("evidence/REASON-0");
    assert!(String::from_utf8(evidence).unwrap().contains("after entry"));
}

#[tokio::test]
async fn a_diverged_replica_is_repaired_twice_a_day() {
    let mut cluster = Cluster::new(3, Limits::test_min()).await;
    let host = cluster.net.nodes.lock()[&NodeId(3)].clone();
    // The states are equal at several indexes: no node stops.
    for number in 0..150 {
        write(cluster.at(1), &format!("k{number}"), "v").await;
    }
    assert_eq!(host.failure().reason(), None);
    // A single different hash proves nothing; two equal ones are a majority.
    let next = 64 * 4;
    send_state_hash(&host, 1, next, 1);
    for number in 0..110 {
        write(cluster.at(1), &format!("k{number}"), "w").await;
    }
    let own = host.status().shards[0].raft.applied;
    assert!(own >= next, "{own}");
    assert_eq!(host.failure().reason(), None);
    let reason = make_diverge(&cluster, 64 * 6).await;
    assert!(reason.contains("after entry 384"), "{reason}");
    let gateway = cluster.at(3);
    let context = gateway.context(PATIENCE);
    let read = gateway.read(get("k"), Consistency::Linearizable, &context);
    assert!(matches!(read.await, Err(RequestError::Failed(_))));
    // At its next start the node keeps its state as evidence and receives that of the others.
    cluster.power_loss(NodeId(3));
    cluster.start(NodeId(3)).await;
    let disk = cluster.disks[&NodeId(3)].clone();
    let kept = String::from_utf8(disk.contents("evidence/REASON-0")).unwrap();
    assert!(kept.contains("after entry 384"), "{kept}");
    for dir in ["evidence/shard-0", "evidence/log"] {
        assert!(!disk.list(dir).await.unwrap().is_empty(), "{dir}");
    }
    wait_for_recovery(&cluster, NodeId(3)).await;
    write_with_retries(cluster.at(1), "k", "the others go on").await;
    let read = value(cluster.at(3), "k").await;
    assert_eq!(read.as_deref(), Some("the others go on"));
    // It counts in a majority again.
    cluster.power_loss(NodeId(1));
    write_with_retries(cluster.at(2), "k", "with it").await;
    cluster.start(NodeId(1)).await;
    for is_last in [false, true] {
        value(cluster.at(3), "k").await;
        let applied = cluster.at(3).status().shards[0].raft.applied;
        make_diverge(&cluster, (applied / 64 + 2) * 64).await;
        cluster.power_loss(NodeId(3));
        if !is_last {
            cluster.start(NodeId(3)).await;
            wait_for_recovery(&cluster, NodeId(3)).await;
        }
    }
    let error = cluster.try_start(NodeId(3)).await.expect_err("a refusal");
    let told = error.to_string();
    assert!(
        told.contains("after entry") && told.contains("replace"),
        "{told}"
    );
    write(cluster.at(1), "k", "the others go on").await;
}

/// Returns the contents of all files of a node.
async fn all_files(disk: &MemDisk) -> Vec<(String, Vec<u8>)> {
    let mut files = Vec::new();
    for dir in ["", "log/", "shard-0/"] {
        for name in disk.list(dir.trim_end_matches('/')).await.unwrap() {
            if !name.ends_with('/') {
                let path = format!("{dir}{name}");
                files.push((path.clone(), disk.contents(&path)));
            }
        }
    }
    files
}

#[tokio::test]
async fn an_unsuitable_survivor_is_rejected_and_not_changed() {
    let mut cluster = Cluster::new(3, Limits::test_min()).await;
    for number in 0..20 {
        write(cluster.at(3), &format!("k{number}"), "the content of it").await;
    }
    cluster.power_loss(NodeId(3));
    let (limits, clock) = (Limits::test_min(), Clock::system());
    // A damaged log, which a regular start would repair.
    let damaged = cluster.disks[&NodeId(3)].restart();
    let names = damaged.list("log").await.unwrap();
    let segment = names.iter().find(|name| name.ends_with(".wal"));
    let log = format!("log/{}", segment.unwrap());
    damaged.flip_bit(&log, 300);
    let before = all_files(&damaged).await;
    let refused = node::force_new_cluster(Arc::new(damaged.clone()), &limits, &clock, false).await;
    assert!(
        matches!(refused, Err(StartError::CannotRecover { .. })),
        "{refused:?}"
    );
    assert_eq!(all_files(&damaged).await, before);
    // A diverged state.
    let fenced = cluster.disks[&NodeId(3)].restart();
    let mark = fenced.create("FENCED").await.unwrap();
    mark.append(b"it is wrong").await.unwrap();
    for confirmed in [false, true] {
        let before = all_files(&fenced).await;
        let refused =
            node::force_new_cluster(Arc::new(fenced.clone()), &limits, &clock, confirmed).await;
        let told = refused.expect_err("a refusal").to_string();
        assert!(
            told.starts_with("it is wrong") && told.contains("another"),
            "{told}"
        );
        assert_eq!(all_files(&fenced).await, before);
    }
}

#[tokio::test]
async fn a_survivor_becomes_the_only_voter_if_an_operator_forces_it() {
    let mut cluster = Cluster::new(3, Limits::test_min()).await;
    for number in 0..50 {
        write(cluster.at(1), &format!("k{number}"), "v").await;
    }
    // All nodes have all writes; then the majority is lost.
    assert_eq!(value(cluster.at(3), "k49").await.as_deref(), Some("v"));
    (1..=3).for_each(|id| cluster.power_loss(NodeId(id)));
    let disk = || Arc::new(cluster.disks[&NodeId(3)].clone());
    let (limits, clock) = (Limits::test_min(), Clock::system());
    let before = all_files(&disk()).await;
    let dry = node::force_new_cluster(disk(), &limits, &clock, false)
        .await
        .unwrap();
    assert_eq!(dry[0].others, [NodeId(1), NodeId(2)]);
    assert!(dry[0].last.index >= 50, "{dry:?}");
    assert_eq!(
        all_files(&disk()).await,
        before,
        "a dry run changes nothing"
    );
    let done = node::force_new_cluster(disk(), &limits, &clock, true)
        .await
        .unwrap();
    assert_eq!(dry, done);
    cluster.power_loss(NodeId(3));
    cluster.start(NodeId(3)).await;
    for number in 0..50 {
        let found = value(cluster.at(3), &format!("k{number}")).await;
        assert_eq!(found.as_deref(), Some("v"), "k{number}");
    }
    write(cluster.at(3), "alone", "v").await;
    let record = cluster.disks[&NodeId(3)].contents("RECOVERED");
    let record = String::from_utf8(record).unwrap();
    assert!(
        record.contains("only voter") && record.ends_with('\n'),
        "{record}"
    );
    // An empty data directory is rejected.
    let nobody = node::force_new_cluster(Arc::new(MemDisk::new()), &limits, &clock, true).await;
    assert!(matches!(nobody, Err(StartError::NothingToRecover)));
}
