//! A single node that is stopped, and started again with a list of three members.

use std::fs;

use super::{run, wait_until};
use crate::support::{Cluster, introduced};

/// Returns three stopped nodes. The first one has run alone, and has a key.
async fn grown(name: &str) -> Cluster {
    let mut single = Cluster::start(&format!("{name}-single"), 1);
    single.leader().await;
    introduced(&single).await;
    run(single.sicli().args(["put", "early", "kept"]));
    single.kill(0);
    let three = Cluster::reserve(name, 3);
    fs::rename(single.data_dir(0), three.data_dir(0)).unwrap();
    three
}

fn read_early(cluster: &Cluster, at: usize) -> String {
    run(cluster
        .sicli_at(at)
        .args(["--timeout", "60s", "get", "early"]))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_keeps_its_data_beside_a_second_cluster_with_its_name() {
    let mut cluster = grown("rivals").await;
    (1..3).for_each(|at| cluster.restart(at));
    run(cluster
        .sicli_at(1)
        .args(["--timeout", "60s", "put", "late", "1"]));
    cluster.restart(0);
    wait_until("the second cluster is named", || {
        cluster.log(0).contains("has bootstrapped a second cluster")
    })
    .await;
    assert_eq!(read_early(&cluster, 0), "kept");
    // The remedy of the message.
    for at in 1..3 {
        cluster.wipe(at);
    }
    for _ in 1..3 {
        let at = cluster.reserve_node();
        cluster.restart(at);
        assert_eq!(read_early(&cluster, at), "kept");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_nodes_in_the_list_join_a_node_that_runs() {
    let mut cluster = grown("listed").await;
    for at in 0..3 {
        cluster.restart(at);
        assert_eq!(read_early(&cluster, at), "kept");
    }
}
