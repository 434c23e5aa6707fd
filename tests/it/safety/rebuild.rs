//! A node that rebuilds its state from the log arrives at that of the others, whoever the members were.

#![expect(clippy::disallowed_methods, reason = "a test marks a data directory")]

use serde_json::json;

use super::{Caller, b64, eventually};
use crate::support::{Cluster, introduced};

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_rebuilt_after_a_founder_was_replaced() {
    // The cluster version rises by the majority of the nodes 2 and 3, which node 2 alone is not.
    let mut cluster = Cluster::reserve("rebuilt-after-replace", 3);
    [1, 2].into_iter().for_each(|at| cluster.restart(at));
    let two = Caller::of(&cluster, 1).await.ready().await;
    let lease = two.must("lease/grant", json!({ "TTL": 600 })).await["ID"].clone();
    let put = json!({ "key": b64("leased"), "value": b64("kept"), "lease": lease });
    two.must("kv/put", put).await;
    cluster.restart(0);
    introduced(&cluster).await;
    let new = cluster.reserve_node();
    let replace = ["cluster", "replace", "node-3", "node-4", cluster.peer(new)];
    let output = cluster.sicli_at(1).args(replace).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    cluster.restart(new);
    cluster.ended(2).await;
    introduced(&cluster).await;

    cluster.kill(0);
    std::fs::write(cluster.data_dir(0).join("FENCED"), "a test").unwrap();
    cluster.restart(0);
    let one = Caller::of(&cluster, 0).await.ready().await;
    eventually("an alarm", async || {
        one.alarms().await[0]["memberID"] == "1"
    })
    .await;
    let read = one.must("kv/range", json!({ "key": b64("leased") })).await;
    assert_eq!(read["kvs"][0]["value"], b64("kept"));
}
