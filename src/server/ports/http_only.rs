//! The listeners of `--listen-client-http-urls`. As in etcd, they serve probes, metrics and the JSON API, and nothing else.
//!
//! Operators leave such a listener plain for their probes, while all clients need a certificate. So routes are allowed here, and
//! never excluded: one that is added to the client port does not appear on it.

use std::future::ready;

use axum::{Router, response::IntoResponse};
use hyper::{Request, StatusCode};
use tonic::{Status, body::Body};

use super::client_filter::is_json_api;
use crate::{
    connections::{Handler, PendingResponse, RequestBody, SharedHandler, is_grpc},
    dispatch::ServiceHandler,
    tls::{Security, TlsContext},
};

/// The handler of such a listener. A filter in front of it turns the JSON API off.
pub(super) struct HttpOnlyHandler {
    /// The handler of the client port.
    pub json: SharedHandler,
    /// The routes for operators.
    pub probes: ServiceHandler<Router>,
    /// The certificates of the client port; `None` if it accepts plain connections.
    pub client_tls: Option<TlsContext>,
}

impl HttpOnlyHandler {
    /// Returns true if the JSON API is open to the connection of a request. etcd passes it on to its gRPC port, and shows its own
    /// certificate there. So a plain connection needs none if that one is accepted.
    fn admits(&self, request: &Request<RequestBody>) -> bool {
        request.extensions().get() == Some(&Security::Tls)
            || (self.client_tls.as_ref()).is_none_or(TlsContext::accepts_itself)
    }
}

impl Handler for HttpOnlyHandler {
    fn call(&self, request: Request<RequestBody>) -> PendingResponse {
        if is_grpc(&request) {
            let text = "--listen-client-http-urls serve no gRPC: use one of --listen-client-urls";
            return Box::pin(ready(Status::unimplemented(text).into_http()));
        }
        if !is_json_api(&request) {
            return self.probes.call(request);
        }
        if !self.admits(&request) {
            let text = "clients need a certificate: use one of --listen-client-urls\n";
            let refusal = (StatusCode::FORBIDDEN, text).into_response();
            return Box::pin(ready(refusal.map(Body::new)));
        }
        self.json.call(request)
    }
}
