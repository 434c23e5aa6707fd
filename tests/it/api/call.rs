//! gRPC calls whose headers and frames a test chooses.

use std::{net::SocketAddr, time::Duration};

use bytes::{Bytes, BytesMut};
use h2::{
    RecvStream, SendStream,
    client::{Builder, ResponseFuture, SendRequest},
};
use hyper::{HeaderMap, Request};
use prost::Message;
use sisyphus::{
    env::task::spawn,
    rpc::{
        framing,
        proto::etcdserverpb::{
            WatchCreateRequest, WatchRequest, WatchResponse, watch_request::RequestUnion,
        },
    },
};
use tokio::{net::TcpStream, time::timeout};
use tonic::Status;

use crate::api::node::TIMEOUT;

/// A call in progress.
pub struct RawCall {
    requests: SendStream<Bytes>,
    response: ResponseFuture,
    body: Option<RecvStream>,
    received: BytesMut,
}

/// Opens a connection that accepts responses of `window` bytes before they are read.
pub async fn connect(to: SocketAddr, window: u32) -> SendRequest<Bytes> {
    let stream = TcpStream::connect(to).await.unwrap();
    let mut builder = Builder::new();
    builder.initial_window_size(window);
    builder.initial_connection_window_size(1 << 30);
    let (connection, driver) = builder.handshake(stream).await.unwrap();
    spawn(driver);
    connection
}

impl RawCall {
    /// Sends the headers of a call.
    pub async fn begin(on: &SendRequest<Bytes>, path: &str, headers: &[(&str, &str)]) -> RawCall {
        let mut request = Request::post(format!("http://node{path}"));
        for (name, value) in [("content-type", "application/grpc")].iter().chain(headers) {
            request = request.header(*name, *value);
        }
        let mut on = on.clone().ready().await.unwrap();
        let (response, requests) = on.send_request(request.body(()).unwrap(), false).unwrap();
        RawCall {
            requests,
            response,
            body: None,
            received: BytesMut::new(),
        }
    }

    /// Begins a stream with one watch, and waits until that is created.
    pub async fn watch(on: &SendRequest<Bytes>, create: WatchCreateRequest) -> RawCall {
        let mut call = RawCall::begin(on, "/etcdserverpb.Watch/Watch", &[]).await;
        let request_union = Some(RequestUnion::CreateRequest(create));
        let request = framing::encode(&WatchRequest { request_union }).unwrap();
        call.send(request, false);
        assert!(call.next::<WatchResponse>().await.unwrap().created);
        call
    }

    /// Sends a frame. The server may have responded already.
    pub fn send(&mut self, data: Bytes, is_last: bool) {
        let _ = self.requests.send_data(data, is_last);
    }

    /// Returns the next response. Errors: the call has ended with this status, which may be OK.
    pub async fn next<M: Message + Default>(&mut self) -> Result<M, Status> {
        self.next_within(TIMEOUT).await
    }

    /// Does the same for a response that may take so long.
    pub async fn next_within<M: Message + Default>(&mut self, time: Duration) -> Result<M, Status> {
        let message = timeout(time, self.receive()).await;
        let message = message.expect("the server responds in time")?;
        Ok(framing::decode(&message).unwrap())
    }

    /// Waits for the headers of the response. Errors: the call has ended.
    pub async fn accepted(&mut self) -> Result<(), Status> {
        if self.body.is_none() {
            let (head, body) = (&mut self.response).await.unwrap().into_parts();
            assert_eq!(head.status, 200);
            self.body = Some(body);
            return Status::from_header_map(&head.headers).map_or(Ok(()), Err);
        }
        Ok(())
    }

    async fn receive(&mut self) -> Result<BytesMut, Status> {
        self.accepted().await?;
        let body = self.body.as_mut().unwrap();
        loop {
            let length = framing::announced_length(&self.received);
            let length = length.map(|length| framing::PREFIX_BYTES + length);
            if let Some(length) = length.filter(|length| *length <= self.received.len()) {
                return Ok(self.received.split_to(length));
            }
            let Some(data) = body.data().await.transpose().unwrap() else {
                let trailers: HeaderMap = body.trailers().await.unwrap().unwrap();
                return Err(Status::from_header_map(&trailers).unwrap());
            };
            body.flow_control().release_capacity(data.len()).unwrap();
            self.received.extend_from_slice(&data);
        }
    }
}
