//! The connections of a port: HTTP/1 and HTTP/2, or the Redis protocol (`resp`), with and without TLS.
//!
//! Anyone who reaches a port can open connections, so every resource that a connection takes is limited:
//!
//! | resource | limit | module |
//! |---|---|---|
//! | open files | a number of connections; if all are taken, the one that is idle for longest is closed | `files`, `slots` |
//! | frames and streams of HTTP/2 | limits that only a flood reaches | `http2` |
//! | memory for requests and responses | a budget for the node, a quarter of it for each connection | `budget` |
//! | memory for responses of watches | half of that budget; they wait for it before they are sent | `reservation` |
//! | memory for a whole list, or all events of a revision | as much as fits into `--memory`; one at a time above that quarter | `oversized` |
//! | output that waits for the socket | 64 KiB | `coalescing` |
//! | time of a handshake, of headers, of a request's body | timeouts | here, `request_body` |
//! | time of a response | none, until another message lacks the memory | `unread` |
//!
//! Messages of up to 64 KiB do not count against the budget, so that they never wait for large ones. The bodies of
//! gRPC and JSON become more than their bytes, so [`messages`](super::messages) charges them.
//!
//! A connection holds its slot for as long as its socket is open, in every phase. A port has one socket beyond its
//! slots: the accepted one that waits for a slot.
//!
//! A connection begins with TLS or without it; its first byte tells which. A port without a certificate rejects TLS.
//! A port with one rejects plain connections unless the configuration allows them. Refused handshakes are logged,
//! ten a minute for each port. A connection that just ends, as that of a probe does, is not refused.

mod authority;
mod budget;
mod coalescing;
mod files;
mod http2;
mod limits;
mod oversized;
mod request_body;
mod reservation;
mod resp;
mod response_body;
mod slots;
mod traffic;
mod unread;

use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use hyper::{Request, Response, body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    server::conn::auto::Builder,
};
use sisyphus_env::movable;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    task::JoinSet,
};
use tonic::{body::Body, codegen::http::header};

use self::{
    authority::ValidAuthority,
    budget::{ConnectionBudget, UsedMemory},
    coalescing::Coalescing,
    http2::StreamExecutor,
    oversized::OversizedResponses,
    reservation::Reservations,
    response_body::ResponseBody,
    slots::{Activity, ConnectionSlot},
    unread::UnreadResponses,
};
pub use self::{
    budget::MemoryBudget,
    files::{RESERVED_FILES, divide_files_among},
    limits::ConnectionLimits,
    slots::ConnectionSlots,
    traffic::GrpcTraffic,
};
pub(super) use self::{
    budget::UNCOUNTED_BYTES,
    files::FileShares,
    http2::Http2Settings,
    oversized::NodeMemory,
    request_body::{BodyRules, RequestBody},
    reservation::{HeldResponse, RequestMemory},
    resp::RespPort,
    response_body::{NO_MEMORY, is_plain_read, no_memory_for_response},
};
use crate::{
    api::auth::{CommonName, common_name},
    env::task::{select, sleep, timeout, watch},
    listen::PortListener,
    tls::{HANDSHAKE_TIMEOUT, Security, TlsContext, explain},
};

/// The first byte of a TLS connection: the type of a handshake record (RFC 8446, section 5.1).
const TLS_HANDSHAKE: u8 = 22;

/// The time that the headers of a request have to arrive, and that an HTTP/1 connection may be idle.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// The time for which a server that stops waits for the first byte of a connection.
const SILENCE_AT_STOP: Duration = Duration::from_secs(1);

/// The pause after a connection could not be accepted, for example because the process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The execution of a request. It is boxed, because spawning the task of a request copies its future seven times.
pub(super) type PendingResponse = Pin<Box<dyn Future<Output = Response<Body>> + Send>>;

/// The requests of a port.
pub(super) trait Handler: Send + Sync + 'static {
    /// Executes a request. Its extensions contain [`Security::Tls`] if it was encrypted, and the [`CommonName`] of the
    /// client's certificate if there is one. Unless it belongs to gRPC, they contain its [`RequestMemory`].
    fn call(&self, request: Request<RequestBody>) -> PendingResponse;
}

/// The handler of an HTTP port. All ports have this one type, so that the code of connections is compiled once.
pub(super) type SharedHandler = Arc<dyn Handler>;

/// The protocol that a port speaks after the handshake.
pub(super) trait PortProtocol: Sized + Send + Sync + 'static {
    /// The time for which a new connection may be silent.
    const FIRST_BYTE_TIMEOUT: Duration;

    /// Serves requests until the connection ends.
    fn drive<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        port: &Arc<ServerPort<Self>>,
        stream: S,
        connection: Arc<OpenConnection>,
    ) -> impl Future<Output = ()> + Send;
}

