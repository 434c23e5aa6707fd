//! A single request to an HTTPS server outside the cluster, over HTTP/1.1, which every such server supports.
//!
//! The client is that of hyper. It follows no redirect and uses no proxy, so a token reaches the named server only.
//! reqwest would add its parser of URLs and Unicode tables to the build of every user of the client library.

use std::{io, sync::Arc};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Request, Uri, header::AUTHORIZATION};
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{Client, ResponseFuture, connect::HttpConnector},
    rt::TokioExecutor,
};
use tokio_rustls::rustls::ClientConfig;
use tower::{Service, service_fn};

use super::{TlsContext, explain, within};
use crate::types::Endpoint;

/// Maximum size of a response in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Sends a GET request with a bearer token. Returns the status code and the body. Errors: the cause in words. The caller
/// sets the timeout.
pub async fn fetch(
    tls: &TlsContext,
    server: &Endpoint,
    path: &str,
    token: &str,
) -> Result<(u16, Bytes), String> {
    let request = Request::get(path).header(AUTHORIZATION, format!("Bearer {token}"));
    let request = request.body(Bytes::new());
    let request = request.map_err(|error| explain(&error))?;
    tls.exchange(server, request).await
}

impl TlsContext {
    /// Does the same as [`fetch`] with any request.
    #[doc(hidden)]
    pub async fn exchange(
        &self,
        server: &Endpoint,
        mut request: Request<Bytes>,
    ) -> Result<(u16, Bytes), String> {
        let path = request
            .uri()
            .path_and_query()
            .map_or("/", |path| path.as_str());
        let url = Uri::builder()
            .scheme("https")
            .authority(server.authority())
            .path_and_query(path)
            .build();
        *request.uri_mut() = url.map_err(|error| explain(&error))?;
        let settings = self.client_settings(b"http/1.1").await;
        let response = send(settings, request).await;
        let response = response.map_err(|error| explain(&error))?;
        let status = response.status().as_u16();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
        let body = body.collect().await.map_err(|error| error.to_string())?;
        Ok((status, body.to_bytes()))
    }
}

/// Sends a request on a connection of its own, which must be established within the timeout of a handshake.
fn send(settings: Arc<ClientConfig>, request: Request<Bytes>) -> ResponseFuture {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    let mut https = HttpsConnector::from((tcp, settings));
    let connector = service_fn(move |url: Uri| {
        let connecting = https.call(url);
        Box::pin(within(async { connecting.await.map_err(io::Error::other) }))
    });
    Client::builder(TokioExecutor::new())
        .pool_max_idle_per_host(0)
        .build(connector)
        .request(request.map(Full::new))
}
