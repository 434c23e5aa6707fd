//! Dispatch of clients' requests: gRPC calls to their service, everything else to the HTTP API.
//!
//! Calls of the KV service, nearly all there are, bypass tonic's router. The router boxes and clones
//! services for every call, which takes as much CPU time as the KV service itself. Reads, writes and
//! transactions that arrive in one piece bypass its codec as well, which treats every call as two streams. All
//! other messages, including the invalid ones, are left to tonic; compressed ones are inflated on their way to it.

mod long_requests;
mod watch_stream;

use std::{
    convert::Infallible,
    future::poll_fn,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Waker},
    time::Duration,
};

use axum::{BoxError, Router, response::IntoResponse};
use bytes::Bytes;
use hyper::{Request, Response};
use prost::Message;
use tonic::{
    body::Body,
    codegen::{BoxFuture, Service},
    metadata::MetadataMap,
    server::NamedService,
    service::Routes,
};

pub(super) use self::long_requests::LongRequests;
use super::{
    connections::{Handler, InflatedBody, PendingResponse, RequestBody, is_grpc},
    grpc::{KvService, WatchService, errors},
    http::{asked_timeout, error::HttpError},
    json::without_beta,
    metrics::{GrpcCall, Metrics},
    unary::respond,
};
use crate::{
    env::task::{Semaphore, timeout},
    node::RequestError,
    rpc::{
        framing,
        proto::etcdserverpb::kv_server::{Kv, KvServer},
    },
};

/// The beginning of the paths whose requests open a connection to another member.
const REPORTS_PATH: &str = "/v1/members/";

/// The time that such a request waits for its turn.
const REPORT_WAIT: Duration = Duration::from_secs(2);

/// A unary method of the KV service.
type KvMethod<M, R> =
    fn(
        &KvService,
        tonic::Request<M>,
    ) -> Pin<Box<dyn Future<Output = tonic::Result<tonic::Response<R>>> + Send + '_>>;

/// The gRPC services of a node.
#[derive(Clone)]
pub(super) struct GrpcServices {
    kv: Arc<KvService>,
    watches: Arc<WatchService>,
    /// The size of the largest request to the KV service, in bytes.
    message_bytes: usize,
    /// All other services.
    others: Routes,
    metrics: Arc<Metrics>,
    long_requests: Arc<LongRequests>,
}

impl GrpcServices {
    /// Creates the KV service and all `others`.
    pub fn new(
        kv: KvService,
        watches: Arc<WatchService>,
        message_bytes: usize,
        others: Routes,
        metrics: Arc<Metrics>,
        long_requests: Arc<LongRequests>,
    ) -> Self {
        GrpcServices {
            kv: Arc::new(kv),
            watches,
            message_bytes,
            others: others.prepare(),
            metrics,
            long_requests,
        }
    }

    /// Executes a call and records its metrics.
    pub fn call<B>(
        &self,
        request: Request<B>,
    ) -> impl Future<Output = Response<Body>> + Send + 'static + use<B>
    where
        B: hyper::body::Body<Data = Bytes> + Send + 'static,
        B::Error: Into<BoxError> + Send + 'static,
    {
        let path = request.uri().path();
        let measured = GrpcCall::begin(&self.metrics, path);
        let cutoff = self.long_requests.of_call(&request);
        let call: BoxFuture<Response<Body>, Infallible> =
            match service_of(path) == KvServer::<KvService>::NAME {
                true => KvServer::from_arc(self.kv.clone())
                    .max_decoding_message_size(self.message_bytes)
                    .call(request),
                false if watch_stream::is_watch(&request) => {
                    let call = watch_stream::call(self.watches.clone(), request.map(Body::new));
                    Box::pin(async { Ok(call.await) })
                }
                false => Box::pin(self.others.clone().call(request.map(Body::new))),
            };
        async move {
            let response = pin!(async {
                let Ok(response) = call.await;
                response
            });
            measured.answered(cutoff.limit(response).await.unwrap_or_else(ended_early))
        }
    }

    /// Executes a call from a connection.
    fn dispatch(&self, request: Request<RequestBody>) -> PendingResponse {
        match request.uri().path() {
            "/etcdserverpb.KV/Range" => self.call_unary(request, |kv, call| kv.range(call)),
            "/etcdserverpb.KV/Put" => self.call_unary(request, |kv, call| kv.put(call)),
            "/etcdserverpb.KV/Txn" => self.call_unary(request, |kv, call| kv.txn(call)),
            "/etcdserverpb.KV/DeleteRange" => {
                self.call_unary(request, |kv, call| kv.delete_range(call))
            }
            _ => self.call_through_tonic(request),
        }
    }

    /// Executes a call whose messages may arrive in pieces, or compressed.
    fn call_through_tonic(&self, request: Request<RequestBody>) -> PendingResponse {
        match InflatedBody::is_needed(&request) {
            true => Box::pin(self.call(InflatedBody::wrap(request, self.message_bytes))),
            false => Box::pin(self.call(request)),
        }
    }

