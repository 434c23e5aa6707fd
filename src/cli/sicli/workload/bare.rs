//! A client of etcd's protocol for benchmarks on few cores. It puts and gets without the tasks, queues and retries of a complete
//! client.

use std::time::Duration;

use sisyphus_checker::history::{Call, Outcome};
use tonic::Status;

use super::{
    bare_grpc::{BareConnection, CallFailure},
    client::seen,
};
use crate::{
    client::ClientError,
    env::task::{sleep, timeout},
    proto::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader},
};

/// The paths of methods.
const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";

/// The pause after an error. A closed connection fails at once, and would keep the thread busy.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// A client of one endpoint. Clones share the connection.
#[derive(Clone)]
pub(super) struct BareClient {
    connection: BareConnection,
    address: String,
    timeout: Duration,
}

impl BareClient {
    /// Connects to `address`. That and every call end `within` this time.
    pub async fn connect(address: &str, within: Duration) -> Result<BareClient, CallFailure> {
        Ok(BareClient {
            connection: timeout(within, BareConnection::open(address)).await??,
            address: address.to_owned(),
            timeout: within,
        })
    }

    /// Makes a call. After any error its outcome is unknown.
    pub async fn execute(&self, call: &Call) -> Result<Outcome, ClientError> {
        let error = match timeout(self.timeout, self.send(call)).await {
            Ok(Ok(outcome)) => return Ok(outcome),
            Ok(Err(error)) => match error.downcast_ref::<Status>() {
                Some(status) => status.message().to_owned(),
                None => error.to_string(),
            },
            Err(elapsed) => elapsed.to_string(),
        };
        sleep(ERROR_PAUSE).await;
        let failures = format!("{}: {error}", self.address);
        Err(ClientError::Unknown { failures })
    }

    async fn send(&self, call: &Call) -> Result<Outcome, CallFailure> {
        let revision = |header: ResponseHeader| header.revision.unsigned_abs();
        match call.clone() {
            Call::Put { key, value } => {
                let put = PutRequest {
                    key,
                    value,
                    ..PutRequest::default()
                };
                let response: PutResponse = self.connection.call(PUT, put).await?;
                let revision = response.header.map(revision);
                Ok(Outcome::Put { revision })
            }
            Call::Get { key } => {
                let get = RangeRequest {
                    key,
                    ..RangeRequest::default()
                };
                let mut response: RangeResponse = self.connection.call(RANGE, get).await?;
                Ok(Outcome::Get {
                    seen: response.kvs.pop().map(seen),
                    revision: response.header.map(revision),
                })
            }
            _ => Err("this client only puts and gets".into()),
        }
    }
}
