//! Tests of watches whose responses exceed the memory for messages.

use prost::Message;
use sisyphus::{
    env::task::spawn,
    rpc::{framing, proto::etcdserverpb::*},
};

use crate::api::{
    call::{RawCall, connect},
    compression::node_with_little_memory,
    node::SingleNode,
};

const VALUE_BYTES: usize = 500_000;

async fn call<R: Message + Default>(node: &SingleNode, method: &str, request: impl Message) -> R {
    let connection = connect(node.addresses.client, 1 << 20).await;
    let path = format!("/etcdserverpb.KV/{method}");
    let mut call = RawCall::begin(&connection, &path, &[]).await;
    call.send(framing::encode(&request).unwrap(), true);
    call.next().await.unwrap()
}

async fn put(node: &SingleNode, key: usize, bytes: usize) -> i64 {
    let request = PutRequest {
        key: format!("k{key}").into(),
        value: vec![key as u8; bytes].into(),
        ..PutRequest::default()
    };
    let response: PutResponse = call(node, "Put", request).await;
    response.header.unwrap().revision
}

/// Watches all keys with their previous values, on a connection of its own.
async fn watch(node: &SingleNode, start_revision: i64, fragment: bool) -> RawCall {
    let connection = connect(node.addresses.client, 64 << 10).await;
    let create = WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        start_revision,
        prev_kv: true,
        fragment,
        ..WatchCreateRequest::default()
    };
    RawCall::watch(&connection, create).await
}

/// Returns the responses with so many events.
async fn receive(call: &mut RawCall, events: usize) -> Vec<WatchResponse> {
    let mut responses: Vec<WatchResponse> = Vec::new();
    while responses.iter().map(|it| it.events.len()).sum::<usize>() < events {
        responses.push(call.next().await.unwrap());
    }
    responses
}

fn previous_sizes(responses: &[WatchResponse]) -> Vec<usize> {
    let events = responses.iter().flat_map(|response| &response.events);
    events
        .map(|event| event.prev_kv.as_ref().unwrap().value.len())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_that_read_take_turns_at_a_large_deletion() {
    const KEYS: usize = 12;
    let node = node_with_little_memory().await;
    for key in 0..KEYS {
        put(&node, key, VALUE_BYTES).await;
    }
    let mut watchers = Vec::new();
    for fragment in [false, true].repeat(5) {
        let mut call = watch(&node, 0, fragment).await;
        watchers.push((
            fragment,
            spawn(async move { receive(&mut call, KEYS).await }),
        ));
    }
    let request = DeleteRangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        ..DeleteRangeRequest::default()
    };
    call::<DeleteRangeResponse>(&node, "DeleteRange", request).await;
    for (fragment, watcher) in watchers {
        let responses = watcher.await.unwrap();
        assert_eq!(previous_sizes(&responses), [VALUE_BYTES; KEYS]);
        let (last, fragments) = responses.split_last().unwrap();
        assert!(!last.fragment && fragments.iter().all(|it| it.fragment));
        assert_eq!(fragments.is_empty(), !fragment);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_that_do_not_read_block_no_request_and_yield_to_one_that_does() {
    let node = node_with_little_memory().await;
    // Their responses would take more than the budget.
    let mut stalled = Vec::new();
    for _ in 0..6 {
        stalled.push(watch(&node, 0, false).await);
    }
    let first = put(&node, 0, 1 << 20).await;
    for _ in 0..3 {
        put(&node, 0, 1 << 20).await;
    }
    let request = RangeRequest {
        key: "k0".into(),
        ..RangeRequest::default()
    };
    let response: RangeResponse = call(&node, "Range", request).await;
    assert_eq!(response.kvs[0].value.len(), 1 << 20);
    let mut reading = watch(&node, first + 1, false).await;
    let responses = receive(&mut reading, 3).await;
    assert_eq!(previous_sizes(&responses), [1 << 20; 3]);
}

#[tokio::test]
async fn previous_values_of_many_revisions_come_in_several_responses() {
    const KEYS: usize = 12;
    let node = node_with_little_memory().await;
    let mut last = 0;
    for bytes in [VALUE_BYTES, 1] {
        for key in 0..KEYS {
            last = put(&node, key, bytes).await;
        }
    }
    let mut call = watch(&node, last + 1 - KEYS as i64, false).await;
    let responses = receive(&mut call, KEYS).await;
    assert_eq!(previous_sizes(&responses), [VALUE_BYTES; KEYS]);
    for response in responses {
        assert!(response.encoded_len() < 2 << 20 && !response.fragment);
        let kv = response.events.last().unwrap().kv.as_ref().unwrap();
        assert_eq!(response.header.unwrap().revision, kv.mod_revision);
    }
}