    /// Calls a method once its message begins to arrive. That is often a moment after the headers.
    fn call_unary<M, R>(
        &self,
        mut request: Request<RequestBody>,
        method: KvMethod<M, R>,
    ) -> PendingResponse
    where
        M: Message + Default + 'static,
        R: Message + 'static,
    {
        let now = &mut Context::from_waker(Waker::noop());
        if request.body_mut().poll_arrival(now).is_ready() {
            return self.call_arrived(request, method);
        }
        let services = self.clone();
        Box::pin(async move {
            poll_fn(|cx| request.body_mut().poll_arrival(cx)).await;
            services.call_arrived(request, method).await
        })
    }

    /// Calls a method directly, if the first piece of the body is its whole message.
    fn call_arrived<M, R>(
        &self,
        request: Request<RequestBody>,
        method: KvMethod<M, R>,
    ) -> PendingResponse
    where
        M: Message + Default + 'static,
        R: Message + 'static,
    {
        let data = request.body().peek();
        let data = data.filter(|data| data.len() <= self.message_bytes);
        let Some(message) = data.and_then(|data| framing::decode(data)) else {
            return self.call_through_tonic(request);
        };
        let measured = GrpcCall::begin(&self.metrics, request.uri().path());
        let cutoff = self.long_requests.of_call(&request);
        let (parts, _) = request.into_parts();
        let metadata = MetadataMap::from_headers(parts.headers);
        let request = tonic::Request::from_parts(metadata, parts.extensions, message);
        let kv = self.kv.clone();
        Box::pin(async move {
            let response = pin!(async { respond(method(&kv, request).await).await });
            measured.answered(cutoff.limit(response).await.unwrap_or_else(ended_early))
        })
    }
}

/// Returns the response to a call that was ended before its deadline.
fn ended_early(error: RequestError) -> Response<Body> {
    errors::of_request(error).into_http()
}

/// Everything that the client port serves.
#[derive(Clone)]
pub(super) struct ClientHandler {
    /// The services for gRPC calls.
    pub grpc: GrpcServices,
    /// The handler of all other requests.
    pub http: ServiceHandler<Router>,
    /// One permit for each socket that requests for reports of other members may open.
    pub reports: Arc<Semaphore>,
}

impl ClientHandler {
    /// Executes a request for the report of a member, once there is a file for its connection.
    fn call_member(&self, request: Request<RequestBody>) -> PendingResponse {
        let (http, sockets) = (self.http.clone(), self.reports.clone());
        Box::pin(async move {
            let Ok(_socket) = timeout(REPORT_WAIT, sockets.acquire_owned()).await else {
                let error = "too many reports are being requested: try again";
                let error = HttpError::from(RequestError::Unavailable(error.to_owned()));
                return error.into_response().map(Body::new);
            };
            http.call(request).await
        })
    }
}

/// A service that handles all requests of its port in the same way.
#[derive(Clone)]
pub(super) struct ServiceHandler<S>(pub S);

impl Handler for ClientHandler {
    fn call(&self, mut request: Request<RequestBody>) -> PendingResponse {
        if is_grpc(&request) {
            return self.grpc.dispatch(request);
        }
        if request.uri().path().starts_with(REPORTS_PATH) {
            return self.call_member(request);
        }
        if let Some(uri) = without_beta(request.uri()) {
            *request.uri_mut() = uri;
        }
        // The route refuses an invalid timeout.
        let asked = asked_timeout(request.headers()).ok().flatten();
        let cutoff = self
            .grpc
            .long_requests
            .of_timeout(asked.unwrap_or_default());
        let response = self.http.call(request);
        Box::pin(async move {
            let response = cutoff.limit(pin!(response)).await;
            response.unwrap_or_else(|error| HttpError::from(error).into_response().map(Body::new))
        })
    }
}

impl<S, B> Handler for ServiceHandler<S>
where
    S: Service<Request<RequestBody>, Response = Response<B>, Error = Infallible>,
    S: Clone + Send + Sync + 'static,
    S::Future: Send + 'static,
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    fn call(&self, request: Request<RequestBody>) -> PendingResponse {
        let call = self.0.clone().call(request);
        Box::pin(async move {
            let Ok(response) = call.await;
            response.map(Body::new)
        })
    }
}

/// Returns the service in `/service/method`, or an empty string if there is none.
fn service_of(path: &str) -> &str {
    let named = path.strip_prefix('/').and_then(|path| path.split_once('/'));
    named.map_or("", |(service, _)| service)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_service_is_parsed_from_the_path() {
        assert_eq!(service_of("/etcdserverpb.KV/Put"), "etcdserverpb.KV");
        assert_eq!(KvServer::<KvService>::NAME, "etcdserverpb.KV");
        for other in ["", "/", "/etcdserverpb.KV", "etcdserverpb.KV/Put"] {
            assert_eq!(service_of(other), "", "{other}");
        }
    }
}
