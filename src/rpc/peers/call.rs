//! The gRPC call that carries a lane, on an HTTP/2 connection of its own.
//!
//! A complete client passes each message through a task for the body, which also wakes itself, and one for the connection. That
//! makes three polls, and a write has six such messages. Here one task takes the batches and drives the connection, in one poll.

use std::{
    fmt::Display,
    future::poll_fn,
    io::{self, ErrorKind},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker, ready},
};

use bytes::Bytes;
use h2::{
    Ping, PingPong, SendStream,
    client::{Builder, Connection, ResponseFuture, SendRequest},
};
use hyper::header::{CONTENT_TYPE, HeaderValue, TE};
use parking_lot::Mutex;
use sisyphus_proto::framing;
use tokio_stream::Stream;
use tonic::{
    Code, Request, Response, Status,
    metadata::{GRPC_CONTENT_TYPE, MetadataMap},
};

use super::{BATCH_BYTES, KEEP_ALIVE, queue::Batches};
use crate::{
    env::task::{Tasks, select, sleep, timeout},
    proto::peer::DeliverEnd,
    tls::{self, AnyStream, TlsContext},
    types::Endpoint,
};

/// The path of the method.
const DELIVER: &str = "/sisyphus.peer.Peer/Deliver";

/// The size of the largest response, in bytes. It is within the first flow-control window, which is never renewed.
const RESPONSE_BYTES_MAX: usize = 32 << 10;

type Driver = Connection<Box<dyn AnyStream>>;

/// A connection to a peer, before its call.
pub(super) struct PeerConnection {
    sender: SendRequest<Bytes>,
    driver: Driver,
    authority: String,
}

/// The waker of a connection. It has no effect while the task is about to poll that connection anyway.
#[derive(Default)]
struct DriverWaker(Mutex<Option<Waker>>);

impl Wake for DriverWaker {
    fn wake(self: Arc<Self>) {
        let task = self.0.lock().take();
        task.into_iter().for_each(Waker::wake);
    }
}

impl PeerConnection {
    /// Connects, encrypted if there is `tls`. Errors: the cause in words.
    pub async fn open(url: &Endpoint, tls: Option<&TlsContext>) -> Result<Self, String> {
        let socket = tls::connect_any(url, tls).await?;
        let handshake = Builder::new()
            .enable_push(false)
            .max_send_buffer_size(BATCH_BYTES)
            .handshake(socket);
        let (sender, driver) = handshake.await.map_err(explain)?;
        Ok(PeerConnection {
            sender,
            driver,
            authority: url.authority(),
        })
    }

    /// Sends the batches until the peer responds. The connection ends with this future. Errors: the cause in words.
    pub async fn deliver(
        mut self,
        request: Request<Batches>,
    ) -> Result<Response<DeliverEnd>, String> {
        let (metadata, _, batches) = request.into_parts();
        let url = format!("http://{}{DELIVER}", self.authority);
        let head = hyper::Request::post(url).body(());
        let mut head = head.map_err(|error| error.to_string())?;
        let headers = head.headers_mut();
        *headers = metadata.into_headers();
        headers.insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
        headers.insert(TE, HeaderValue::from_static("trailers"));
        let (response, stream) = self.sender.send_request(head, false).map_err(explain)?;
        let pings = self.driver.ping_pong().expect("nothing else sends pings");
        let mut tasks = Tasks::default();
        tasks.spawn(drive(self.driver, stream, batches));
        select! {
            biased;
            ended = read_response(response) => ended,
            reason = keep_alive(pings) => Err(reason),
        }
    }
}

/// Drives a connection until it ends, and sends the batches as long as their stream accepts them. The response has any error.
async fn drive(mut driver: Driver, mut stream: SendStream<Bytes>, mut batches: Batches) {
    let target = Arc::<DriverWaker>::default();
    let (waker, mut is_sending) = (Waker::from(target.clone()), true);
    let _ = poll_fn(|cx| {
        *target.0.lock() = None;
        is_sending = is_sending && poll_send(&mut stream, &mut batches, cx).is_pending();
        *target.0.lock() = Some(cx.waker().clone());
        Pin::new(&mut driver).poll(&mut Context::from_waker(&waker))
    })
    .await;
}

/// Passes batches on while the stream has room. Ready once the stream or the queue has ended.
fn poll_send(
    stream: &mut SendStream<Bytes>,
    batches: &mut Batches,
    cx: &mut Context<'_>,
) -> Poll<()> {
    loop {
        stream.reserve_capacity(1);
        while stream.capacity() == 0 {
            let Some(Ok(_)) = ready!(stream.poll_capacity(cx)) else {
                return Poll::Ready(());
            };
        }
        let batch = ready!(Pin::new(&mut *batches).poll_next(cx));
        let data = batch.as_ref().and_then(framing::encode);
        if data.is_none_or(|data| stream.send_data(data, false).is_err()) {
            return Poll::Ready(());
        }
    }
}

