//! Deadlines that are later than the configured timeout.

use std::{net::SocketAddr, time::Duration};

use serde_json::json;
use sisyphus::{
    env::task::{now, sleep, spawn},
    rpc::{
        framing,
        proto::etcdserverpb::{PutRequest, PutResponse},
    },
};
use tonic::{Code, Status};

use super::{KEY, call, ready};
use crate::{
    api::{
        call::{RawCall, connect},
        client::{begin, finish, send},
    },
    support::Cluster,
};

const HOUR: &str = "grpc-timeout: 1H";
const HTTP_HOUR: &str = "sisyphus-timeout-ms: 3600000";

/// Writes through gRPC, with a deadline of an hour.
async fn put(to: SocketAddr) -> Result<PutResponse, Status> {
    let connection = connect(to, 1 << 20).await;
    let headers = [("grpc-timeout", "1H")];
    let mut call = RawCall::begin(&connection, "/etcdserverpb.KV/Put", &headers).await;
    let request = PutRequest {
        key: "k".into(),
        ..PutRequest::default()
    };
    call.send(framing::encode(&request).unwrap(), true);
    call.next().await
}

/// Starts three nodes with this timeout and pauses two of them. Returns the address of the first.
async fn without_quorum(name: &str, timeout_ms: u64) -> (Cluster, SocketAddr) {
    let limit = format!("--limit=request_timeout_ms={timeout_ms}");
    let cluster = Cluster::start_with(name, 3, &[&limit]);
    let to = ready(&cluster, 0).await;
    for at in [1, 2] {
        cluster.signal(at, "-STOP");
    }
    (cluster, to)
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_outlast_a_stall_that_is_longer_than_the_configured_timeout() {
    let (cluster, to) = without_quorum("long-deadline", 5_000).await;
    let grpc = spawn(put(to));
    let json = spawn(call(to, "kv/range", &[HOUR], json!({ "key": KEY })));
    let http = spawn(send(to, "PUT /v1/kv/k", &[HTTP_HOUR], b""));
    let usual = call(to, "kv/range", &[], json!({ "key": KEY })).await;
    assert_eq!(usual.status, 503, "a request without a deadline");
    sleep(Duration::from_secs(1)).await;
    for at in [1, 2] {
        cluster.signal(at, "-CONT");
    }
    grpc.await.unwrap().unwrap();
    assert_eq!(json.await.unwrap().status, 200);
    assert_eq!(http.await.unwrap().status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_leader_answers_long_before_the_deadline() {
    let (_cluster, to) = without_quorum("leaderless-deadline", 400).await;
    // These begin while the node believes in its leader.
    let http = spawn(send(to, "PUT /v1/kv/k", &[HTTP_HOUR], b""));
    let status = put(to).await.unwrap_err();
    let expected = (Code::Unavailable, "etcdserver: request timed out");
    assert_eq!((status.code(), status.message()), expected);
    assert!([503, 504].contains(&http.await.unwrap().status));

    let began = now();
    let later = send(to, "PUT /v1/kv/k", &[HTTP_HOUR], b"").await;
    assert_eq!(later.json()["outcome"], "not done", "{}", later.text());
    assert!(
        began.elapsed() > Duration::from_millis(800),
        "three timeouts"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_request_is_answered_when_the_server_stops() {
    let flags = ["--limit=request_timeout_ms=1000"];
    let mut cluster = Cluster::start_with("deadline-at-stop", 1, &flags);
    let to = ready(&cluster, 0).await;
    let waiting = begin(to, "GET /v1/kv/k?min_revision=99", &[HTTP_HOUR], b"").await;
    // This one takes the configured time, in which the first has begun.
    let usual = send(to, "GET /v1/kv/k?min_revision=99", &[], b"").await;
    assert_eq!(usual.status, 503);
    cluster.signal(0, "-TERM");
    let response = finish(waiting).await;
    assert!(response.text().contains("stopping"), "{}", response.text());
    assert_eq!(cluster.ended(0).await, Some(0));
    assert!(!cluster.log(0).contains("aborting requests"));
}
