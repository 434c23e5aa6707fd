//! A client of etcd's protocol for benchmarks on few cores, where the load generator competes with the servers.
//!
//! It puts and gets on a bare HTTP/2 connection, without the tasks, queues and retries of a complete client.

use std::{error::Error, time::Duration};

use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use hyper::{
    HeaderMap, Request, Uri,
    header::{CONTENT_TYPE, HeaderValue, TE},
};
use prost::Message;
use sisyphus_checker::history::{Call, Outcome};
use tokio::net::TcpStream;
use tonic::{Status, metadata::GRPC_CONTENT_TYPE};

use super::client::seen;
use crate::{
    client::ClientError,
    env::task::{sleep, spawn, timeout},
    framing,
    proto::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader},
};

/// The flow-control window of the connection and of each stream, in bytes.
const WINDOW_BYTES: u32 = 4 << 20;

/// The size of the largest response, in bytes.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The pause after an error. A closed connection fails at once, and would keep the thread busy.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

type CallFailure = Box<dyn Error + Send + Sync>;

/// A client of one endpoint. Clones share the connection, which is not opened again.
#[derive(Clone)]
pub(super) struct BareClient {
    connection: SendRequest<Bytes>,
    address: String,
    put: Uri,
    range: Uri,
    timeout: Duration,
}

impl BareClient {
    /// Connects to `address`. That and every call end `within` this time.
    pub async fn connect(address: &str, within: Duration) -> Result<BareClient, CallFailure> {
        let stream = timeout(within, TcpStream::connect(address)).await??;
        stream.set_nodelay(true)?;
        let handshake = Builder::new()
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(stream);
        let (connection, driver) = timeout(within, handshake).await??;
        spawn(driver);
        let uri = |method| format!("http://{address}/etcdserverpb.KV/{method}").parse();
        Ok(BareClient {
            connection,
            address: address.to_owned(),
            put: uri("Put")?,
            range: uri("Range")?,
            timeout: within,
        })
    }

    /// Makes a call. After any error its outcome is unknown.
    pub async fn execute(&mut self, call: &Call) -> Result<Outcome, ClientError> {
        let error = match timeout(self.timeout, self.send(call)).await {
            Ok(Ok(outcome)) => return Ok(outcome),
            Ok(Err(error)) => error,
            Err(elapsed) => elapsed.into(),
        };
        sleep(ERROR_PAUSE).await;
        let failures = format!("{}: {error}", self.address);
        Err(ClientError::Unknown { failures })
    }

    async fn send(&mut self, call: &Call) -> Result<Outcome, CallFailure> {
        let revision = |header: ResponseHeader| header.revision.unsigned_abs();
        match call.clone() {
            Call::Put { key, value } => {
                let put = PutRequest {
                    key,
                    value,
                    ..PutRequest::default()
                };
                let response: PutResponse = self.call(self.put.clone(), &put).await?;
                let revision = response.header.map(revision);
                Ok(Outcome::Put { revision })
            }
            Call::Get { key } => {
                let get = RangeRequest {
                    key,
                    ..RangeRequest::default()
                };
                let mut response: RangeResponse = self.call(self.range.clone(), &get).await?;
                Ok(Outcome::Get {
                    seen: response.kvs.pop().map(seen),
                    revision: response.header.map(revision),
                })
            }
            _ => Err("this client only puts and gets".into()),
        }
    }

    async fn call<R: Message + Default>(
        &mut self,
        method: Uri,
        message: &impl Message,
    ) -> Result<R, CallFailure> {
        std::future::poll_fn(|cx| self.connection.poll_ready(cx)).await?;
        let request = Request::post(method)
            .header(CONTENT_TYPE, GRPC_CONTENT_TYPE)
            .header(TE, HeaderValue::from_static("trailers"));
        let (response, mut stream) = self.connection.send_request(request.body(())?, false)?;
        stream.send_data(
            framing::encode(message).ok_or("the request is too large")?,
            true,
        )?;
        let (head, mut body) = response.await?.into_parts();
        let mut data = Vec::new();
        while let Some(part) = body.data().await.transpose()? {
            body.flow_control().release_capacity(part.len())?;
            data.extend_from_slice(&part);
            if data.len() > RESPONSE_BYTES_MAX {
                return Err("the response is too large".into());
            }
        }
        check_status(&body.trailers().await?.unwrap_or(head.headers))?;
        Ok(framing::decode(&data).ok_or("the response is invalid")?)
    }
}

/// Errors: the last headers of a response do not report success.
fn check_status(headers: &HeaderMap) -> Result<(), CallFailure> {
    if headers
        .get(Status::GRPC_STATUS)
        .is_some_and(|code| code == "0")
    {
        return Ok(());
    }
    let status = Status::from_header_map(headers).ok_or("the response has no status")?;
    Err(status.message().into())
}