impl PortProtocol for SharedHandler {
    const FIRST_BYTE_TIMEOUT: Duration = HANDSHAKE_TIMEOUT;

    fn drive<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        port: &Arc<ServerPort>,
        stream: S,
        connection: Arc<OpenConnection>,
    ) -> impl Future<Output = ()> + Send {
        port.drive_http(stream, connection)
    }
}

/// A port that accepts connections.
#[derive(Clone)]
pub(super) struct ServerPort<H = SharedHandler> {
    /// The purpose, for messages.
    pub name: &'static str,
    /// The certificates; `None` if the port is not encrypted.
    pub tls: Option<TlsContext>,
    /// Accepts plain connections although the port has certificates.
    pub allow_plain: bool,
    /// HTTP/2 settings.
    pub http2: Http2Settings,
    /// The rules for the bodies of requests.
    pub bodies: BodyRules,
    /// The beginnings of the paths whose bodies are streams of messages.
    pub streams: &'static [&'static str],
    /// The shared limits.
    pub limits: ConnectionLimits,
    /// Executes the requests.
    pub handler: H,
}

/// The state of a connection.
pub(super) struct OpenConnection {
    security: Security,
    /// The user in the client's certificate.
    common_name: Option<CommonName>,
    activity: Arc<Activity>,
    budget: ConnectionBudget,
    oversized: OversizedResponses,
    unread: UnreadResponses,
    traffic: GrpcTraffic,
    stopping: watch::Receiver<bool>,
}

/// The state of a request, as long as its bodies exist.
struct RequestState {
    connection: Arc<OpenConnection>,
    reserved: Reservations,
}

impl OpenConnection {
    /// Waits for the memory of a request. One that lacks only the share of its connection closes none.
    fn take_memory(&self, bytes: usize) -> impl Future<Output = UsedMemory> + use<> {
        let (budget, unread) = (self.budget.clone(), self.unread.clone());
        async move { unread.make_room_for(budget.take(bytes).await).await }
    }
}

impl RequestState {
    fn begin(connection: &Arc<OpenConnection>) -> Arc<RequestState> {
        connection.activity.begin();
        Arc::new(RequestState {
            connection: connection.clone(),
            reserved: Reservations::default(),
        })
    }
}

impl Drop for RequestState {
    fn drop(&mut self) {
        self.connection.activity.end();
    }
}

impl<H: PortProtocol> ServerPort<H> {
    /// Returns a port with the same certificates and limits, for another protocol.
    pub fn speaking<P>(&self, name: &'static str, handler: P) -> ServerPort<P> {
        ServerPort {
            name,
            tls: self.tls.clone(),
            allow_plain: self.allow_plain,
            http2: self.http2,
            bodies: self.bodies,
            streams: self.streams,
            limits: self.limits.clone(),
            handler,
        }
    }

    /// Accepts connections until `stopping` is true, then waits until all of them have ended. Dropping the future
    /// aborts them.
    pub async fn serve(self, listener: PortListener, mut stopping: watch::Receiver<bool>) {
        let port = Arc::new(self);
        let mut connections = JoinSet::new();
        let mut is_failing = false;
        loop {
            let accepted = select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => break,
                accepted = listener.accept() => accepted,
            };
            while connections.try_join_next().is_some() {}
            match accepted {
                Ok((stream, remote)) => {
                    is_failing = false;
                    let Some(slot) = port.limits.slots.take().await else {
                        continue;
                    };
                    let served = port
                        .clone()
                        .connected(stream, remote, slot, stopping.clone());
                    connections.spawn(movable(served));
                }
                // The client has gone; the next one is not affected.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    if !is_failing {
                        tracing::warn!("cannot accept connections for {}: {error}", port.name);
                        is_failing = true;
                    }
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
        drop(listener);
        while connections.join_next().await.is_some() {}
    }

    /// Serves one connection until it ends or has to close.
    async fn connected(
        self: Arc<Self>,
        stream: TcpStream,
        remote: SocketAddr,
        slot: ConnectionSlot,
        stopping: watch::Receiver<bool>,
    ) {
        select! {
            biased;
            // It is idle and another one waits for its slot, or its client does not read.
            () = slot.activity.closed() => {}
            () = self.negotiate(stream, remote, &slot.activity, stopping) => {}
        }
        // Only now that the socket is closed.
        drop(slot);
    }

