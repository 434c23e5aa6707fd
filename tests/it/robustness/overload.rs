//! Many ordinary requests at once, and entries that change many keys, beside a small `--memory`.

use std::{net::SocketAddr, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt, future::join_all};
use h2::client::SendRequest;
use prost::Message;
use serde_json::Value;
use sisyphus::rpc::{
    framing,
    proto::etcdserverpb::{watch_request::RequestUnion, *},
};
use sisyphus_gateway::admission::ProcessMemory;
use tonic::{Code, Status};

use crate::{
    api::{
        call::{RawCall, connect},
        client::send,
        node::SingleNode,
    },
    certificates::logged,
    protocol::{enable_users, get, login},
    shards::await_shards,
    support::Cluster,
};

const BUDGET_MIB: u64 = 128;

/// The number of keys in a large deletion, and the size of each.
const MANY_KEYS: usize = 50_000;
const LONG_KEY_BYTES: usize = 1_000;

/// The number of puts in a transaction.
const BATCH: usize = 128;

/// The timeout of a request. A large deletion takes seconds of a core, which it shares with all other tests.
const TIMEOUT: Duration = Duration::from_secs(180);

async fn start(name: &str, flags: &[&str]) -> (Cluster, SocketAddr) {
    let memory = format!("--memory={BUDGET_MIB}MiB");
    let timeout = format!("--limit=request_timeout_ms={}", TIMEOUT.as_millis());
    let usual = [memory.as_str(), &timeout];
    let cluster = Cluster::start_with(name, 1, &[&usual, flags].concat());
    cluster.leader().await;
    let address = cluster.address(0).parse().unwrap();
    (cluster, address)
}

async fn begin(on: &SendRequest<Bytes>, method: &str, request: &impl Message) -> RawCall {
    let mut call = RawCall::begin(on, &format!("/etcdserverpb.{method}"), &[]).await;
    call.send(framing::encode(request).unwrap(), true);
    call
}

async fn call<R: Message + Default>(
    on: &SendRequest<Bytes>,
    method: &str,
    request: &impl Message,
) -> Result<R, Status> {
    begin(on, method, request).await.next_within(TIMEOUT).await
}

/// Puts keys of this size below `k`, with values of that size.
async fn fill(
    on: &SendRequest<Bytes>,
    keys: usize,
    [key_bytes, value_bytes]: [usize; 2],
    lease: i64,
) {
    let put = |number: usize| RequestOp {
        request: Some(request_op::Request::RequestPut(PutRequest {
            key: format!("k{number:0key_bytes$}").into(),
            value: vec![7; value_bytes].into(),
            lease,
            ..PutRequest::default()
        })),
    };
    for first in (0..keys).step_by(BATCH) {
        let txn = TxnRequest {
            success: (first..keys.min(first + BATCH)).map(put).collect(),
            ..TxnRequest::default()
        };
        call::<TxnResponse>(on, "KV/Txn", &txn).await.unwrap();
    }
}

fn all_keys() -> RangeRequest {
    RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        ..RangeRequest::default()
    }
}

/// Returns the findings of a kind in the health report.
async fn findings(to: SocketAddr, kind: &str) -> Vec<Value> {
    let report = get(to, "/v1/health").await.json();
    let all = report["findings"].as_array().unwrap().iter();
    all.filter(|it| it["kind"] == kind).cloned().collect()
}

async fn metric(to: SocketAddr, name: &str) -> u64 {
    let metrics = get(to, "/metrics").await;
    let mut lines = metrics.text().lines();
    let value = lines.find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("no metric {name}"))
}

