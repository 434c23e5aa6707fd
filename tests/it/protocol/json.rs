//! The older prefix of the JSON API, the status of its streams, tokens, and conditions with negative numbers.

use std::time::Duration;

use serde_json::json;
use sisyphus::{
    env::task::sleep,
    rpc::{
        framing,
        proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse},
    },
};
use tokio::io::AsyncReadExt;

use super::{KEY, await_status, call, enable_users, login, must, ready};
use crate::{
    api::{
        call::{RawCall, connect},
        client::{begin, send},
    },
    support::Cluster,
};

#[tokio::test]
async fn v3beta_is_another_name_of_v3() {
    let cluster = Cluster::start_with("v3beta", 1, &["--bcrypt-cost=4"]);
    let to = ready(&cluster, 0).await;
    let body = json!({ "key": KEY }).to_string();
    let status = async |line| send(to, line, &[], body.as_bytes()).await.status;
    assert_eq!(status("POST /v3beta/kv/put").await, 200);
    let found = must(to, "kv/range", &[], json!({ "key": KEY })).await;
    assert_eq!(found["count"], "1");
    assert_eq!(status("POST /v3beta/nothing").await, 404);
    enable_users(to).await;
    assert_eq!(status("POST /v3beta/kv/put").await, 400, "no user");
}

#[tokio::test]
async fn a_stream_that_is_refused_has_the_status_of_its_error() {
    let cluster = Cluster::start_with("refused-streams", 1, &["--bcrypt-cost=4"]);
    let to = ready(&cluster, 0).await;
    must(to, "lease/grant", &[], json!({ "ID": 7, "TTL": 600 })).await;
    must(to, "kv/put", &[], json!({ "key": KEY, "lease": 7 })).await;
    enable_users(to).await;
    let joe = format!("authorization: {}", login(to, "joe").await);
    let body = json!({ "ID": 7, "name": KEY, "create_request": { "key": KEY } });
    for (method, token, status, code) in [
        ("watch", "authorization: wrong", 401, 16),
        ("lease/keepalive", "authorization: wrong", 401, 16),
        ("election/observe", "authorization: wrong", 401, 16),
        ("maintenance/snapshot", "authorization: wrong", 401, 16),
        ("lease/keepalive", &joe, 403, 7),
        ("election/observe", &joe, 403, 7),
        ("maintenance/snapshot", &joe, 403, 7),
    ] {
        let response = call(to, method, &[token], body.clone()).await;
        assert_eq!(response.status, status, "{method}: {}", response.text());
        assert_eq!(response.json()["error"]["code"], code, "{method}");
    }
    let root = format!("authorization: {}", login(to, "root").await);
    let silent = br#"{"name":"ZQ=="}"#;
    let mut stream = begin(to, "POST /v3/election/observe", &[&root], silent).await;
    let mut head = [0; 12];
    stream.read_exact(&mut head).await.unwrap();
    assert_eq!(&head, b"HTTP/1.1 200", "an election without a leader");
}

#[tokio::test]
async fn a_stream_without_a_quorum_is_unavailable() {
    let mut cluster =
        Cluster::start_with("leaderless-streams", 2, &["--limit=request_timeout_ms=500"]);
    let to = ready(&cluster, 0).await;
    cluster.kill(1);
    await_status(to, "/readyz", 503).await;
    let body = json!({ "ID": 7, "name": KEY, "create_request": { "key": KEY } });
    for method in ["lease/keepalive", "election/observe"] {
        let response = call(to, method, &[], body.clone()).await;
        assert_eq!(response.status, 503, "{method}: {}", response.text());
    }
}

#[tokio::test]
async fn keep_alives_count_as_use_of_a_token() {
    let flags = ["--bcrypt-cost=4", "--auth-token-ttl=3"];
    let cluster = Cluster::start_with("token-in-use", 1, &flags);
    let to = ready(&cluster, 0).await;
    must(to, "lease/grant", &[], json!({ "ID": 7, "TTL": 600 })).await;
    enable_users(to).await;
    let (used, unused) = (login(to, "root").await, login(to, "joe").await);
    let connection = connect(to, 1 << 20).await;
    let path = "/etcdserverpb.Lease/LeaseKeepAlive";
    let mut stream = RawCall::begin(&connection, path, &[("token", &used)]).await;
    for _ in 0..16 {
        stream.send(
            framing::encode(&LeaseKeepAliveRequest { id: 7 }).unwrap(),
            false,
        );
        let renewed: LeaseKeepAliveResponse = stream.next().await.unwrap();
        assert_eq!(renewed.ttl, 600);
        sleep(Duration::from_millis(250)).await;
    }
    for (token, status) in [(used, 200), (unused, 401)] {
        let token = format!("authorization: {token}");
        let read = call(to, "kv/range", &[&token], json!({ "key": KEY })).await;
        assert_eq!(read.status, status);
    }
}

#[tokio::test]
async fn every_counter_exceeds_a_negative_operand() {
    let cluster = Cluster::start("negative-operands", 1);
    let to = ready(&cluster, 0).await;
    must(to, "kv/put", &[], json!({ "key": KEY })).await;
    let targets = [
        ("VERSION", "version"),
        ("CREATE", "create_revision"),
        ("MOD", "mod_revision"),
    ];
    let relations = [
        ("GREATER", true),
        ("NOT_EQUAL", true),
        ("LESS", false),
        ("EQUAL", false),
    ];
    // A key, an absent one, and a range.
    for (key, end) in [(KEY, ""), ("eg==", ""), ("AA==", "AA==")] {
        for (target, field) in targets {
            for (result, holds) in relations {
                let compare = json!({ "key": key, "range_end": end, "target": target, "result": result, field: -1 });
                let txn =
                    json!({ "compare": [compare], "success": [{ "request_put": { "key": KEY } }] });
                let response = must(to, "kv/txn", &[], txn).await;
                assert_eq!(response["succeeded"] == true, holds, "{compare}");
            }
        }
    }
    let stranger = json!({ "leader": { "name": KEY, "key": "eg==", "rev": -1 } });
    assert_eq!(
        call(to, "election/proclaim", &[], stranger).await.status,
        400
    );
}

#[tokio::test]
async fn a_large_message_with_an_invalid_token_asks_for_a_new_login() {
    let cluster = Cluster::start_with("large-with-old-token", 1, &["--bcrypt-cost=4"]);
    let to = ready(&cluster, 0).await;
    enable_users(to).await;
    let body = json!({ "key": KEY, "value": "AAAA".repeat(1 << 20) });
    let response = call(to, "kv/put", &["authorization: old"], body).await;
    assert_eq!(response.json()["error"], "etcdserver: invalid auth token");
    // The refusal does not wait for the message.
    let connection = connect(to, 1 << 20).await;
    let mut put = RawCall::begin(&connection, "/etcdserverpb.KV/Put", &[("token", "old")]).await;
    put.send(vec![0, 0, 16, 0, 0].into(), false);
    let refused = put.next::<()>().await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: invalid auth token");
}
