//! Tests of unary gRPC calls whose messages arrive whole, in pieces, or not completely.

use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use sisyphus::rpc::{framing, proto::etcdserverpb::PutRequest};
use tokio::{net::TcpStream, time::timeout};

use crate::api::node::SingleNode;

/// Sends a put with one HTTP/2 frame for each piece. Returns true if it has succeeded.
async fn put(node: &SingleNode, pieces: &[Bytes]) -> bool {
    let stream = TcpStream::connect(node.addresses.client).await.unwrap();
    let (mut connection, driver) = h2::client::handshake(stream).await.unwrap();
    sisyphus::env::task::spawn(driver);
    let request = Request::post("http://node/etcdserverpb.KV/Put");
    let request = request.header("content-type", "application/grpc").body(());
    let (response, mut body) = connection.send_request(request.unwrap(), false).unwrap();
    for piece in pieces {
        body.send_data(piece.clone(), false).unwrap();
    }
    body.send_data(Bytes::new(), true).unwrap();
    let response = timeout(Duration::from_secs(30), response).await.unwrap();
    let (head, mut body) = response.unwrap().into_parts();
    if let Some(status) = head.headers.get("grpc-status") {
        return status == "0";
    }
    while body.data().await.transpose().unwrap().is_some() {}
    body.trailers().await.unwrap().unwrap()["grpc-status"] == "0"
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_is_executed_if_all_of_its_pieces_arrive() {
    let node = SingleNode::start().await;
    let message = PutRequest {
        key: "k".into(),
        value: "v".into(),
        ..PutRequest::default()
    };
    let data = framing::encode(&message).unwrap();
    for at in 0..=data.len() {
        let pieces = [data.slice(..at), data.slice(at..)];
        assert!(put(&node, &pieces).await, "split at {at}");
        assert_eq!(put(&node, &pieces[..1]).await, at == data.len(), "{at}");
    }
}
