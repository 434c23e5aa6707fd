//! Dispatch of clients' requests: gRPC calls to their service, everything else to the HTTP API.
//!
//! Every gRPC call reads its messages through a [`MessageReader`]. The unary calls of the KV service (`kv_calls`) and the
//! responses of watches (`watch_stream`) bypass tonic; all else is left to it.

mod kv_calls;
mod long_requests;
mod watch_stream;

use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};

use axum::{BoxError, Router, response::IntoResponse};
use bytes::Bytes;
use hyper::{HeaderMap, Request, Response};
use tonic::{Status, body::Body, codegen::Service, service::Routes};

use self::kv_calls::KvMethod;
use super::{
    connections::{Handler, PendingResponse, RequestBody, is_grpc},
    http::{asked_timeout, error::HttpError},
    json::without_beta,
    messages::{MessageReader, MessageRules},
    metrics::{GrpcCall, Metrics},
};
use crate::{
    api::{
        grpc::{KvService, WatchService, admit_lasting_call, errors, refusal_of_call},
        offload::Offload,
    },
    env::task::{Semaphore, timeout},
    gateway::GatewayError,
};

pub(super) use self::long_requests::LongRequests;

/// The beginning of the paths whose requests open a connection to another member.
const REPORTS_PATH: &str = "/v1/members/";

/// The time that a request for a report waits for its turn.
const REPORT_WAIT: Duration = Duration::from_secs(2);

/// The gRPC services of a node.
pub(super) struct GrpcServices {
    pub kv: KvService,
    pub watches: Arc<WatchService>,
    /// All methods that are left to tonic.
    pub others: Routes,
    pub rules: Arc<MessageRules>,
    pub offload: Offload,
    pub metrics: Arc<Metrics>,
    pub long_requests: Arc<LongRequests>,
}

impl GrpcServices {
    /// Executes a call and records its metrics.
    pub fn call(self: Arc<Self>, request: Request<MessageReader>) -> PendingResponse {
        let measured = GrpcCall::begin(&self.metrics, request.uri().path());
        measured.count_client(request.headers());
        let cutoff = self.long_requests.of_call(&request);
        Box::pin(async move {
            let response = pin!(async {
                let Some(method) = KvMethod::at(request.uri().path()) else {
                    return self.call_other(request).await;
                };
                let response = self.call_kv(method, request).await;
                response.unwrap_or_else(Status::into_http)
            });
            measured.answered(cutoff.limit(response).await.unwrap_or_else(ended_early))
        })
    }

    fn call_other(&self, request: Request<MessageReader>) -> PendingResponse {
        if let Err(status) = admit_lasting_call(
            &self.rules.gateway,
            request.body().memory().admitted(),
            request.uri().path(),
            request.headers(),
            request.extensions().get().cloned(),
        ) {
            return Box::pin(std::future::ready(status.into_http()));
        }
        if watch_stream::is_watch(&request) {
            return Box::pin(watch_stream::call(self.watches.clone(), request));
        }
        let call = self
            .others
            .clone()
            .call(request.map(MessageReader::into_body));
        Box::pin(async move {
            let Ok(response) = call.await;
            response
        })
    }

    /// Executes a call from a connection.
    fn dispatch(self: &Arc<Self>, request: Request<RequestBody>) -> PendingResponse {
        let admission = self.rules.admission(&request, request.body().memory());
        self.clone()
            .call(MessageReader::of_body(request, admission))
    }
}

/// Returns the response to a call that was ended before its deadline.
fn ended_early(error: GatewayError) -> Response<Body> {
    errors::of_request(error).into_http()
}

/// Everything that the client port serves.
pub(super) struct ClientHandler {
    /// The services for gRPC calls.
    pub grpc: Arc<GrpcServices>,
    /// The handler of all other requests.
    pub http: ServiceHandler<Router>,
    /// One permit for each socket that requests for reports of other members may open.
    pub reports: Arc<Semaphore>,
}

impl ClientHandler {
    /// Executes a request for the report of a member, once there is a file for its connection.
    fn call_member(&self, request: Request<RequestBody>) -> PendingResponse {
        let http = self.http.clone();
        let sockets = self.reports.clone();
        Box::pin(async move {
            let Ok(_socket) = timeout(REPORT_WAIT, sockets.acquire_owned()).await else {
                let error = "too many reports are being requested: try again";
                let error = HttpError::from(GatewayError::Unavailable(error.into()));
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

    fn refusal(&self, headers: &HeaderMap, error: GatewayError) -> Status {
        refusal_of_call(&self.grpc.rules.gateway, headers, error)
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
