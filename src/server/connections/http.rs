//! The requests of a connection with HTTP/1 or HTTP/2, from their admission to their responses.

use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};

use axum::response::IntoResponse;
use hyper::{
    Request, Response,
    body::{Body as _, Incoming},
    service::service_fn,
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    server::conn::auto::Builder,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::{body::Body, codegen::http::header};

use super::{
    OpenConnection, PortProtocol, RequestBody, RequestState, ServerPort, SharedHandler,
    UNCOUNTED_BYTES, authority::ValidAuthority, coalescing::Coalescing, http2::StreamExecutor,
    is_plain_read, response_body::ResponseBody,
};
use crate::{
    env::task::select,
    http::error::HttpError,
    tls::{HANDSHAKE_TIMEOUT, Security},
};

/// The time that the headers of a request have to arrive, and that an HTTP/1 connection may be idle.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);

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

impl ServerPort {
    async fn drive_http<S>(self: &Arc<Self>, stream: S, connection: Arc<OpenConnection>)
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let protocol = self.protocol(StreamExecutor(connection.account.clone()));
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
    ) -> impl Future<Output = Result<Response<Body>, Infallible>> + use<> {
        let is_grpc = is_grpc(&request);
        let response = match RequestState::begin(connection, request.uri().path()) {
            Ok(state) => Ok(self.execute_admitted(request, is_grpc, state)),
            Err(error) if is_grpc => {
                Err(self.handler.refusal(request.headers(), error).into_http())
            }
            Err(error) => Err(HttpError::from(error).into_response().map(Body::new)),
        };
        async move {
            Ok(match response {
                Ok(response) => response.await,
                Err(refusal) => refusal,
            })
        }
    }

    fn execute_admitted(
        &self,
        request: Request<Incoming>,
        is_grpc: bool,
        state: Arc<RequestState>,
    ) -> impl Future<Output = Response<Body>> + use<> {
        let connection = &state.connection;
        let (mut parts, body) = request.into_parts();
        if connection.security == Security::Tls {
            parts.extensions.insert(connection.security);
        }
        if let Some(name) = &connection.common_name {
            parts.extensions.insert(name.clone());
        }
        let path = parts.uri.path();
        let is_read = is_plain_read(path);
        let is_stream = is_grpc && (self.is_stream)(path);
        let mut body = RequestBody::new(body, is_grpc, self.bodies, state.clone());
        let failure = is_stream.then(|| body.begin_stream());
        if is_grpc || path.starts_with("/v3") {
            body.leave_charge_to_reader();
        }
        if !is_grpc {
            parts.extensions.insert(body.memory());
        }
        let response = self.handler.call(Request::from_parts(parts, body));
        let response = state.admitted.clone().scope(response);
        async move {
            let response = response.await;
            // The response no longer uses the request's data.
            state.reserved.set_request(None);
            let bytes = response.body().size_hint().lower() as usize;
            state.admitted.output().add(bytes.min(UNCOUNTED_BYTES));
            response
                .map(|body| Body::new(ResponseBody::new(body, is_grpc, is_read, failure, state)))
        }
    }

    fn protocol(&self, executor: StreamExecutor) -> Builder<StreamExecutor> {
        let mut builder = Builder::new(executor);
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
pub(crate) fn is_grpc<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}
