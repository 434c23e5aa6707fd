//! Nodes that start on a copy of a data directory: beside its original, or in its place.

use super::{Caller, b64, copy, value_at};
use crate::support::{Cluster, introduced};

/// Returns a running cluster whose nodes all have the value "old", and a stopped one with copies of these nodes at new addresses.
async fn with_copies(name: &str, nodes: &[usize]) -> (Cluster, Cluster) {
    let mut cluster = Cluster::start(name, 3);
    introduced(&cluster).await;
    put(&cluster, 0, "old").await;
    let copies = cluster.moved(&format!("{name}-copies"), nodes);
    for &at in nodes {
        assert_eq!(value_at(&cluster, at).await, b64("old"));
        cluster.kill(at);
        copy(&cluster.data_dir(at), &copies.data_dir(at));
        cluster.restart(at);
    }
    for at in 0..3 {
        assert_eq!(value_at(&cluster, at).await, b64("old"));
    }
    (cluster, copies)
}

async fn put(cluster: &Cluster, at: usize, value: &str) {
    let node = Caller::of(cluster, at).await.ready().await;
    node.put("key", value).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_running_member_exits_and_the_member_stays() {
    let (mut cluster, mut copies) = with_copies("cloned-node", &[1]).await;
    // The only peer must have heard from the original.
    cluster.kill(2);
    put(&cluster, 1, "before").await;
    copies.restart(1);
    assert_ne!(copies.ended(1).await, Some(0));
    let log = copies.log(1);
    assert!(log.contains("another process runs as n2"), "{log}");
    put(&cluster, 1, "new").await;
    assert_eq!(value_at(&cluster, 0).await, b64("new"));
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_of_all_members_form_a_cluster_of_their_own() {
    let (mut cluster, mut copies) = with_copies("cloned-cluster", &[0, 1, 2]).await;
    // Its place is free for its copy.
    cluster.kill(2);
    (0..3).for_each(|at| copies.restart(at));
    put(&copies, 2, "test").await;
    put(&cluster, 0, "new").await;
    assert_eq!(value_at(&copies, 2).await, b64("test"));
    assert_eq!(value_at(&cluster, 1).await, b64("new"));
    cluster.assert_all_run();
    copies.assert_all_run();
}
