//! gRPC on a bare HTTP/2 connection. The programs in `benches/api` include this file too.
//!
//! A load generator may share its cores with the servers. A complete client passes each call through two further tasks, and
//! copies each message twice.

use std::error::Error;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::{
    RecvStream, SendStream,
    client::{Builder, SendRequest},
};
use hyper::{
    HeaderMap, Request, Uri,
    header::{CONTENT_TYPE, HeaderValue, TE},
    http::uri::{Authority, PathAndQuery, Scheme},
};
use prost::Message;
use sisyphus_proto::framing::{self, PREFIX_BYTES};
use tokio::net::TcpStream;
use tonic::{Code, Status, metadata::GRPC_CONTENT_TYPE};

/// The reason why a call has failed.
pub type CallFailure = Box<dyn Error + Send + Sync>;

type CallResult<T> = Result<T, CallFailure>;

/// The size of the largest response, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// The flow-control windows of a stream and of a connection, in bytes. They are those of the complete client.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 5 << 20;

/// A connection to one node. Clones share it, and it is not opened again.
#[derive(Clone)]
pub struct BareConnection {
    sender: SendRequest<Bytes>,
    authority: Authority,
}

/// The responses of a call, which ends when this is dropped.
pub struct Responses {
    /// Keeps the call open.
    _requests: SendStream<Bytes>,
    /// They have the status of a call without any response.
    headers: HeaderMap,
    body: RecvStream,
    /// The rest of the last frame.
    unread: Bytes,
}

impl BareConnection {
    /// Connects to `HOST:PORT`.
    #[allow(clippy::disallowed_methods, reason = "no simulation has real sockets")]
    pub async fn open(endpoint: &str) -> CallResult<BareConnection> {
        let stream = TcpStream::connect(endpoint).await?;
        stream.set_nodelay(true)?;
        let (sender, driver) = Builder::new()
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .handshake(stream)
            .await?;
        tokio::spawn(driver);
        let authority = endpoint.parse()?;
        Ok(BareConnection { sender, authority })
    }

    /// Calls a method with one request and one response.
    pub async fn call<R: Message + Default>(
        &self,
        method: &'static str,
        request: impl Message,
    ) -> CallResult<R> {
        let mut responses = self.send(method, &[request], true).await?;
        let response = responses.next().await?;
        while responses.fill().await? {}
        Ok(response)
    }

    /// Begins a call with these requests. Unless it `is_complete`, their stream stays open.
    pub async fn send(
        &self,
        method: &'static str,
        messages: &[impl Message],
        is_complete: bool,
    ) -> CallResult<Responses> {
        let uri = Uri::builder()
            .scheme(Scheme::HTTP)
            .authority(self.authority.clone())
            .path_and_query(PathAndQuery::from_static(method));
        let request = Request::post(uri.build()?)
            .header(CONTENT_TYPE, GRPC_CONTENT_TYPE)
            .header(TE, HeaderValue::from_static("trailers"));
        let mut data = Vec::new();
        for message in messages {
            framing::append(&mut data, message, message.encoded_len().try_into()?);
        }
        let mut sender = self.sender.clone().ready().await?;
        let (response, mut requests) = sender.send_request(request.body(())?, false)?;
        requests.send_data(data.into(), is_complete)?;
        let (head, body) = response.await?.into_parts();
        Ok(Responses {
            _requests: requests,
            headers: head.headers,
            body,
            unread: Bytes::new(),
        })
    }
}

impl Responses {
    /// Returns the next response. Errors: the call has ended.
    pub async fn next<R: Message + Default>(&mut self) -> CallResult<R> {
        let prefix = self.read(PREFIX_BYTES).await?;
        let length = framing::announced_length(&prefix).ok_or("a response without a length")?;
        if length > RESPONSE_BYTES_MAX {
            return Err("the response is too large".into());
        }
        Ok(R::decode(self.read(length).await?)?)
    }

    /// Reads so many bytes. They are copied only if they span several frames.
    async fn read(&mut self, length: usize) -> CallResult<Bytes> {
        let mut joined = BytesMut::new();
        while joined.len() < length {
            if self.unread.is_empty() && !self.fill().await? {
                return Err("a call has ended without its response".into());
            }
            if joined.is_empty() && self.unread.len() >= length {
                return Ok(self.unread.split_to(length));
            }
            let missing = length - joined.len();
            joined.reserve(missing);
            joined.put((&mut self.unread).take(missing));
        }
        Ok(joined.freeze())
    }

    /// Receives the next frame. Returns false at the end of a successful call.
    async fn fill(&mut self) -> CallResult<bool> {
        if let Some(data) = self.body.data().await.transpose()? {
            self.body.flow_control().release_capacity(data.len())?;
            self.unread = data;
            return Ok(true);
        }
        let trailers = self.body.trailers().await?;
        let last = trailers.as_ref().unwrap_or(&self.headers);
        let code = last.get(Status::GRPC_STATUS);
        if code.is_some_and(|it| Code::from_bytes(it.as_bytes()) == Code::Ok) {
            return Ok(false);
        }
        let status = Status::from_header_map(last).ok_or("a call has ended without a status")?;
        Err(status.into())
    }
}
