//! Details of etcd's protocols that clients and operators rely on.

mod browsers;
mod deadlines;
mod json;
mod metrics;
mod probes;
mod reflection;
mod watches;

use std::{net::SocketAddr, time::Duration};

use serde_json::{Value, json};
use sisyphus::env::task::{sleep, timeout};
use tokio::net::TcpStream;

use crate::{
    api::client::{HttpResponse, send},
    support::{Cluster, PATIENCE},
};

/// The key `k` in etcd's JSON.
const KEY: &str = "aw==";

/// Waits until a request returns this status.
async fn await_status(to: SocketAddr, target: &str, status: u16) {
    let answers = async {
        while TcpStream::connect(to).await.is_err() || get(to, target).await.status != status {
            sleep(Duration::from_millis(30)).await;
        }
    };
    let answered = timeout(PATIENCE, answers).await;
    assert!(answered.is_ok(), "{target} does not return {status}");
}

/// Returns the client address of a node, once that is ready.
async fn ready(cluster: &Cluster, at: usize) -> SocketAddr {
    let to = cluster.address(at).parse().unwrap();
    await_status(to, "/readyz", 200).await;
    to
}

/// Sends a GET request.
pub async fn get(to: SocketAddr, target: &str) -> HttpResponse {
    send(to, &format!("GET {target}"), &[], b"").await
}

/// Calls a method of the JSON API.
async fn call(to: SocketAddr, method: &str, headers: &[&str], body: Value) -> HttpResponse {
    let (line, body) = (format!("POST /v3/{method}"), body.to_string());
    send(to, &line, headers, body.as_bytes()).await
}

/// Calls a method that must succeed.
async fn must(to: SocketAddr, method: &str, headers: &[&str], body: Value) -> Value {
    let response = call(to, method, headers, body).await;
    assert_eq!(response.status, 200, "{method}: {}", response.text());
    response.json()
}

/// Creates the users root and joe, who may read the key `k` alone, and requires a login.
pub async fn enable_users(to: SocketAddr) {
    for (method, body) in [
        ("user/add", json!({ "name": "root", "password": "pw" })),
        ("user/add", json!({ "name": "joe", "password": "pw" })),
        ("role/add", json!({ "name": "reader" })),
        (
            "role/grant",
            json!({ "name": "reader", "perm": { "key": KEY } }),
        ),
        ("user/grant", json!({ "user": "joe", "role": "reader" })),
        ("user/grant", json!({ "user": "root", "role": "root" })),
        ("enable", json!({})),
    ] {
        must(to, &format!("auth/{method}"), &[], body).await;
    }
}

/// Returns a token of a user.
pub async fn login(to: SocketAddr, name: &str) -> String {
    let login = json!({ "name": name, "password": "pw" });
    let response = must(to, "auth/authenticate", &[], login).await;
    response["token"].as_str().unwrap().to_owned()
}
