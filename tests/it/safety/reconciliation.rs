//! A shard whose replicas were all rolled back disagrees with shard 0, until an operator reconciles the two.

use serde_json::{Value, json};
use sisyphus::{env::task::timeout, machine::slot_of};
use tokio::io::AsyncReadExt;

use super::{Caller, b64, copy, eventually, number, sicli};
use crate::support::{Cluster, PATIENCE};

/// Returns the places of the three nodes that have the slot of `{key}`, once no replica moves.
async fn holders(cluster: &Cluster) -> Vec<usize> {
    let slot = u32::from(slot_of(b"key"));
    let mut holders = Vec::new();
    eventually("the shards are placed", async || {
        let Ok(map) = cluster.client(0).shards().await else {
            return false;
        };
        let shards = &map.groups[1..];
        let own = shards
            .iter()
            .filter(|it| (it.first_slot..it.end_slot).contains(&slot));
        holders = Vec::from_iter(own.flat_map(|it| &it.voters).map(|id| *id as usize - 1));
        holders.len() == 3 && shards.iter().all(|it| it.moving_to.is_empty())
    })
    .await;
    holders
}

fn leased(key: &str, lease: u64) -> Value {
    json!({ "key": b64(key), "value": b64("v"), "lease": lease })
}

async fn has_key(node: &Caller, key: &str) -> bool {
    let read = node.must("kv/range", json!({ "key": b64(key) })).await;
    number(&read["count"]) == 1
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_that_has_lost_directives_continues_with_the_leases_of_shard_0() {
    // Four nodes are not rolled back, so that shard 0 loses nothing.
    let mut cluster = Cluster::start_with("reconciliation", 7, &["--shards=2"]);
    let holders = holders(&cluster).await;
    let outsider = (0..7).find(|at| !holders.contains(at)).unwrap();
    let node = Caller::of(&cluster, outsider).await.ready().await;
    let grant = |id: u64| json!({ "ID": id, "TTL": 600 });
    node.must("lease/grant", grant(1)).await;
    node.must("kv/put", leased("{key} ended", 1)).await;
    node.put("{key} kept", "v").await;
    let copies = Vec::from_iter(holders.iter().map(|at| (*at, cluster.data_dir(*at))));
    for (at, dir) in &copies {
        cluster.kill(*at);
        copy(dir, &dir.with_extension("old"));
        cluster.restart(*at);
        Caller::of(&cluster, *at).await.ready().await;
    }

    let watch = json!({ "create_request": { "key": b64("{key} lost") } });
    let mut watch = node.begin("watch", watch).await;
    node.must("lease/revoke", json!({ "ID": 1 })).await;
    node.must("lease/grant", grant(2)).await;
    // The second write reports the directives as applied, and shard 0 drops them.
    node.put("{key} lost", "v").await;
    let last = node.put("{key} lost", "v").await;
    holders.iter().for_each(|at| cluster.kill(*at));
    for (at, dir) in &copies {
        copy(&dir.with_extension("old"), dir);
        cluster.restart(*at);
    }
    let alarm = json!([{ "alarm": "CORRUPT" }]);
    eventually("an alarm", async || node.alarms().await == alarm).await;

    let (is_done, text) = sicli(&cluster, outsider, "shard reconcile");
    assert!(!is_done && text.contains("may remain partial"), "{text}");
    let (is_done, text) = sicli(&cluster, outsider, "shard reconcile --confirm");
    assert!(is_done, "{text}");

    let written = node.must("kv/put", leased("{key} new", 2)).await;
    assert!(number(&written["header"]["revision"]) > last);
    for (key, exists) in [("kept", true), ("ended", false), ("lost", false)] {
        assert_eq!(
            has_key(&node, &format!("{{key}} {key}")).await,
            exists,
            "{key}"
        );
    }
    let mut seen = Vec::new();
    while !String::from_utf8_lossy(&seen).contains("compact_revision") {
        let read = timeout(PATIENCE, watch.read_buf(&mut seen)).await;
        assert!(read.expect("the watch ends").unwrap() > 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_one_shard_has_nothing_to_reconcile() {
    let cluster = Cluster::start("nothing-to-reconcile", 1);
    let node = Caller::of(&cluster, 0).await.ready().await;
    let first = node.put("key", "old").await;
    let (is_done, text) = sicli(&cluster, 0, "shard reconcile --confirm");
    assert!(!is_done && text.contains("has one shard"), "{text}");
    assert_eq!(node.put("key", "new").await, first + 1);
}

/// The sample has a time for rebuilds, a reconciliation between two writes with a lease, and a deletion of a range.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_on_the_sample_of_cluster_version_5() {
    let cluster = Cluster::start_on_sample("cluster-version-5");
    let node = Caller::of(&cluster, 0).await.ready().await;
    let lease = node.must("lease/timetolive", json!({ "ID": 7, "keys": true }));
    assert_eq!(lease.await["keys"], json!([b64("after"), b64("before")]));
    assert_eq!(node.count("gone").await, 0);
    assert!(
        sicli(&cluster, 0, "shard rebuild-after")
            .1
            .contains("3600 s")
    );
    let before = node.must("kv/range", json!({ "key": b64("before") })).await;
    let old = json!({ "key": b64("before"), "revision": before["kvs"][0]["mod_revision"] });
    let refused = node.call("kv/range", old).await;
    assert!(refused.text().contains("compacted"), "{}", refused.text());
}
