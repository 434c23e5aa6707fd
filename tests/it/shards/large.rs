//! Requests that grow on their way through a cluster with several shards.

use bytes::Bytes;
use sisyphus::{
    config::Limits,
    rpc::proto::{
        etcdserverpb::{DeleteRangeRequest, RequestOp, TxnRequest, request_op},
        shards::ShardMap,
    },
};

use super::{all_keys, await_map, await_shards, fill, key};
use crate::support::Cluster;

/// Returns a transaction that deletes so many hundreds of keys. Each hundred is a range whose bounds have 65 kB.
fn long_deletions(ranges: usize) -> TxnRequest {
    let bound = |number, letter| Bytes::from([&key(number)[..], &[letter; 65_000]].concat());
    let delete = |range: usize| {
        let delete = DeleteRangeRequest {
            key: bound(100 * range, b'a'),
            range_end: bound(100 * range + 99, b'z'),
            prev_kv: false,
        };
        RequestOp {
            request: Some(request_op::Request::RequestDeleteRange(delete)),
        }
    };
    TxnRequest {
        success: (0..ranges).map(delete).collect(),
        ..TxnRequest::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_does_not_repeat_the_bounds_of_a_deletion_for_each_shard() {
    let mut cluster = Cluster::start_with("shard-large-decision", 3, &["--shards", "16"]);
    await_shards(&cluster, 16, 3).await;
    fill(&mut cluster.client(0), 4_000).await;
    // Sixteen copies of these bounds would exceed the largest entry.
    cluster.client(0).txn(long_deletions(40)).await.unwrap();
    cluster.assert_all_run();
    (0..3).for_each(|at| cluster.kill(at));
    (0..3).for_each(|at| cluster.restart(at));
    await_shards(&cluster, 16, 3).await;
    assert_eq!(all_keys(&mut cluster.client(0), 0).await.len(), 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lacks_a_shard_lists_its_largest_value() {
    let cluster = Cluster::start_with("shard-large-value", 4, &["--shards", "4"]);
    for at in 0..4 {
        let is_placed =
            |map: &ShardMap| map.groups.iter().filter(|it| it.voters.len() == 3).count() == 4;
        await_map(&cluster, at, is_placed).await;
    }
    let value = Bytes::from(vec![7; Limits::default().value_bytes_max]);
    cluster.client(0).put(key(0), value).await.unwrap();
    for at in 0..4 {
        assert_eq!(all_keys(&mut cluster.client_of(at), 0).await.len(), 1);
    }
}
