//! Tests of users through the HTTP API and etcd's JSON API.

#![expect(clippy::disallowed_methods, reason = "a test writes a password file")]

use serde_json::{Value, json};

use crate::api::{
    client::{HttpResponse, send},
    node::{SingleNode, TempDir, start_beside},
};

/// Executes a method of the JSON API, with a header if it is not empty.
async fn call(node: &SingleNode, method: &str, header: &str, body: Value) -> HttpResponse {
    let line = format!("POST /v3/auth/{method}");
    let headers: &[&str] = match header {
        "" => &[],
        header => &[header],
    };
    send(
        node.addresses.client,
        &line,
        headers,
        body.to_string().as_bytes(),
    )
    .await
}

/// A node with the users root and joe, both with the password `pw`. Joe may read keys with the prefix `a`.
pub async fn with_users() -> SingleNode {
    let node = SingleNode::start().await;
    let range = json!({ "permType": "READ", "key": "YQ==", "range_end": "Yg==" });
    for (method, body) in [
        ("user/add", json!({ "name": "root", "password": "pw" })),
        ("user/grant", json!({ "user": "root", "role": "root" })),
        ("user/add", json!({ "name": "joe", "password": "pw" })),
        ("role/add", json!({ "name": "r" })),
        ("role/grant", json!({ "name": "r", "perm": range })),
        ("user/grant", json!({ "user": "joe", "role": "r" })),
        ("enable", json!({})),
    ] {
        let response = call(&node, method, "", body).await;
        assert_eq!(response.status, 200, "{method}: {response:?}");
    }
    node
}

#[tokio::test]
async fn http_clients_authenticate_with_a_password_or_a_token() {
    let node = with_users().await;
    let to = node.addresses.client;
    // root:pw and joe:pw
    let [root, joe] =
        ["cm9vdDpwdw==", "am9lOnB3"].map(|basic| format!("authorization: Basic {basic}"));
    let nobody = send(to, "GET /v1/kv/a", &[], b"").await;
    assert_eq!(nobody.status, 401);
    assert!(nobody.header("www-authenticate").starts_with("Basic"));
    for target in ["/v1/kv/a1", "/put?key=a1&val=1"] {
        let put = format!("PUT {target}");
        assert_eq!(send(to, &put, &[&root], b"1").await.status, 200, "{target}");
        assert_eq!(send(to, &put, &[&joe], b"1").await.status, 403, "{target}");
    }
    assert_eq!(
        send(to, "GET /v1/kv?prefix=a", &[&joe], b"").await.status,
        200
    );
    assert_eq!(send(to, "GET /v1/kv", &[&joe], b"").await.status, 403);
    assert_eq!(send(to, "GET /v1/kv/b", &[&joe], b"").await.status, 403);
    let wrong = "authorization: Basic am9lOng=";
    assert_eq!(send(to, "GET /v1/kv/a1", &[wrong], b"").await.status, 401);

    let login = json!({ "name": "joe", "password": "pw" });
    let token = call(&node, "authenticate", "", login).await.json()["token"].clone();
    let bearer = format!("authorization: Bearer {}", token.as_str().unwrap());
    assert_eq!(send(to, "GET /v1/kv/a1", &[&bearer], b"").await.status, 200);
    let list = call(&node, "user/list", &bearer, json!({})).await;
    assert_eq!(list.status, 403, "{list:?}");
    let own = call(&node, "user/get", &bearer, json!({ "name": "joe" })).await;
    assert_eq!(own.json()["roles"], json!(["r"]));
    // A new password ends the old tokens.
    let password = json!({ "name": "joe", "password": "new" });
    assert_eq!(
        call(&node, "user/changepw", &root, password).await.status,
        401,
        "no token"
    );
    let login = json!({ "name": "root", "password": "pw" });
    let token = call(&node, "authenticate", "", login).await.json()["token"].clone();
    let administrator = format!("authorization: {}", token.as_str().unwrap());
    let password = json!({ "name": "joe", "password": "new" });
    assert_eq!(
        call(&node, "user/changepw", &administrator, password)
            .await
            .status,
        200
    );
    assert_eq!(send(to, "GET /v1/kv/a1", &[&bearer], b"").await.status, 401);
}

#[tokio::test]
async fn probes_and_a_cluster_without_users_serve_everybody() {
    let node = SingleNode::start().await;
    let basic = "authorization: Basic am9lOnB3";
    let put = send(node.addresses.client, "PUT /v1/kv/a", &[basic], b"1").await;
    assert_eq!(put.status, 200, "{put:?}");
    let node = with_users().await;
    for target in ["/readyz", "/health", "/metrics", "/v1/status"] {
        let line = format!("GET {target}");
        let response = send(node.addresses.client, &line, &[], b"").await;
        assert_eq!(response.status, 200, "{target}: {response:?}");
    }
}

#[tokio::test]
async fn a_node_joins_a_cluster_with_users_as_the_configured_one() {
    let (node, dir) = (with_users().await, TempDir::new());
    let file = dir.path().join("user");
    std::fs::write(&file, "root:pw\n").unwrap();
    let joined = start_beside(&node, &dir, |config| config.join_user_file = Some(file)).await;
    let members = node.server.gateway().members();
    assert_eq!(members.named("node-2").unwrap().id, joined.node());
}
