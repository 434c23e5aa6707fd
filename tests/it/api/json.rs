//! Tests of etcd's JSON API.

use serde_json::{Value, json};
use tokio::io::AsyncReadExt;

use crate::api::{
    client::{begin, send},
    node::{SingleNode, TIMEOUT},
};

async fn call(node: &SingleNode, method: &str, body: Value) -> (u16, Value) {
    let line = format!("POST /v3/{method}");
    let response = send(
        node.addresses.client,
        &line,
        &[],
        body.to_string().as_bytes(),
    )
    .await;
    (response.status, response.json())
}

#[tokio::test]
async fn requests_and_errors_have_the_format_of_etcd() {
    let node = SingleNode::start().await;
    let put = json!({ "key": "Zm9v", "value": "YmFy" });
    let (status, stored) = call(&node, "kv/put", put).await;
    assert_eq!((status, &stored["header"]["revision"]), (200, &json!("2")));
    let (_, found) = call(&node, "kv/range", json!({ "key": "Zm9v" })).await;
    let kv = json!({
        "key": "Zm9v", "value": "YmFy", "create_revision": "2", "mod_revision": "2", "version": "1",
    });
    assert_eq!(
        (&found["kvs"], &found["count"]),
        (&json!([kv]), &json!("1"))
    );
    let txn = json!({
        "compare": [{ "target": "VERSION", "key": "Zm9v", "version": 1 }],
        "success": [{ "requestDeleteRange": { "key": "Zm9v" } }],
    });
    let (_, txn) = call(&node, "kv/txn", txn).await;
    assert_eq!(txn["responses"][0]["response_delete_range"]["deleted"], "1");

    let text = "etcdserver: requested lease not found";
    let error = json!({ "error": text, "code": 5, "message": text });
    let revoked = call(&node, "lease/revoke", json!({ "ID": "7" })).await;
    assert_eq!(revoked, (404, error));
    assert_eq!(call(&node, "nothing", json!({})).await.0, 404);
    assert_eq!(call(&node, "kv/put", json!({ "key": 7 })).await.0, 400);
    let get = send(node.addresses.client, "GET /v3/kv/range", &[], b"").await;
    assert_eq!(get.status, 501);
}

#[tokio::test]
async fn a_watch_returns_a_line_for_every_change() {
    let node = SingleNode::start().await;
    let watch = br#"{"create_request":{"key":"Zm9v"}}"#;
    let mut stream = begin(node.addresses.client, "POST /v3/watch", &[], watch).await;
    let mut received = Vec::new();
    for wanted in ["\"created\":true", "\"value\":\"YmFy\""] {
        while !String::from_utf8_lossy(&received).contains(wanted) {
            let mut buffer = [0; 4096];
            let read = tokio::time::timeout(TIMEOUT, stream.read(&mut buffer));
            let length = read.await.expect("the event arrives").unwrap();
            assert!(length > 0, "the watch goes on after its last request");
            received.extend_from_slice(&buffer[..length]);
        }
        let put = json!({ "key": "Zm9v", "value": "YmFy" });
        assert_eq!(call(&node, "kv/put", put).await.0, 200);
    }
}

#[tokio::test]
async fn health_and_version_are_those_that_probes_for_etcd_expect() {
    let node = SingleNode::start().await;
    // There is a leader afterwards.
    assert_eq!(
        call(&node, "kv/range", json!({ "key": "Zm9v" })).await.0,
        200
    );
    let healthy = json!({ "health": "true", "reason": "" });
    for path in ["/health", "/health?serializable=true"] {
        let response = send(node.addresses.client, &format!("GET {path}"), &[], b"").await;
        assert_eq!((response.status, response.json()), (200, healthy.clone()));
    }
    let version = send(node.addresses.client, "GET /version", &[], b"").await;
    assert!(
        version.json()["etcdserver"]
            .as_str()
            .unwrap()
            .starts_with("3.")
    );
}
