//! Tests of the metrics' values.

use std::{net::SocketAddr, time::Duration};

use sisyphus::{
    env::Clock,
    rpc::proto::etcdserverpb::{PutRequest, kv_client::KvClient},
};
use tokio::time::timeout;
use tonic::Code;

use crate::api::{
    client::{begin, send},
    grpc::channel,
    node::{SingleNode, TIMEOUT, TempDir, three_nodes},
};

/// Returns the value of a sample; `None` if it is not exported.
async fn value(of: SocketAddr, sample: &str) -> Option<f64> {
    let metrics = send(of, "GET /metrics", &[], b"").await;
    metrics.text().lines().find_map(|line| {
        let value = line.strip_prefix(sample)?.strip_prefix(' ')?;
        value.parse().ok()
    })
}

/// Waits until a sample has a value.
async fn wait_for(of: SocketAddr, sample: &str, expected: f64) {
    wait_until(of, sample, |value| value == expected).await;
}

async fn wait_until(of: SocketAddr, sample: &str, is_expected: impl Fn(f64) -> bool) {
    let reached = async {
        while !value(of, sample).await.is_some_and(&is_expected) {
            Clock::system().sleep(Duration::from_millis(20)).await;
        }
    };
    let reached = timeout(TIMEOUT, reached).await;
    let last = value(of, sample).await;
    assert!(reached.is_ok(), "{sample} is still {last:?}");
}

/// Returns a metric of a gRPC method with its labels.
fn of_method(metric: &str, kind: &str, service: &str, method: &str) -> String {
    format!(
        "{metric}{{grpc_type=\"{kind}\",grpc_service=\"etcdserverpb.{service}\",grpc_method=\"{method}\""
    )
}

#[tokio::test]
async fn calls_are_counted_under_the_names_of_etcd() {
    let node = SingleNode::start().await;
    let to = node.addresses.client;
    let mut kv = KvClient::new(channel(to).await);
    let put = |key: &str| PutRequest {
        key: key.to_owned().into(),
        value: vec![7; 10_000].into(),
        ..PutRequest::default()
    };
    for _ in 0..3 {
        kv.put(put("k")).await.unwrap();
    }
    let refused = kv.put(put("")).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    let put_call = |metric| of_method(metric, "unary", "KV", "Put");
    let started = format!("{}}}", put_call("grpc_server_started_total"));
    wait_for(to, &started, 4.0).await;
    let handled = put_call("grpc_server_handled_total");
    wait_for(to, &format!("{handled},grpc_code=\"OK\"}}"), 3.0).await;
    let refused = format!("{handled},grpc_code=\"InvalidArgument\"}}");
    wait_for(to, &refused, 1.0).await;
    let durations = format!("{}}}", put_call("grpc_server_handling_seconds_count"));
    wait_for(to, &durations, 4.0).await;
    let received = value(to, "etcd_network_client_grpc_received_bytes_total").await;
    let received = received.unwrap();
    assert!((40_000.0..50_000.0).contains(&received), "{received}");
    let sent = value(to, "etcd_network_client_grpc_sent_bytes_total").await;
    assert!((10.0..1_000.0).contains(&sent.unwrap()), "{sent:?}");
}

#[tokio::test]
async fn a_watch_is_in_progress_until_its_client_has_gone() {
    let node = SingleNode::start().await;
    let to = node.addresses.client;
    let create = br#"{"create_request":{"key":"aw=="}}"#;
    let watch = begin(to, "POST /v3/watch", &[], create).await;
    let of_watch = |metric| of_method(metric, "bidi_stream", "Watch", "Watch");
    let started = format!("{}}}", of_watch("grpc_server_started_total"));
    wait_for(to, &started, 1.0).await;
    let cancelled = format!(
        "{},grpc_code=\"Canceled\"}}",
        of_watch("grpc_server_handled_total")
    );
    assert_eq!(value(to, &cancelled).await, Some(0.0));
    wait_for(to, "etcd_debugging_mvcc_watcher_total", 1.0).await;
    drop(watch);
    wait_for(to, &cancelled, 1.0).await;
    wait_for(to, "etcd_debugging_mvcc_watcher_total", 0.0).await;
    wait_for(to, "etcd_debugging_mvcc_watch_stream_total", 0.0).await;
}

#[tokio::test]
async fn the_leader_reports_members_that_do_not_answer() {
    let dir = TempDir::new();
    let mut servers = three_nodes(&dir).await;
    let addresses: Vec<SocketAddr> = servers
        .iter()
        .map(|server| server.addresses().client)
        .collect();
    send(addresses[0], "PUT /v1/kv/k", &[], b"v").await;
    for of in &addresses {
        wait_for(*of, "sisyphus_voters", 3.0).await;
        wait_for(*of, "etcd_server_has_leader", 1.0).await;
    }
    let leads = |server: &sisyphus::service::Server| {
        let shards = server.gateway().status().shards;
        shards[0].raft.leader == Some(server.node())
    };
    let follower = servers.iter().position(|server| !leads(server)).unwrap();
    let leader = servers.iter().position(leads).unwrap();
    let id = servers[follower].node().0;
    let round_trips = format!("etcd_network_peer_round_trip_time_seconds_count{{To=\"{id:x}\"}}");
    wait_until(addresses[leader], &round_trips, |count| count > 0.0).await;
    servers.remove(follower).stop().await;
    let member = format!("node-{id}");
    let leader = servers.iter().find(|server| leads(server)).unwrap();
    let of = leader.addresses().client;
    let reachable = format!("sisyphus_member_reachable{{member=\"{member}\"}}");
    wait_for(of, &reachable, 0.0).await;
    wait_for(of, "sisyphus_unreachable_voters", 1.0).await;
    wait_for(of, "sisyphus_voters", 3.0).await;
    let failures = format!("etcd_network_peer_sent_failures_total{{To=\"{id:x}\"}}");
    wait_until(of, &failures, |count| count > 0.0).await;
    let changes = value(of, "etcd_server_leader_changes_seen_total").await;
    assert!(changes.unwrap() >= 1.0);
}

#[tokio::test]
async fn syncs_of_the_log_are_measured_apart_from_those_of_tables() {
    const PUTS: u32 = 200;
    /// A node that serves still writes its marker and its first events, at times of its own.
    const SYNCS_AFTER_START_MAX: f64 = 20.0;
    let node = SingleNode::start().await;
    let to = node.addresses.client;
    let log = "etcd_disk_wal_fsync_duration_seconds_count";
    let tables = "etcd_disk_backend_commit_duration_seconds_count";
    let tables_before = value(to, tables).await.unwrap();
    let before = value(to, log).await.unwrap();
    for _ in 0..PUTS {
        send(to, "PUT /v1/kv/k", &[], b"v").await;
    }
    let after = value(to, log).await.unwrap();
    assert!(after >= before + f64::from(PUTS), "{before} to {after}");
    let others = value(to, tables).await.unwrap() - tables_before;
    assert!(others <= SYNCS_AFTER_START_MAX, "{others}");
    let same = "sisyphus_fsync_duration_seconds_count{files=\"log\"}";
    assert!(value(to, same).await.unwrap() >= after);
}
