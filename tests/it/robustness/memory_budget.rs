//! Single responses that are large beside `--memory`.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use ring::rand::{SecureRandom, SystemRandom};
use sisyphus::{
    env::task::{sleep, spawn, timeout},
    rpc::{
        framing,
        proto::etcdserverpb::{range_request::SortOrder, watch_request::RequestUnion, *},
    },
};
use tonic::{Code, Status};

use crate::{
    api::{
        call::{RawCall, connect},
        client::{begin_head, finish, send},
    },
    shards::await_shards,
    support::{Cluster, PATIENCE},
};

const BUDGET_MIB: u64 = 192;
const VALUE_BYTES: usize = 1 << 20;

/// The keys below `a`, which take more than a third of the budget.
const KEYS: usize = 70;

/// The smallest budget, and a number of keys for which it has no room.
const SMALL_BUDGET_MIB: u64 = 128;
const TOO_MANY_KEYS: usize = 100;

/// Starts a node with so much memory, and with so many keys.
async fn filled(name: &str, memory_mib: u64, keys: usize) -> Cluster {
    filled_with(name, &[&format!("--memory={memory_mib}MiB")], keys).await
}

async fn filled_with(name: &str, flags: &[&str], keys: usize) -> Cluster {
    let cluster = Cluster::start_with(name, 1, flags);
    cluster.leader().await;
    let mut client = cluster.client(0);
    for key in 0..keys {
        let key = format!("a{key}");
        let value = vec![7; VALUE_BYTES];
        client.put(key.into(), value.into()).await.unwrap();
    }
    cluster
}

async fn begin(address: &str, method: &str, request: impl Message, is_last: bool) -> RawCall {
    let connection = connect(address.parse().unwrap(), 1 << 20).await;
    let path = format!("/etcdserverpb.{method}");
    let mut call = RawCall::begin(&connection, &path, &[("grpc-timeout", "30S")]).await;
    call.send(framing::encode(&request).unwrap(), is_last);
    call
}

async fn list(address: String, order: SortOrder) -> Result<usize, Status> {
    let request = RangeRequest {
        key: "a".into(),
        range_end: "b".into(),
        sort_order: order.into(),
        ..RangeRequest::default()
    };
    let mut call = begin(&address, "KV/Range", request, true).await;
    Ok(call.next::<RangeResponse>().await?.kvs.len())
}

