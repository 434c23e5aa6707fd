//! The restrictions of etcd's settings on the requests of clients.

use std::{future::ready, sync::Arc};

use axum::response::IntoResponse;
use hyper::{Request, StatusCode, header::HOST};
use tonic::body::Body;

use crate::{
    api::auth::CommonName,
    connections::{Handler, PendingResponse, RequestBody, SharedHandler, is_grpc},
    lifecycle::settings::StartupOptions,
    tls::Security,
};

/// The beginnings of the paths of etcd's JSON API.
const GATEWAY_PATHS: [&str; 2] = ["/v3/", "/v3beta/"];

/// A handler that applies the restrictions before another one executes a request.
pub(super) struct ClientFilter {
    pub options: Arc<StartupOptions>,
    pub inner: SharedHandler,
}

impl Handler for ClientFilter {
    fn call(&self, mut request: Request<RequestBody>) -> PendingResponse {
        if let Some(refusal) = self.refusal(&request) {
            return Box::pin(ready(refusal.into_response().map(Body::new)));
        }
        if self.options.ignores_common_name {
            request.extensions_mut().remove::<CommonName>();
        }
        self.inner.call(request)
    }
}

impl ClientFilter {
    /// Returns the response to a request that must not be executed.
    fn refusal(&self, request: &Request<RequestBody>) -> Option<(StatusCode, &'static str)> {
        if self.options.json_api == Some(false) && is_json_api(request) {
            let text = "the JSON API is turned off by --enable-grpc-gateway=false\n";
            return Some((StatusCode::NOT_FOUND, text));
        }
        let hosts = &self.options.host_whitelist;
        // A certificate names the host already, and no browser speaks gRPC.
        let is_encrypted = || request.extensions().get() == Some(&Security::Tls);
        if hosts.is_empty() || is_encrypted() || is_grpc(request) {
            return None;
        }
        let host = host_name(request);
        let is_listed = |listed: &String| listed == "*" || listed.eq_ignore_ascii_case(host);
        let text = "the host name of this request is not in --host-whitelist\n";
        (!hosts.iter().any(is_listed)).then_some((StatusCode::MISDIRECTED_REQUEST, text))
    }
}

/// Returns true if the path of a request belongs to etcd's JSON API.
pub(super) fn is_json_api(request: &Request<RequestBody>) -> bool {
    let path = request.uri().path();
    GATEWAY_PATHS.iter().any(|start| path.starts_with(start))
}

/// Returns the requested host, without port and brackets.
fn host_name(request: &Request<RequestBody>) -> &str {
    let header = request
        .headers()
        .get(HOST)
        .and_then(|host| host.to_str().ok());
    let authority = request
        .uri()
        .authority()
        .map(|authority| authority.as_str());
    let authority = authority.or(header).unwrap_or_default();
    let name = match authority.strip_prefix('[') {
        Some(address) => address.split(']').next(),
        None => authority.split(':').next(),
    };
    name.unwrap_or_default()
}
