//! Tests of gRPC requests with gzip, and of messages for which there is no memory.

use std::io::Write;

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use prost::Message;
use sisyphus::{
    rng::Rng,
    rpc::{framing, proto::etcdserverpb::*},
    service::Server,
};
use tonic::{Code, Status};

use crate::api::{
    call::{RawCall, connect},
    node::{SingleNode, TempDir, config},
};

const GZIP: &[(&str, &str)] = &[("grpc-encoding", "gzip")];
const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";

/// Starts a node for values of 1 MiB, one of which takes all the memory that a connection may have.
pub async fn node_with_little_memory() -> SingleNode {
    let dir = TempDir::new();
    let mut config = config(1, 1, dir.path());
    config.limits.value_bytes_max = 1 << 20;
    config.limits.message_bytes_max = 4 << 20;
    let server = Server::start(config).await.unwrap();
    SingleNode {
        addresses: server.addresses(),
        server,
        dir,
    }
}

/// Compresses data.
pub fn gzip(data: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(data).unwrap();
    encoder.finish().unwrap()
}

/// Returns compressed data as a message with its prefix.
pub fn compressed(gzip: &[u8]) -> Bytes {
    let length = (gzip.len() as u32).to_be_bytes();
    [&[1][..], &length, gzip].concat().into()
}

fn put(value: Vec<u8>) -> PutRequest {
    PutRequest {
        key: "k".into(),
        value: value.into(),
        ..PutRequest::default()
    }
}

fn range() -> RangeRequest {
    RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    }
}

async fn call<R: Message + Default>(
    node: &SingleNode,
    path: &str,
    data: Bytes,
) -> Result<R, Status> {
    let connection = connect(node.addresses.client, 1 << 20).await;
    let mut call = RawCall::begin(&connection, path, GZIP).await;
    call.send(data, true);
    call.next().await
}

async fn stored(node: &SingleNode) -> Option<Bytes> {
    let request = compressed(&gzip(&range().encode_to_vec()));
    let response: RangeResponse = call(node, RANGE, request).await.unwrap();
    Some(response.kvs.first()?.value.clone())
}

#[tokio::test]
async fn compressed_values_of_any_size_are_stored() {
    let node = node_with_little_memory().await;
    let mut rng = Rng::new(1);
    let noise = (0..300_000).map(|_| rng.between(0, 255) as u8).collect();
    for value in [b"v".to_vec(), vec![7; 1 << 20], noise] {
        let plain = put(value.clone()).encode_to_vec();
        let (most, last) = plain.split_at(plain.len() - 1);
        for members in [gzip(&plain), [gzip(most), gzip(last)].concat()] {
            let written = call::<PutResponse>(&node, PUT, compressed(&members)).await;
            written.unwrap();
            assert!(stored(&node).await.unwrap() == value);
        }
    }
    let status = call::<StatusResponse>(
        &node,
        "/etcdserverpb.Maintenance/Status",
        compressed(&gzip(b"")),
    );
    status.await.unwrap();
}

#[tokio::test]
async fn a_stream_mixes_compressed_and_plain_messages() {
    let node = SingleNode::start().await;
    let connection = connect(node.addresses.client, 1 << 20).await;
    let mut call = RawCall::begin(&connection, "/etcdserverpb.Lease/LeaseKeepAlive", GZIP).await;
    let renewal = |id| LeaseKeepAliveRequest { id };
    let packed = |id| compressed(&gzip(&renewal(id).encode_to_vec()));
    let all = [packed(1), framing::encode(&renewal(2)).unwrap(), packed(3)].concat();
    for piece in all.chunks(13) {
        call.send(piece.to_vec().into(), false);
    }
    for id in 1..=3 {
        assert_eq!(call.next::<LeaseKeepAliveResponse>().await.unwrap().id, id);
    }
    call.send(compressed(&gzip(&[0; 1 << 20])), false);
    let ended = call.next::<LeaseKeepAliveResponse>().await.unwrap_err();
    assert_eq!(ended.code(), Code::OutOfRange);
}

#[tokio::test]
async fn a_message_that_inflates_too_far_or_is_damaged_has_no_effect() {
    let node = SingleNode::start().await;
    let huge = gzip(&put(vec![0; 8 << 20]).encode_to_vec());
    let understated = [&huge[..huge.len() - 4], &[9, 0, 0, 0]].concat();
    let mut damaged = gzip(&put(b"v".to_vec()).encode_to_vec());
    let checksum = damaged.len() - 8;
    damaged[checksum] ^= 1;
    for (message, code) in [
        (huge, Code::OutOfRange),
        (understated, Code::OutOfRange),
        (damaged, Code::InvalidArgument),
    ] {
        let refused = call::<PutResponse>(&node, PUT, compressed(&message)).await;
        assert_eq!(refused.unwrap_err().code(), code);
    }
    assert_eq!(stored(&node).await, None);
}

#[tokio::test]
async fn without_memory_resource_exhausted_means_no_effect() {
    let node = node_with_little_memory().await;
    let large = compressed(&gzip(&put(vec![7; 1 << 20]).encode_to_vec()));
    call::<PutResponse>(&node, PUT, large).await.unwrap();
    // An unread response takes the memory of the connection.
    let connection = connect(node.addresses.client, 1_000).await;
    let send = async |path, headers, data| {
        let mut call = RawCall::begin(&connection, path, headers).await;
        call.send(data, true);
        call
    };
    let mut unread = send(RANGE, &[], framing::encode(&range()).unwrap()).await;
    unread.accepted().await.unwrap();
    // A read waits for memory until its deadline. Only a long wait shows an overload.
    for (deadline, code) in [
        (&[("grpc-timeout", "200m")], Code::Unavailable),
        (&[("grpc-timeout", "1500m")], Code::ResourceExhausted),
    ] {
        let mut read = send(RANGE, deadline, framing::encode(&range()).unwrap()).await;
        let refused = read.next::<RangeResponse>().await.unwrap_err();
        assert_eq!(refused.code(), code);
    }
    let replace = PutRequest {
        prev_kv: true,
        ..put(b"new".to_vec())
    };
    let mut write = send(PUT, &[], framing::encode(&replace).unwrap()).await;
    let lost = write.next::<PutResponse>().await.unwrap_err();
    assert_eq!(lost.code(), Code::Unavailable);
    assert!(lost.message().contains("outcome is unknown"), "{lost}");
    assert_eq!(stored(&node).await.unwrap(), "new");
    // The inflated size counts, although the request is small.
    let small = compressed(&gzip(&put(vec![8; 1 << 20]).encode_to_vec()));
    let mut write = send(PUT, GZIP, small).await;
    let refused = write.next::<PutResponse>().await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert_eq!(stored(&node).await.unwrap(), "new");
}
