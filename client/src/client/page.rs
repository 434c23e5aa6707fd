//! Pages of a node's HTTP API: its metrics, its status, its configuration. They are requested over the connection for
//! gRPC, so they need neither another port nor other certificates.

use std::{future::poll_fn, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use serde_json::Value;
use sisyphus_env::task::boxed;
use tonic::{
    Status,
    body::Body,
    codegen::{
        Service,
        http::{HeaderValue, Request, StatusCode, header::AUTHORIZATION},
    },
    transport::Channel,
};

use super::{
    ClientError, Connections,
    error::{reason, root},
};
use crate::env::task::timeout;

/// The header that every response of a gRPC server has, and no page.
const GRPC_STATUS: &str = "grpc-status";

/// Maximum size of a page in bytes.
const PAGE_BYTES_MAX: usize = 16 << 20;

impl Connections {
    /// Returns a page of the endpoint at index `at`, for example `/metrics`.
    pub fn page(
        &self,
        at: usize,
        path: &'static str,
        within: Duration,
    ) -> impl Future<Output = Result<Bytes, ClientError>> + Send {
        self.page_as(at, path, true, within)
    }

    /// Does the same for any path. Unless it `logs_in`, it needs no majority.
    #[doc(hidden)]
    pub fn page_as<'a>(
        &'a self,
        at: usize,
        path: &'a str,
        logs_in: bool,
        within: Duration,
    ) -> impl Future<Output = Result<Bytes, ClientError>> + Send {
        boxed(async move {
            let endpoint = self.address(at);
            let unavailable = |reason| ClientError::Unavailable {
                failures: format!("{endpoint}: {reason}"),
            };
            match timeout(within, self.request_page(at, path, logs_in, within)).await {
                Ok(Ok((status, body))) if status.is_success() => Ok(body),
                Ok(Ok((status, body))) if status.is_client_error() => Err(ClientError::Refused {
                    endpoint: endpoint.to_owned(),
                    reason: explain(path, status, &body),
                }),
                Ok(Ok((status, body))) => Err(unavailable(explain(path, status, &body))),
                Ok(Err(reason)) => Err(unavailable(reason)),
                Err(_) => Err(unavailable(format!("no response within {within:?}"))),
            }
        })
    }

    async fn request_page(
        &self,
        at: usize,
        path: &str,
        logs_in: bool,
        within: Duration,
    ) -> Result<(StatusCode, Bytes), String> {
        let (number, channel) = self.connect(at, within).await?;
        let mut response = self.get_page(&channel, path, logs_in, within).await;
        let is_refused = matches!(response, Ok((StatusCode::UNAUTHORIZED, _)));
        if is_refused && self.has_expired(&Status::unauthenticated("")) {
            response = self.get_page(&channel, path, logs_in, within).await;
        }
        if response.is_err() {
            self.discard(at, number);
        }
        response
    }

    async fn get_page(
        &self,
        channel: &Channel,
        path: &str,
        logs_in: bool,
        within: Duration,
    ) -> Result<(StatusCode, Bytes), String> {
        let request = Request::get(path).body(Body::empty());
        let mut request = request.map_err(|error| error.to_string())?;
        let token = match logs_in {
            true => self.token(channel, within).await,
            false => Ok(None),
        };
        if let Some(token) = token.map_err(|status| reason(&status))? {
            let value = [b"Bearer ", token.as_encoded_bytes()].concat();
            let value = HeaderValue::from_bytes(&value).map_err(|error| error.to_string())?;
            request.headers_mut().insert(AUTHORIZATION, value);
        }
        let mut channel = channel.clone();
        let ready = poll_fn(|context| channel.poll_ready(context)).await;
        ready.map_err(|error| root(&error))?;
        let response = channel.call(request).await.map_err(|error| root(&error))?;
        // A server of gRPC alone answers every path in this way.
        if response.headers().contains_key(GRPC_STATUS) {
            return Err("this port serves no pages: use the one for clients".to_owned());
        }
        let status = response.status();
        let body = Limited::new(response.into_body(), PAGE_BYTES_MAX);
        let body = body.collect().await.map_err(|error| error.to_string())?;
        Ok((status, body.to_bytes()))
    }
}

/// Returns the reason in the body of an error, or its code.
fn explain(path: &str, status: StatusCode, body: &[u8]) -> String {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    match body["error"].as_str() {
        Some(reason) => reason.to_owned(),
        None => format!("{path}: {status}"),
    }
}
