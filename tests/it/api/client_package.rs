//! The package `sisyphus-client`, as an application uses it.

use sisyphus_client::{Bytes, ClientError, Connections, session};

use crate::api::node::{SingleNode, TIMEOUT};

#[tokio::test]
async fn a_session_passes_over_a_dead_endpoint_and_tells_refusals_apart() {
    let node = SingleNode::start().await;
    let endpoints = ["127.0.0.1:1".to_owned(), node.addresses.client.to_string()];
    let mut client = session(&Connections::new(&endpoints).unwrap(), TIMEOUT);
    let (key, value) = (Bytes::from("key"), Bytes::from("value"));
    let stored = client.put(key.clone(), value.clone()).await.unwrap();
    let got = client.get(key, false).await.unwrap();
    assert_eq!(got.revision, stored.revision);
    assert_eq!(got.kv.unwrap().value, value);
    let refused = client.put(Bytes::new(), value).await;
    assert!(matches!(refused, Err(ClientError::Refused { .. })));
}
