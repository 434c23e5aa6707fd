//! Outgoing HTTP/2 connections, encrypted if the endpoint's scheme is `https`.

use std::{
    io,
    task::{Context, Poll},
};

use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::client::TlsStream;
use tonic::{
    codegen::{BoxFuture, Service, http::Uri},
    transport::{self, Channel},
};
use tower::service_fn;

use super::{TlsContext, connect_socket, explain::CA_SETTING};
use crate::types::{Endpoint, Scheme};

/// The flow-control window of a connection in bytes. A stream has 2 MiB of it.
///
/// The HTTP/2 library closes a connection whose unread frames, at 256 bytes each, exceed half of this window. Its
/// default is reached by 12,000 small events that the caller of a watch has not read yet.
const CONNECTION_WINDOW: u32 = 256 << 20;

/// The number of late frames for cancelled calls after which a connection is closed. It counts for its whole life.
const STREAM_ERRORS_MAX: usize = 1 << 16;

/// A connection, plain or encrypted.
pub trait AnyStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> AnyStream for S {}

/// Opens TCP connections to an endpoint and encrypts them.
#[derive(Clone, Debug)]
struct TlsDialer {
    tls: TlsContext,
    endpoint: Endpoint,
}

/// Connects to `endpoint`. `configure` sets timeouts and windows. Errors: an encrypted endpoint without `tls`, or the
/// cause in words.
pub async fn connect(
    endpoint: &Endpoint,
    tls: Option<&TlsContext>,
    configure: impl Fn(transport::Endpoint) -> transport::Endpoint,
) -> Result<Channel, String> {
    // The dialer encrypts, not tonic, which would have to be told the certificates once and for all.
    let url = format!("http://{}", endpoint.authority());
    let settings = transport::Endpoint::from_shared(url).map_err(|error| super::explain(&error))?;
    let settings = settings
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_max_local_error_reset_streams(STREAM_ERRORS_MAX);
    let settings = configure(settings);
    let channel = match (endpoint.scheme, tls) {
        (Scheme::Http, _) if endpoint.socket_path().is_some() => {
            let endpoint = endpoint.clone();
            let dialer = service_fn(move |_| {
                let endpoint = endpoint.clone();
                async move { connect_socket(&endpoint).await.map(TokioIo::new) }
            });
            settings.connect_with_connector(dialer).await
        }
        (Scheme::Http, _) => settings.connect().await,
        (Scheme::Https, Some(tls)) => {
            let dialer = TlsDialer {
                tls: tls.clone(),
                endpoint: endpoint.clone(),
            };
            settings.connect_with_connector(dialer).await
        }
        (Scheme::Https, None) => {
            return Err(format!(
                "{endpoint} requires TLS: name its CA certificate, with --cacert in sicli"
            ));
        }
    };
    channel.map_err(|error| explain_connection(&error, tls))
}

/// Opens a connection without a protocol, encrypted if there is `tls`. Errors: the cause in words.
pub async fn connect_any(
    endpoint: &Endpoint,
    tls: Option<&TlsContext>,
) -> Result<Box<dyn AnyStream>, String> {
    let explain = |error: io::Error| explain_connection(&error, tls);
    Ok(match tls {
        Some(tls) => Box::new(connect_stream(endpoint, tls).await.map_err(explain)?),
        None => Box::new(connect_socket(endpoint).await.map_err(explain)?),
    })
}

/// Returns the cause of a failed connection that was opened with these certificates.
pub fn explain_connection(
    error: &(dyn std::error::Error + 'static),
    tls: Option<&TlsContext>,
) -> String {
    super::explain_with(error, tls.map_or(CA_SETTING, |tls| &tls.ca_name))
}

impl Service<Uri> for TlsDialer {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = io::Error;
    type Future = BoxFuture<Self::Response, io::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let TlsDialer { tls, endpoint } = self.clone();
        Box::pin(async move { connect_stream(&endpoint, &tls).await.map(TokioIo::new) })
    }
}

/// Opens an encrypted connection.
pub async fn connect_stream(
    endpoint: &Endpoint,
    tls: &TlsContext,
) -> io::Result<TlsStream<TcpStream>> {
    let stream = connect_socket(endpoint).await?;
    tls.secure(endpoint.certified_host(), stream).await
}
