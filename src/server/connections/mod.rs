//! The connections of a port: HTTP/1 and HTTP/2 (`http`), or the Redis protocol (`resp`), with and without TLS.
//!
//! Anyone who reaches a port can open connections, so every resource that a connection takes is limited:
//!
//! | resource | limit | module |
//! |---|---|---|
//! | open files | a number of connections; if all are taken, the one that is idle for longest is closed | `files`, `slots` |
//! | frames and streams of HTTP/2 | limits that only a flood reaches | `http2` |
//! | the thread, and all memory | an account in the node's [admission](crate::gateway::admission) | here, `http2`, `reservation` |
//! | memory for a whole list, or all events of a revision | as much as fits into `--memory`; one at a time above the share of a connection | `oversized` |
//! | output that waits for the socket | 64 KiB | `coalescing` |
//! | time of a handshake, of headers, of a request's body | timeouts | here, `http`, `request_body` |
//! | time of a response | none, until another message lacks the memory | `unread` |
//!
//! Messages of up to 64 KiB never wait for memory, so that they pass large ones. The bodies of
//! gRPC and JSON become more than their bytes, so [`messages`](super::messages) charges them.
//!
//! A connection holds its slot for as long as its socket is open, in every phase. A port has one socket beyond its
//! slots: the accepted one that waits for a slot.
//!
//! A connection begins with TLS or without it; its first byte tells which. A port without a certificate rejects TLS.
//! A port with one rejects plain connections unless the configuration allows them. Refused handshakes are logged,
//! ten a minute for each port. A connection that just ends, as that of a probe does, is not refused.

mod authority;
mod body_failure;
mod coalescing;
mod files;
mod http;
mod http2;
mod limits;
mod memory_guard;
mod oversized;
mod request_body;
mod reservation;
mod resp;
mod response_body;
mod slots;
mod traffic;
mod unread;

use std::{io, net::SocketAddr, pin::Pin, sync::Arc, time::Duration};

use hyper::{HeaderMap, Request, Response};
use sisyphus_env::{GroupKind, MovableSocket, movable};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    task::JoinSet,
};
use tonic::{Status, body::Body};

use self::{
    oversized::OversizedResponses,
    reservation::Reservations,
    slots::{Activity, ConnectionSlot},
    unread::UnreadResponses,
};
use crate::{
    api::{
        access::class_of,
        auth::{CommonName, common_name},
        grpc::errors,
    },
    env::task::{select, sleep, timeout, watch},
    gateway::{
        GatewayError, GatewayResult,
        admission::{AdmittedRequest, ClientAccount, UsedMemory},
    },
    listen::PortListener,
    tls::{Security, TlsContext, explain},
};

pub(super) use self::{
    body_failure::BodyFailure,
    files::{FileShares, nodes_of_process},
    http::is_grpc,
    http2::Http2Settings,
    oversized::NodeMemory,
    request_body::{BodyRules, RequestBody},
    reservation::{HeldResponse, NO_REQUEST_MEMORY, RequestMemory},
    resp::RespPort,
    response_body::{is_plain_read, no_memory_for_response, trailers},
};
pub use self::{
    files::{RESERVED_FILES, divide_process_among},
    limits::ConnectionLimits,
    slots::ConnectionSlots,
    traffic::GrpcTraffic,
};
pub(super) use crate::gateway::admission::{NO_MEMORY, UNCOUNTED_BYTES};

/// The first byte of a TLS connection: the type of a handshake record (RFC 8446, section 5.1).
const TLS_HANDSHAKE: u8 = 22;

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

    /// Returns the status of a gRPC call with these headers that is not admitted.
    fn refusal(&self, _headers: &HeaderMap, error: GatewayError) -> Status {
        errors::of_request(error)
    }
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
    /// Returns true if the body of a gRPC call with this path is a stream of messages.
    pub is_stream: fn(&str) -> bool,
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
    account: Arc<ClientAccount>,
    oversized: OversizedResponses,
    unread: UnreadResponses,
    traffic: GrpcTraffic,
    stopping: watch::Receiver<bool>,
}

/// The state of a request, as long as its bodies exist.
struct RequestState {
    connection: Arc<OpenConnection>,
    admitted: Arc<AdmittedRequest>,
    reserved: Reservations,
}

impl OpenConnection {
    /// Waits for the memory of a request. One that lacks only the share of its connection closes none.
    fn take_memory(&self, bytes: usize) -> impl Future<Output = UsedMemory> + use<> {
        let (budget, unread) = (self.account.budget().clone(), self.unread.clone());
        async move { unread.make_room_for(budget.take(bytes).await).await }
    }
}

impl RequestState {
    /// Begins a request to this path. Errors: it is not admitted.
    fn begin(connection: &Arc<OpenConnection>, path: &str) -> GatewayResult<Arc<RequestState>> {
        let admitted = connection.account.begin(|| class_of(path))?;
        connection.activity.begin();
        Ok(Arc::new(RequestState {
            connection: connection.clone(),
            admitted,
            reserved: Reservations::default(),
        }))
    }

    /// Keeps the memory of the request's data. A request that holds some must not wait for more.
    fn keep_request(&self, memory: UsedMemory) {
        self.admitted.forgo_reservations();
        self.reserved.set_request(Some(memory));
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
            is_stream: self.is_stream,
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
                    connections.spawn(movable(GroupKind::Connection, served));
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
        let account = self.limits.admission.connect(remote.ip().to_canonical());
        select! {
            biased;
            () = account.closed() => {}
            // It is idle and another one waits for its slot, or its client does not read.
            () = slot.activity.closed() => {}
            () = account.clone().task(self.negotiate(stream, remote, &slot.activity, &account, stopping)) => {}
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
        account: &Arc<ClientAccount>,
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
                account: account.clone(),
                oversized: self.limits.oversized.clone(),
                unread: self.limits.unread.clone(),
                traffic: self.limits.traffic.clone(),
                stopping,
            })
        };
        let stream = MovableSocket::new(stream);
        match &self.tls {
            Some(tls) if is_tls => match tls.accept_on(stream).await {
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
