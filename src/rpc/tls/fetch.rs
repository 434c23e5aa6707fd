//! A single request to a server outside the cluster, over HTTP/1.1, which every such server supports.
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
use crate::types::{Endpoint, Scheme};

/// Maximum size of a response in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Maximum size of a page of metrics in bytes.
const METRICS_BYTES: usize = 16 << 20;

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
        *request.uri_mut() = url("https", server, request.uri())?;
        let settings = self.client_settings(b"http/1.1").await;
        read(send(settings, request), RESPONSE_BYTES_MAX).await
    }
}

/// Returns the status code and the body of a server's `/metrics`, which etcd's plain port serves over HTTP/1.1 alone. The caller sets
/// the timeout. Errors: the cause in words.
#[doc(hidden)]
pub async fn fetch_metrics(
    tls: Option<&TlsContext>,
    server: &Endpoint,
) -> Result<(u16, Bytes), String> {
    let mut request = Request::new(Bytes::new());
    let path = Uri::from_static("/metrics");
    let response = match tls.filter(|_| server.scheme == Scheme::Https) {
        Some(tls) => {
            *request.uri_mut() = url("https", server, &path)?;
            send(tls.client_settings(b"http/1.1").await, request)
        }
        None => {
            *request.uri_mut() = url("http", server, &path)?;
            let client = Client::builder(TokioExecutor::new()).build_http();
            client.request(request.map(Full::new))
        }
    };
    read(response, METRICS_BYTES).await
}

fn url(scheme: &str, server: &Endpoint, path: &Uri) -> Result<Uri, String> {
    let url = Uri::builder()
        .scheme(scheme)
        .authority(server.authority())
        .path_and_query(path.path_and_query().map_or("/", |path| path.as_str()));
    url.build().map_err(|error| explain(&error))
}

async fn read(response: ResponseFuture, bytes_max: usize) -> Result<(u16, Bytes), String> {
    let response = response.await.map_err(|error| explain(&error))?;
    let status = response.status().as_u16();
    let body = Limited::new(response.into_body(), bytes_max);
    let body = body.collect().await.map_err(|error| error.to_string())?;
    Ok((status, body.to_bytes()))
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
