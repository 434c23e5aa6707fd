//! A single request to an HTTPS server outside the cluster, over HTTP/1.1, which every such server supports.

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    Request,
    client::conn::http1::handshake,
    header::{AUTHORIZATION, HOST, HeaderValue},
};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

use super::{TlsContext, explain};
use crate::{env::task::Tasks, types::Endpoint};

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
        let host = HeaderValue::try_from(server.authority()).map_err(|error| explain(&error))?;
        request.headers_mut().insert(HOST, host);
        let stream = TcpStream::connect(server.authority()).await;
        let stream = stream.map_err(|error| explain(&error))?;
        let secured = self.secure(server.host(), stream, b"http/1.1").await;
        let stream = TokioIo::new(secured.map_err(|error| explain(&error))?);
        let (mut requests, connection) =
            handshake(stream).await.map_err(|error| explain(&error))?;
        // Ends with this function.
        let mut tasks = Tasks::default();
        tasks.spawn(async move {
            // The request reports the error.
            let _ = connection.await;
        });
        let response = requests.send_request(request.map(Full::new)).await;
        let response = response.map_err(|error| explain(&error))?;
        let status = response.status().as_u16();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
        let body = body.collect().await.map_err(|error| error.to_string())?;
        Ok((status, body.to_bytes()))
    }
}
