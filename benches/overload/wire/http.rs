//! Connections for gRPC, etcd's JSON API and the HTTP API.

use std::{
    cell::Cell,
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll},
    vec,
};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::{
    HeaderMap, Method, Response,
    body::{Body, Frame, Incoming, SizeHint},
    client::conn::{http1, http2},
    header::{AUTHORIZATION, CONTENT_TYPE, HOST, TE},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use sisyphus_bench_api::Result;
use tokio::{net::TcpStream, time::sleep};
use tonic::{Code, Status};

use super::{
    Outcome, Protocol, Request, STALL, STALLED_BYTES, Target,
    encode::{Encoded, coalesce},
};

/// The flow-control window of a stream that is read, in bytes.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;

/// The window of a connection. It is so large that only those of the streams count.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

/// A connection, or with HTTP/2 a handle on one.
pub struct HttpConnection {
    sender: Sender,
    target: Target,
}

enum Sender {
    Http1(http1::SendRequest<Chunks>),
    Http2(http2::SendRequest<Chunks>),
}

impl HttpConnection {
    /// Begins to speak the target's protocol on a stream.
    pub async fn open(stream: TcpStream, target: &Target) -> hyper::Result<HttpConnection> {
        let stream = TokioIo::new(stream);
        let sender = if target.protocol == Protocol::Grpc {
            let window = if target.stalls {
                STALLED_BYTES
            } else {
                STREAM_WINDOW_BYTES
            };
            let (sender, driver) = http2::Builder::new(TokioExecutor::new())
                .initial_stream_window_size(window)
                .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                .handshake(stream)
                .await?;
            tokio::spawn(driver);
            Sender::Http2(sender)
        } else {
            let (sender, driver) = http1::handshake(stream).await?;
            tokio::spawn(driver);
            Sender::Http1(sender)
        };
        Ok(HttpConnection {
            sender,
            target: target.clone(),
        })
    }

    /// Returns a further handle; `None` with HTTP/1.
    pub fn share(&self) -> Option<HttpConnection> {
        let Sender::Http2(sender) = &self.sender else {
            return None;
        };
        Some(HttpConnection {
            sender: Sender::Http2(sender.clone()),
            target: self.target.clone(),
        })
    }

    /// Returns true if the connection has ended.
    pub fn is_closed(&self) -> bool {
        match &self.sender {
            Sender::Http1(sender) => sender.is_closed(),
            Sender::Http2(sender) => sender.is_closed(),
        }
    }

    /// Makes a call, and reads its response to the end. Errors: the stream or the connection was closed.
    pub async fn call(
        &mut self,
        request: &Request,
        received: &Cell<u64>,
    ) -> hyper::Result<Outcome> {
        let encoded = match self.target.protocol {
            Protocol::Grpc => request.grpc(),
            Protocol::Gateway => request.gateway(),
            _ => request.http(),
        };
        let is_grpc = self.target.protocol == Protocol::Grpc;
        let stays_open = is_grpc && matches!(request, Request::Watch { .. });
        let (head, mut body) = self.send(encoded, stays_open).await?.into_parts();
        if !head.status.is_success() {
            let text = body.collect().await?.to_bytes();
            return Ok(match head.status.as_u16() {
                429 | 503 => Outcome::Refused,
                401 | 403 => Outcome::Denied,
                status => outcome_of_error(status, &String::from_utf8_lossy(&text)),
            });
        }
        if self.target.stalls && !body.is_end_stream() {
            sleep(STALL).await;
        }
        // A gRPC call that fails at once has its status in the headers.
        let mut trailers = head.headers;
        while let Some(frame) = body.frame().await {
            match frame?.into_data() {
                Ok(data) => received.update(|bytes| bytes + data.len() as u64),
                Err(frame) => trailers = frame.into_trailers().unwrap_or_default(),
            }
        }
        Ok(if is_grpc {
            grpc_outcome(&trailers)
        } else {
            Outcome::Done
        })
    }

    async fn send(
        &mut self,
        (method, path, chunks): Encoded,
        stays_open: bool,
    ) -> hyper::Result<Response<Incoming>> {
        let Target {
            protocol,
            address,
            login,
            ..
        } = &self.target;
        let mut request = hyper::Request::builder().method(method);
        request = match protocol {
            Protocol::Grpc => request
                .uri(format!("http://{address}{path}"))
                .header(CONTENT_TYPE, "application/grpc")
                .header(TE, "trailers"),
            _ => request.uri(path).header(HOST, address),
        };
        if let Some(login) = login {
            request = match protocol {
                Protocol::Grpc => request.header("token", &login.token),
                Protocol::Gateway => request.header(AUTHORIZATION, &login.token),
                _ => request.header(AUTHORIZATION, format!("Bearer {}", login.token)),
            };
        }
        let body = Chunks {
            rest: coalesce(chunks).into_iter(),
            has_length: *protocol != Protocol::Grpc,
            stays_open,
        };
        let request = request.body(body).expect("keys and tokens are ASCII");
        match &mut self.sender {
            Sender::Http1(sender) => {
                sender.ready().await?;
                sender.send_request(request).await
            }
            Sender::Http2(sender) => sender.send_request(request).await,
        }
    }
}

/// Makes one request on a new connection, and returns its response. A request with a body is a `POST`.
pub async fn fetch_json(
    address: &str,
    path: &str,
    body: Option<serde_json::Value>,
) -> Result<serde_json::Value> {
    let target = Target {
        protocol: Protocol::Gateway,
        address: address.to_owned(),
        login: None,
        stalls: false,
    };
    let mut connection = HttpConnection::open(TcpStream::connect(address).await?, &target).await?;
    let method = if body.is_some() {
        Method::POST
    } else {
        Method::GET
    };
    let chunks = Vec::from_iter(body.map(|json| json.to_string().into()));
    let (head, body) = connection
        .send((method, path.to_owned(), chunks), false)
        .await?
        .into_parts();
    let text = body.collect().await?.to_bytes();
    if !head.status.is_success() {
        return Err(format!("{path}: {} {}", head.status, String::from_utf8_lossy(&text)).into());
    }
    Ok(serde_json::from_slice(&text)?)
}

fn grpc_outcome(trailers: &HeaderMap) -> Outcome {
    let Some(status) = Status::from_header_map(trailers) else {
        return Outcome::Error("a response has no status".to_owned());
    };
    match status.code() {
        Code::Ok => Outcome::Done,
        Code::ResourceExhausted => Outcome::Refused,
        Code::Unauthenticated | Code::PermissionDenied => Outcome::Denied,
        code => outcome_of_error(code, status.message()),
    }
}

/// Returns the outcome of an error with any other code. etcd gives a missing login the code of any invalid argument.
fn outcome_of_error(code: impl std::fmt::Debug, text: &str) -> Outcome {
    if text.contains("user name is empty") {
        return Outcome::Denied;
    }
    Outcome::Error(format!("{code:?} {:.120}", text.trim()))
}

/// The body of a request.
struct Chunks {
    /// The chunks that have not been sent.
    rest: vec::IntoIter<Bytes>,
    /// True if the request announces its length, which gRPC clients do not.
    has_length: bool,
    /// True if the body never ends, like that of a real client's stream of watches.
    stays_open: bool,
}

impl Body for Chunks {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context,
    ) -> Poll<Option<std::result::Result<Frame<Bytes>, Infallible>>> {
        match self.rest.next() {
            None if self.stays_open => Poll::Pending,
            chunk => Poll::Ready(chunk.map(Frame::data).map(Ok)),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.rest.len() == 0 && !self.stays_open
    }

    fn size_hint(&self) -> SizeHint {
        if !self.has_length {
            return SizeHint::default();
        }
        SizeHint::with_exact(
            self.rest
                .as_slice()
                .iter()
                .map(|chunk| chunk.len() as u64)
                .sum(),
        )
    }
}