async fn watch(address: &str, fragment: bool) -> RawCall {
    let create = WatchCreateRequest {
        key: "a".into(),
        range_end: "b".into(),
        prev_kv: true,
        fragment,
        ..WatchCreateRequest::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    let mut call = begin(
        address,
        "Watch/Watch",
        WatchRequest { request_union },
        false,
    )
    .await;
    assert!(call.next::<WatchResponse>().await.unwrap().created);
    call
}

/// Returns the number of events of the next revision. Errors: the reason why the watch has ended.
async fn events(mut call: RawCall) -> Result<usize, String> {
    let mut events = 0;
    loop {
        let response: WatchResponse = call.next().await.unwrap();
        events += response.events.len();
        match response {
            WatchResponse { canceled: true, .. } => return Err(response.cancel_reason),
            WatchResponse { fragment: true, .. } => {}
            _ => return Ok(events),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_lists_take_turns_and_exist_only_once() {
    let cluster = filled("budget-lists", BUDGET_MIB, KEYS).await;
    let address = || cluster.address(0).to_owned();
    let orders = [SortOrder::None, SortOrder::Descend];
    let lists = (orders.repeat(3).into_iter()).map(|order| spawn(list(address(), order)));
    for list in lists.collect::<Vec<_>>() {
        assert_eq!(list.await.unwrap().unwrap(), KEYS);
    }
    let to = address().parse().unwrap();
    let body = br#"{"key":"YQ==","range_end":"Yg=="}"#;
    let response = send(to, "POST /v3/kv/range", &["grpc-timeout: 30S"], body).await;
    assert!(response.body.len() > KEYS * VALUE_BYTES / 3 * 4);
    assert!(
        response
            .text()
            .ends_with(&format!(r#"}}],"count":"{KEYS}"}}"#))
    );
    cluster.assert_peak_below(0, BUDGET_MIB);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_gets_the_memory_that_the_other_parts_leave() {
    let budget_mib = 176;
    let keys = 120;
    // The node also counts the pages of its program, of which a test build has many more.
    let memory = format!("--memory={}MiB", budget_mib + 24);
    let engine = [
        &memory,
        "--limit=memtable_bytes=1MiB",
        "--limit=cache_bytes=1MiB",
    ];
    for (log, fits) in [("1MiB", true), ("32MiB", false)] {
        let log = format!("--limit=log_bytes_kept={log}");
        let flags = [&engine[..], &[&log]].concat();
        let cluster = filled_with(&format!("budget-left-{fits}"), &flags, keys).await;
        let listed = list(cluster.address(0).to_owned(), SortOrder::None).await;
        let expected = fits.then_some(keys).ok_or(Code::ResourceExhausted);
        assert_eq!(listed.map_err(|error| error.code()), expected);
        if fits {
            cluster.assert_peak_below(0, budget_mib);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn few_large_values_are_read_from_the_disk_at_a_time() {
    let cluster = filled("budget-cold", BUDGET_MIB, 0).await;
    // It is stored without compression.
    let mut value = vec![0; 8 * VALUE_BYTES];
    SystemRandom::new().fill(&mut value).unwrap();
    let value = Bytes::from(value);
    let key = |number: usize| Bytes::from(format!("a{}", number % 8));
    let mut client = cluster.client(0);
    for number in 0..8 {
        client.put(key(number), value.clone()).await.unwrap();
    }
    let mut calls = Vec::new();
    for key in (0..64).map(key) {
        let request = RangeRequest {
            key,
            ..RangeRequest::default()
        };
        calls.push(begin(cluster.address(0), "KV/Range", request, true).await);
    }
    for call in &mut calls {
        // Most are refused, because the responses before them are not read.
        let _ = call.accepted().await;
    }
    cluster.assert_peak_below(0, BUDGET_MIB);
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_shards_keep_no_large_entry() {
    const SHARDS: usize = 16;
    let flags = ["--memory=128MiB", &format!("--shards={SHARDS}")];
    let cluster = filled_with("budget-shards", &flags, 0).await;
    await_shards(&cluster, SHARDS, 1).await;
    let before_mib = cluster.memory_mib(0);
    let value = Bytes::from(vec![7; 8 * VALUE_BYTES]);
    let mut client = cluster.client(0);
    for key in 0..2 * SHARDS {
        let key = format!("a{key}");
        client.put(key.into(), value.clone()).await.unwrap();
    }
    let is_freed = async {
        while cluster.memory_mib(0) > before_mib + 80 {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, is_freed).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_beyond_the_budget_is_refused() {
    let cluster = filled("budget-refused", SMALL_BUDGET_MIB, TOO_MANY_KEYS).await;
    for order in [SortOrder::None, SortOrder::Descend] {
        let error = list(cluster.address(0).to_owned(), order)
            .await
            .unwrap_err();
        assert_eq!(error.code(), Code::ResourceExhausted);
        assert!(error.message().contains("raise `--memory`"), "{error}");
    }
}

/// Reads the keys below `a` as kube-apiserver does. Returns the number of keys in each page.
async fn list_in_pages(cluster: &Cluster, keys: usize) -> Vec<usize> {
    let (mut key, mut pages) = (Bytes::from("a"), Vec::new());
    loop {
        let request = RangeRequest {
            key,
            range_end: "b".into(),
            limit: 10_000,
            ..RangeRequest::default()
        };
        let mut call = begin(cluster.address(0), "KV/Range", request, true).await;
        let page: RangeResponse = call.next().await.unwrap();
        assert_eq!(page.count as usize, keys - pages.iter().sum::<usize>());
        pages.push(page.kvs.len());
        if !page.more {
            assert_eq!(pages.iter().sum::<usize>(), keys);
            return pages;
        }
        key = [&page.kvs.last().unwrap().key[..], &[0]].concat().into();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_beyond_the_budget_gets_shorter() {
    let cluster = filled("budget-pages", SMALL_BUDGET_MIB, TOO_MANY_KEYS).await;
    assert!(list_in_pages(&cluster, TOO_MANY_KEYS).await.len() > 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_ends_at_128_mib_and_a_list_without_a_limit_does_not() {
    let keys = 130;
    let cluster = filled("budget-ample", 1_024, keys).await;
    assert_eq!(list_in_pages(&cluster, keys).await, [127, 3]);
    for order in [SortOrder::None, SortOrder::Descend] {
        let listed = list(cluster.address(0).to_owned(), order).await;
        assert_eq!(listed.unwrap(), keys);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_that_is_not_read_loses_its_turn() {
    let cluster = filled("budget-unread", BUDGET_MIB, KEYS).await;
    let request = RangeRequest {
        key: "a".into(),
        range_end: "b".into(),
        ..RangeRequest::default()
    };
    let mut unread = begin(cluster.address(0), "KV/Range", request, true).await;
    unread.accepted().await.unwrap();
    let listed = list(cluster.address(0).to_owned(), SortOrder::None);
    assert_eq!(listed.await.unwrap(), KEYS);
    assert!(cluster.log(0).contains("does not read its response"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_without_memory_is_refused_before_its_status_is_sent() {
    let cluster = filled("budget-values", SMALL_BUDGET_MIB, 0).await;
    let value = vec![7; 8 * VALUE_BYTES];
    (cluster.client(0).put("a".into(), value.into()).await).unwrap();
    let to = cluster.address(0).parse().unwrap();
    let mut unread = Vec::new();
    for line in ["GET /v1/kv/a", "GET /get?key=a"] {
        let refused = loop {
            assert!(unread.len() < 50, "the responses take no memory");
            // The read gives up before the unread responses count as stalled, and are dropped.
            let stream = begin_head(to, line, &["sisyphus-timeout-ms: 1000"], 0).await;
            let mut status = *b"HTTP/1.1 000";
            stream.peek(&mut status).await.unwrap();
            if status != *b"HTTP/1.1 200" {
                break finish(stream).await;
            }
            unread.push(stream);
        };
        assert_eq!(refused.status, 503);
        assert!(refused.text().contains("message_bytes_max"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_revisions_take_turns_and_exist_only_once() {
    let cluster = filled("budget-events", BUDGET_MIB, KEYS).await;
    let address = cluster.address(0);
    let mut watchers = Vec::new();
    for fragment in [true, false, false, false, false] {
        watchers.push(spawn(events(watch(address, fragment).await)));
    }
    delete_all(address).await;
    for watcher in watchers {
        assert_eq!(watcher.await.unwrap(), Ok(KEYS));
    }
    cluster.assert_peak_below(0, BUDGET_MIB);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revision_beyond_the_budget_ends_a_watch_without_fragments() {
    let cluster = filled("budget-ended", SMALL_BUDGET_MIB, TOO_MANY_KEYS).await;
    let address = cluster.address(0);
    let too_large = spawn(events(watch(address, false).await));
    let in_fragments = spawn(events(watch(address, true).await));
    delete_all(address).await;
    assert_eq!(in_fragments.await.unwrap(), Ok(TOO_MANY_KEYS));
    let reason = too_large.await.unwrap().unwrap_err();
    assert!(reason.contains("watch with `fragment`"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
async fn few_large_results_of_transactions_are_built_at_a_time() {
    let cluster = filled("budget-transactions", BUDGET_MIB, KEYS).await;
    let read = |key| RequestOp {
        request: Some(request_op::Request::RequestRange(RangeRequest {
            key: format!("a{}", key % KEYS).into(),
            ..RangeRequest::default()
        })),
    };
    let mut calls = Vec::new();
    for first in 0..30 {
        let txn = TxnRequest {
            success: (first..first + 15).map(read).collect(),
            ..TxnRequest::default()
        };
        calls.push(begin(cluster.address(0), "KV/Txn", txn, true).await);
    }
    for mut call in calls {
        // Most are refused, because the responses before them are not read.
        let _ = call.accepted().await;
    }
    cluster.assert_peak_below(0, BUDGET_MIB);
}

async fn delete_all(address: &str) {
    let request = DeleteRangeRequest {
        key: "a".into(),
        range_end: "b".into(),
        ..DeleteRangeRequest::default()
    };
    let mut deletion = begin(address, "KV/DeleteRange", request, true).await;
    deletion.next::<DeleteRangeResponse>().await.unwrap();
}
