//! Writes of release 0.1, whose identity has no start of its session.

use sisyphus::rpc::proto::etcdserverpb::{PutRequest, kv_client::KvClient};
use tonic::{Request, transport::Channel};

use crate::api::{
    client::send,
    node::{TempDir, three_nodes},
};

#[tokio::test]
async fn a_write_without_a_start_is_applied_once_by_every_node_and_protocol() {
    let dir = TempDir::new();
    let servers = three_nodes(&dir).await;
    let addresses: Vec<_> = servers
        .iter()
        .map(|server| server.addresses().client)
        .collect();
    for sequence in 1..=2 {
        let number = format!("sisyphus-sequence: {sequence}");
        for to in &addresses {
            let put = send(
                *to,
                "PUT /v1/kv/k",
                &["sisyphus-client-id: 7", &number],
                b"v",
            )
            .await;
            assert_eq!(put.json()["revision"], 1 + sequence, "{}", put.text());
        }
    }
    for to in &addresses {
        let channel = Channel::from_shared(format!("http://{to}")).unwrap();
        let mut request = Request::new(PutRequest {
            key: "k".into(),
            value: "w".into(),
            ..PutRequest::default()
        });
        request
            .metadata_mut()
            .insert("sisyphus-client-id", 8.into());
        request.metadata_mut().insert("sisyphus-sequence", 1.into());
        let mut kv = KvClient::new(channel.connect().await.unwrap());
        let put = kv.put(request).await.unwrap().into_inner();
        assert_eq!(put.header.unwrap().revision, 4);
    }
    let got = send(addresses[0], "GET /v1/kv/k", &[], b"").await;
    assert_eq!(got.header("sisyphus-version"), "3");
}