    /// Performs the handshake that the client begins, and then serves its requests.
    async fn negotiate(
        self: &Arc<Self>,
        stream: TcpStream,
        remote: SocketAddr,
        activity: &Arc<Activity>,
        mut stopping: watch::Receiver<bool>,
    ) {
        // A failure to set it affects latency only.
        let _ = stream.set_nodelay(true);
        let mut first = [0];
        let stopped = async {
            drop(stopping.wait_for(|stopping| *stopping).await);
            sleep(SILENCE_AT_STOP).await;
        };
        let peeked = select! {
            biased;
            peeked = timeout(H::FIRST_BYTE_TIMEOUT, stream.peek(&mut first)) => peeked.ok(),
            () = stopped => None,
        };
        let is_tls = match peeked {
            Some(Ok(1)) => first[0] == TLS_HANDSHAKE,
            _ => return,
        };
        let connection = |security, common_name| {
            Arc::new(OpenConnection {
                security,
                common_name,
                activity: activity.clone(),
                budget: self.limits.budget.connection(),
                oversized: self.limits.oversized.clone(),
                unread: self.limits.unread.clone(),
                traffic: self.limits.traffic.clone(),
                stopping,
            })
        };
        match &self.tls {
            Some(tls) if is_tls => match tls.accept(stream).await {
                Ok(stream) => {
                    // Only verified certificates are there.
                    let certificates = stream.get_ref().1.peer_certificates();
                    let certificate = certificates.and_then(|certificates| certificates.first());
                    let name = certificate.and_then(|certificate| common_name(certificate));
                    H::drive(self, stream, connection(Security::Tls, name)).await;
                }
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    self.log_refusal(remote, &explain(&error))
                }
                Err(error) => {
                    tracing::debug!(%remote, "{} connection failed: {}", self.name, explain(&error))
                }
            },
            Some(_) if !self.allow_plain => self.log_refusal(
                remote,
                "the other side does not use TLS: connect with https://",
            ),
            None if is_tls => self.log_refusal(
                remote,
                "the other side uses TLS, and this port has no certificate",
            ),
            _ => H::drive(self, stream, connection(Security::Plain, None)).await,
        }
    }

    fn log_refusal(&self, remote: SocketAddr, reason: &str) {
        if let Some(suppressed) = self.limits.refusals.permit() {
            tracing::warn!(%remote, "TLS handshake refused on the {} port: {reason}{suppressed}", self.name);
        }
    }
}

impl ServerPort {
    async fn drive_http<S>(self: &Arc<Self>, stream: S, connection: Arc<OpenConnection>)
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let protocol = self.protocol();
        let (port, state) = (self.clone(), connection.clone());
        let requests = service_fn(move |request| port.execute(request, &state));
        let stream = Coalescing::new(stream);
        let both = tokio::io::join(ValidAuthority::new(stream.clone()), stream.clone());
        let mut served = pin!(protocol.serve_connection(TokioIo::new(both), requests));
        let mut stopping = connection.stopping.clone();
        let serve = async {
            select! {
                biased;
                _ = served.as_mut() => return,
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
            served.as_mut().graceful_shutdown();
            // Errors mean that the client has gone.
            let _ = served.await;
        };
        stream.drive(serve).await;
    }

    fn execute(
        &self,
        request: Request<Incoming>,
        connection: &Arc<OpenConnection>,
    ) -> impl Future<Output = Result<Response<ResponseBody>, Infallible>> + use<> {
        let (is_grpc, security) = (is_grpc(&request), connection.security);
        let state = RequestState::begin(connection);
        let (mut parts, body) = request.into_parts();
        if security == Security::Tls {
            parts.extensions.insert(security);
        }
        if let Some(name) = &connection.common_name {
            parts.extensions.insert(name.clone());
        }
        let path = parts.uri.path();
        let is_read = is_plain_read(path);
        let is_stream = is_grpc && self.streams.iter().any(|stream| path.starts_with(stream));
        let mut body = RequestBody::new(body, is_grpc, self.bodies, state.clone());
        let failure = is_stream.then(|| body.begin_stream());
        if is_grpc || path.starts_with("/v3") {
            body.leave_charge_to_reader();
        }
        if !is_grpc {
            parts.extensions.insert(body.memory());
        }
        let response = self.handler.call(Request::from_parts(parts, body));
        async move {
            let response = response.await;
            // The response no longer uses the request's data.
            state.reserved.set_request(None);
            Ok(response.map(|body| ResponseBody::new(body, is_grpc, is_read, failure, state)))
        }
    }

    fn protocol(&self) -> Builder<StreamExecutor> {
        let mut builder = Builder::new(StreamExecutor);
        // Without the header `date`: its library panics if the system's clock is before 1970.
        builder
            .http1()
            .auto_date_header(false)
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT);
        builder.http2().auto_date_header(false);
        self.http2.apply(&mut builder);
        builder
    }
}

/// Returns true if a request belongs to gRPC, by its content type.
pub(super) fn is_grpc<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}