/// Sends pings until one fails. Returns the reason.
async fn keep_alive(mut pings: PingPong) -> String {
    loop {
        sleep(KEEP_ALIVE).await;
        match timeout(KEEP_ALIVE, pings.ping(Ping::opaque())).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => return explain(error),
            Err(_) => return format!("no answer to a ping within {KEEP_ALIVE:?}"),
        }
    }
}

/// Waits for the end of the call.
async fn read_response(response: ResponseFuture) -> Result<Response<DeliverEnd>, String> {
    let (head, mut body) = response.await.map_err(explain)?.into_parts();
    let foreign = || foreign_answer(head.status);
    let check = |status: Status| match status.code() {
        Code::Ok => Ok(()),
        Code::Unimplemented => Err(foreign_answer("a client port")),
        _ => Err(status.message().to_owned()),
    };
    Status::from_header_map(&head.headers).map_or(Ok(()), check)?;
    let mut data = Vec::new();
    while let Some(piece) = body.data().await {
        data.extend_from_slice(&piece.map_err(explain)?);
        if data.len() > RESPONSE_BYTES_MAX {
            return Err(foreign());
        }
    }
    let trailers = body.trailers().await.map_err(explain)?;
    let status = trailers.as_ref().and_then(Status::from_header_map);
    check(status.ok_or_else(foreign)?)?;
    let mut response = Response::new(framing::decode(&data).ok_or_else(foreign)?);
    *response.metadata_mut() = MetadataMap::from_headers(head.headers);
    Ok(response)
}

/// Returns the reason for giving up a port that answers in this way.
fn foreign_answer(kind: impl Display) -> String {
    format!("the answer is not that of a member's peer port ({kind}): check its peer URL")
}

/// Returns the cause of a connection's end.
fn explain(error: h2::Error) -> String {
    match error.get_io().map(io::Error::kind) {
        Some(ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe) => "closed by the peer".to_owned(),
        None if error.is_library() && error.is_go_away() => foreign_answer("no valid HTTP/2"),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use hyper::{HeaderMap, StatusCode};
    use tokio::{
        io::AsyncWriteExt,
        net::{TcpListener, TcpStream},
    };

    use super::*;
    use crate::{env::Lane, queue::queue, queue_limits};

    /// Returns the reason for which a call ends that `answer` responds to.
    async fn end_of_call(answer: impl AsyncFnOnce(TcpStream)) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = listener.local_addr().unwrap().to_string().parse().unwrap();
        let connection = PeerConnection::open(&url, None).await.unwrap();
        let (_queue, batches) = queue(Default::default(), queue_limits(Lane::Urgent));
        let (socket, _) = listener.accept().await.unwrap();
        let call = connection.deliver(Request::new(batches));
        tokio::join!(call, answer(socket)).0.unwrap_err()
    }

    async fn read_all(mut socket: TcpStream) {
        let _ = tokio::io::copy(&mut socket, &mut tokio::io::sink()).await;
    }

    async fn end_after(status: StatusCode, headers: HeaderMap, body: Bytes) -> String {
        end_of_call(async |socket| {
            let mut connection = h2::server::handshake(socket).await.unwrap();
            let (_, mut respond) = connection.accept().await.unwrap().unwrap();
            let mut response = hyper::Response::new(());
            (*response.status_mut(), *response.headers_mut()) = (status, headers);
            let mut stream = respond.send_response(response, body.is_empty()).unwrap();
            if !body.is_empty() {
                stream.send_data(body, true).unwrap();
            }
            while let Some(Ok(_)) = connection.accept().await {}
        })
        .await
    }

    #[tokio::test]
    async fn a_refusal_keeps_its_reason() {
        let mut headers = HeaderMap::new();
        let refusal = Status::failed_precondition("another cluster: für 7");
        refusal.add_header(&mut headers).unwrap();
        let reason = end_after(StatusCode::OK, headers, Bytes::new()).await;
        assert_eq!(reason, "another cluster: für 7");
    }

    #[tokio::test]
    async fn the_answer_of_a_web_server_ends_the_call_whatever_its_size() {
        for bytes in [0, 100, 1 << 20] {
            let page = vec![b'x'; bytes].into();
            let reason = end_after(StatusCode::NOT_FOUND, HeaderMap::new(), page).await;
            assert!(reason.contains("(404 Not Found)"), "{bytes}: {reason}");
        }
    }

    #[tokio::test]
    async fn a_port_with_http1_or_for_clients_is_named() {
        let refuse = async |mut socket: TcpStream| {
            let response = b"HTTP/1.1 400 Bad Request\r\n\r\n";
            socket.write_all(response).await.unwrap();
            read_all(socket).await;
        };
        assert_eq!(end_of_call(refuse).await, foreign_answer("no valid HTTP/2"));

        let mut headers = HeaderMap::new();
        Status::unimplemented("").add_header(&mut headers).unwrap();
        let reason = end_after(StatusCode::OK, headers, Bytes::new()).await;
        assert_eq!(reason, foreign_answer("a client port"));
    }

    #[tokio::test]
    async fn a_peer_that_only_reads_is_given_up() {
        let reason = end_of_call(read_all).await;
        assert!(reason.starts_with("no answer to a ping"), "{reason}");
    }
}