/// Deletes many keys under a watch, by their range or else by their lease, and starts the node again.
async fn delete_many(name: &str, shards: usize, lease: i64) {
    let (mut cluster, address) = start(name, &[&format!("--shards={shards}")]).await;
    if shards > 1 {
        await_shards(&cluster, shards, 1).await;
    }
    let on = connect(address, 1 << 20).await;
    let grant = LeaseGrantRequest { ttl: 3_600, id: 1 };
    (call::<LeaseGrantResponse>(&on, "Lease/LeaseGrant", &grant).await).unwrap();
    fill(&on, MANY_KEYS, [LONG_KEY_BYTES, 1], lease).await;
    let RangeRequest { key, range_end, .. } = all_keys();
    let create = WatchCreateRequest {
        key: key.clone(),
        range_end: range_end.clone(),
        fragment: true,
        ..WatchCreateRequest::default()
    };
    let mut watch = RawCall::watch(&on, create).await;
    if lease == 0 {
        let deletion = DeleteRangeRequest {
            key,
            range_end,
            prev_kv: false,
        };
        let deleted: DeleteRangeResponse = call(&on, "KV/DeleteRange", &deletion).await.unwrap();
        assert_eq!(deleted.deleted as usize, MANY_KEYS);
    } else {
        let revoke = LeaseRevokeRequest { id: lease };
        (call::<LeaseRevokeResponse>(&on, "Lease/LeaseRevoke", &revoke).await).unwrap();
    }
    let mut events = 0;
    while events < MANY_KEYS {
        let response: WatchResponse = watch.next().await.unwrap();
        events += response.events.len();
        assert_eq!(
            response.fragment,
            events < MANY_KEYS,
            "{}",
            response.cancel_reason
        );
    }
    cluster.assert_peak_below(0, BUDGET_MIB);
    cluster.kill(0);
    cluster.restart(0);
    cluster.leader().await;
    let on = connect(address, 1 << 20).await;
    let left: RangeResponse = call(&on, "KV/Range", &all_keys()).await.unwrap();
    assert_eq!(left.count, 0);
    cluster.assert_peak_below(0, BUDGET_MIB);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_deletion_over_shards_stays_within_the_budget() {
    delete_many("overload-range", 4, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_large_lease_stays_within_the_budget() {
    delete_many("overload-lease", 1, 1).await;
}

/// Has the node find the same call on each of so many connections at once, and returns what `summary` makes of each response.
async fn together<R: Message + Default>(
    cluster: &Cluster,
    connections: usize,
    method: &str,
    request: &impl Message,
    patience: Duration,
    summary: impl Fn(R) -> usize,
) -> Vec<usize> {
    let address = cluster.address(0).parse().unwrap();
    let connections = join_all((0..connections).map(|_| connect(address, 1 << 20))).await;
    cluster.signal(0, "-STOP");
    let calls = join_all(connections.iter().map(|on| begin(on, method, request))).await;
    cluster.signal(0, "-CONT");
    let read = async |mut call: RawCall| summary(call.next_within(patience).await.unwrap());
    let summaries = join_all(calls.into_iter().map(read)).await;
    cluster.assert_peak_below(0, BUDGET_MIB);
    summaries
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_that_arrive_together_wait_for_their_memory() {
    let (cluster, address) = start("overload-lists", &[]).await;
    let keys = 300;
    fill(&connect(address, 1 << 20).await, keys, [8, 10_000], 0).await;
    let count = |list: RangeResponse| list.kvs.len();
    let patience = Duration::from_secs(30);
    let counts = together(&cluster, 100, "KV/Range", &all_keys(), patience, count).await;
    assert_eq!(counts, [keys; 100]);
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_return_much_wait_for_their_memory() {
    let (cluster, address) = start("overload-replies", &[]).await;
    let keys = 500;
    fill(&connect(address, 1 << 20).await, keys, [8, 10_000], 0).await;
    let put = request_op::Request::RequestPut(PutRequest {
        key: "other".into(),
        ..PutRequest::default()
    });
    let success = [put, request_op::Request::RequestRange(all_keys())];
    let txn = TxnRequest {
        success: Vec::from(success.map(|it| RequestOp { request: Some(it) })),
        ..TxnRequest::default()
    };
    let count = |txn: TxnResponse| match &txn.responses[1].response {
        Some(response_op::Response::ResponseRange(list)) => list.kvs.len(),
        other => panic!("{other:?}"),
    };
    let counts = together(&cluster, 50, "KV/Txn", &txn, TIMEOUT, count).await;
    assert_eq!(counts, [keys; 50]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keys_of_a_lease_wait_for_their_memory_and_have_a_limit() {
    let (cluster, address) = start("overload-lease-keys", &[]).await;
    let on = connect(address, 1 << 20).await;
    let grant = LeaseGrantRequest { ttl: 3_600, id: 1 };
    (call::<LeaseGrantResponse>(&on, "Lease/LeaseGrant", &grant).await).unwrap();
    let keys = 3_000;
    fill(&on, keys, [LONG_KEY_BYTES, 1], 1).await;
    let request = LeaseTimeToLiveRequest { id: 1, keys: true };
    let method = "Lease/LeaseTimeToLive";
    let count = |lease: LeaseTimeToLiveResponse| lease.keys.len();
    let counts = together(&cluster, 100, method, &request, TIMEOUT, count).await;
    assert_eq!(counts, [keys; 100]);

    fill(&on, 20_000, [LONG_KEY_BYTES, 1], 1).await;
    let refused = call::<LeaseTimeToLiveResponse>(&on, method, &request).await;
    let refused = refused.map(count).unwrap_err();
    assert!(refused.message().contains("ask without them"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_watches_get_the_previous_values_of_a_large_deletion() {
    let (cluster, address) = start("overload-previous", &[]).await;
    let (on, keys) = (connect(address, 1 << 20).await, 8_000);
    fill(&on, keys, [8, 1_000], 0).await;
    let RangeRequest { key, range_end, .. } = all_keys();
    let watch = async |number: usize| {
        let create = WatchCreateRequest {
            key: key.clone(),
            range_end: range_end.clone(),
            prev_kv: true,
            fragment: number.is_multiple_of(2),
            ..WatchCreateRequest::default()
        };
        RawCall::watch(&connect(address, 1 << 20).await, create).await
    };
    let watches = join_all((0..40).map(watch)).await;
    let deletion = DeleteRangeRequest {
        key,
        range_end,
        prev_kv: false,
    };
    (call::<DeleteRangeResponse>(&on, "KV/DeleteRange", &deletion).await).unwrap();
    let read = async |mut watch: RawCall| {
        let mut events = 0;
        while events < keys {
            let response: WatchResponse = watch.next_within(TIMEOUT).await.unwrap();
            assert!(!response.canceled, "{}", response.cancel_reason);
            events += response.events.len();
        }
    };
    join_all(watches.into_iter().map(read)).await;
    cluster.assert_peak_below(0, BUDGET_MIB);
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_that_resume_together_and_do_not_read_stay_within_the_budget() {
    let (cluster, address) = start("overload-watches", &[]).await;
    // Events that are all still in memory, and there take several times their size.
    let keys = 4_000;
    fill(&connect(address, 1 << 20).await, keys, [8, 1], 0).await;
    let RangeRequest { key, range_end, .. } = all_keys();
    let create = WatchCreateRequest {
        key,
        range_end,
        start_revision: 2,
        ..WatchCreateRequest::default()
    };
    let connections = join_all((0..300).map(|_| connect(address, 1 << 10))).await;
    let watch = |on| RawCall::watch(on, create.clone());
    let _stalled = join_all(connections.iter().map(watch)).await;
    let on = connect(address, 1 << 20).await;
    let (mut reading, mut events) = (watch(&on).await, 0);
    while events < keys {
        events += reading.next::<WatchResponse>().await.unwrap().events.len();
    }
    cluster.assert_peak_below(0, BUDGET_MIB);
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_without_a_login_share_a_small_part_and_are_reported() {
    let (cluster, address) = start("overload-strangers", &["--bcrypt-cost=4"]).await;
    enable_users(address).await;
    let on = connect(address, 1 << 16).await;
    let request_union = Some(RequestUnion::CreateRequest(WatchCreateRequest::default()));
    let create = framing::encode(&WatchRequest { request_union }).unwrap();
    let (mut open, mut refused) = (Vec::new(), 0);
    for _ in 0..500 {
        let mut stream = RawCall::begin(&on, "/etcdserverpb.Watch/Watch", &[]).await;
        stream.send(create.clone(), false);
        match stream.accepted().await {
            Ok(()) => open.push(stream),
            Err(status) => {
                assert_eq!(status.code(), Code::ResourceExhausted);
                assert_eq!(status.message(), "etcdserver: too many requests");
                refused += 1;
            }
        }
    }
    assert!((50..100).contains(&open.len()), "{}", open.len());
    assert_eq!(
        metric(address, "sisyphus_admission_refusals_total").await,
        refused
    );
    assert_eq!(findings(address, "overloaded").await.len(), 1);

    let token = format!("authorization: Bearer {}", login(address, "root").await);
    let report = send(address, "GET /v1/members/1/clients", &[&token], b"")
        .await
        .json();
    assert_eq!(report["addresses"][0]["name"], "127.0.0.1");
    assert_eq!(report["addresses"][0]["refused"], refused);
    assert_eq!(report["users"][0]["name"], "root");
    cluster.assert_peak_below(0, BUDGET_MIB);
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_about_failed_logins_are_short_and_few() {
    let (cluster, address) = start("overload-logins", &["--bcrypt-cost=4"]).await;
    enable_users(address).await;
    let body = format!(r#"{{"name":"{}","password":"x"}}"#, "é".repeat(5_000));
    for _ in 0..30 {
        let response = send(address, "POST /v3/auth/authenticate", &[], body.as_bytes()).await;
        assert_eq!(response.status, 400);
    }
    login(address, "joe").await;
    logged(&cluster, 0, "logged in").await;
    let log = cluster.log(0);
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains("login failed")));
    assert_eq!(lines.len(), 10);
    assert!(lines.iter().all(|line| line.len() < 400), "{}", lines[0]);
}

/// A process that takes no memory.
struct Weightless;

impl ProcessMemory for Weightless {
    fn measure(&self) -> Option<u64> {
        Some(0)
    }

    fn release(&self) {}

    fn close_stalled(&self) {}
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_are_limited_by_the_budget_and_a_finding_before_that() {
    let node = SingleNode::start().await;
    let (address, limit) = (
        node.addresses.client,
        r#"sisyphus_ceiling_limit{ceiling="leases"}"#,
    );
    assert!(metric(address, limit).await >= 1 << 18);
    // The first step of the guard sets the budget.
    let guard = node
        .server
        .gateway()
        .clone()
        .guard_memory(100 << 10, Weightless);
    assert!(guard.now_or_never().is_none());
    assert_eq!(metric(address, limit).await, 100);
    let on = connect(address, 1 << 20).await;
    let grant = async |id| {
        let grant = LeaseGrantRequest { ttl: 3_600, id };
        call::<LeaseGrantResponse>(&on, "Lease/LeaseGrant", &grant).await
    };
    for id in 1..=100 {
        grant(id).await.unwrap();
        if let 80 | 81 = id {
            assert_eq!(
                findings(address, "near-ceiling").await.len(),
                usize::from(id == 81)
            );
        }
    }
    let refusal = grant(101).await.unwrap_err();
    assert!(
        refusal.message().contains("more than 100 leases"),
        "{refusal}"
    );
    let revoke = LeaseRevokeRequest { id: 1 };
    (call::<LeaseRevokeResponse>(&on, "Lease/LeaseRevoke", &revoke).await).unwrap();
    grant(101).await.unwrap();
}

/// Huge pages would fill the gaps in the heap of each thread, and the watches of a large deletion would be closed for that memory.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_small_budget_has_no_huge_pages() {
    let (cluster, _) = start("overload-huge-pages", &[]).await;
    let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.process(0))).unwrap();
    assert!(status.contains("THP_enabled:\t0"), "{status}");
}
