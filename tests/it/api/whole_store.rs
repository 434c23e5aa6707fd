//! Tests of requests that concern the whole store: large ranges, compactions, backups.

use bytes::BytesMut;
use ring::digest::{SHA256, digest};
use sisyphus::{
    rng::Rng,
    rpc::proto::etcdserverpb::{
        CompactionRequest, PutRequest, RangeRequest, SnapshotRequest, kv_client::KvClient,
        maintenance_client::MaintenanceClient,
    },
};
use tonic::{Code, transport::Channel};

use crate::api::{grpc::channel, node::SingleNode};

/// The number of keys, and the size of their values: more than a page.
const KEYS: usize = 100;
const VALUE_BYTES: usize = 50_000;

async fn fill(kv: &mut KvClient<Channel>) {
    // Random bytes cannot be compressed.
    let mut rng = Rng::new(7);
    let value: Vec<u8> = (0..VALUE_BYTES).map(|_| rng.next_u64() as u8).collect();
    for number in 0..KEYS {
        let request = PutRequest {
            key: format!("k{number:03}").into(),
            value: value.clone().into(),
            ..PutRequest::default()
        };
        kv.put(request).await.unwrap();
    }
}

fn all() -> RangeRequest {
    RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        ..RangeRequest::default()
    }
}

#[tokio::test]
async fn the_parts_of_a_streamed_range_are_the_whole_range() {
    let node = SingleNode::start().await;
    let channel = channel(node.addresses.client).await;
    let mut kv = KvClient::new(channel).max_decoding_message_size(64 << 20);
    fill(&mut kv).await;
    let whole = kv.range(all()).await.unwrap().into_inner();
    assert_eq!(whole.kvs.len(), KEYS);
    let mut parts = kv.range_stream(all()).await.unwrap().into_inner();
    let (mut kvs, mut count) = (Vec::new(), 0);
    while let Some(part) = parts.message().await.unwrap() {
        let part = part.range_response.unwrap();
        assert!(
            !part.kvs.is_empty() && count == 0,
            "the count is in the last part"
        );
        assert_eq!(part.header.is_some(), part.count > 0);
        (kvs, count) = ([kvs, part.kvs].concat(), part.count);
    }
    assert_eq!((kvs, count), (whole.kvs, whole.count));
    let sorted = RangeRequest {
        min_mod_revision: 3,
        ..all()
    };
    let status = kv.range_stream(sorted).await.unwrap_err();
    assert_eq!(status.code(), Code::Unimplemented);
}

#[tokio::test]
async fn a_physical_compaction_frees_the_space() {
    let node = SingleNode::start().await;
    let mut kv = KvClient::new(channel(node.addresses.client).await);
    for _ in 0..3 {
        fill(&mut kv).await;
    }
    let revision = 1 + 3 * KEYS as i64;
    let physical = true;
    let request = CompactionRequest { revision, physical };
    kv.compact(request).await.unwrap();
    let status = node.server.gateway().status();
    let bytes: u64 = status.shards[0].lsm.level_bytes.iter().sum();
    assert!(
        bytes < 2 * (KEYS * VALUE_BYTES) as u64,
        "{bytes} bytes are left"
    );
}

#[tokio::test]
async fn a_backup_has_the_checksum_that_etcdctl_expects() {
    let node = SingleNode::start().await;
    let channel = channel(node.addresses.client).await;
    fill(&mut KvClient::new(channel.clone())).await;
    let mut client = MaintenanceClient::new(channel);
    let mut parts = client
        .snapshot(SnapshotRequest {})
        .await
        .unwrap()
        .into_inner();
    let mut backup = BytesMut::new();
    while let Some(part) = parts.message().await.unwrap() {
        backup.extend_from_slice(&part.blob);
    }
    let hash = backup.split_off(backup.len() - 32);
    assert_eq!(digest(&SHA256, &backup).as_ref(), &hash[..]);
    assert_eq!(backup.len() % 512, 0);
    assert!(backup.len() > KEYS * VALUE_BYTES, "it has all values");
}
