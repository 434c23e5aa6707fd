//! Reports of other members, for clients that reach only this node.
//!
//! `/v1/members/{id}/status`, `…/health` and `…/metrics` return what that member returns for `/v1/status`, `/v1/health` and
//! `/metrics`. This node asks it through its client port, on a new connection. The member answers for itself and never
//! passes such a request on.

use std::{future::poll_fn, sync::Arc, time::Duration};

use axum::{
    body::{Body, to_bytes},
    extract::{Path, State},
    http::{HeaderMap, Request, StatusCode, header},
    response::IntoResponse,
};
use bytes::Bytes;
use tonic::codegen::Service;

use super::{
    App,
    error::{HttpError, HttpResult},
    exposition, probes,
};
use crate::{
    env::task::{Semaphore, timeout},
    tls::{TlsContext, connect, explain},
    types::{Endpoint, NodeId},
};

/// The timeout of a report, with its connection. Pages ask every few seconds.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum size of a report in bytes.
const REPORT_BYTES_MAX: usize = 4 << 20;

/// The number of reports that are requested at a time. Anyone may ask for them, so they must not use up all sockets.
const REPORTS_MAX: usize = 32;

/// Requests reports from other members. Clones share the limit.
#[derive(Clone)]
pub(super) struct MemberReports {
    tls: Option<TlsContext>,
    slots: Arc<Semaphore>,
}

pub(super) async fn status(State(app): State<App>, Path(id): Path<String>) -> HttpResult {
    match app.other_member(&id)? {
        None => Ok(probes::status(State(app)).await.into_response()),
        Some(member) => app.reports.json(&member, "/v1/status").await,
    }
}

pub(super) async fn health(State(app): State<App>, Path(id): Path<String>) -> HttpResult {
    match app.other_member(&id)? {
        None => Ok(probes::health_report(State(app)).await.into_response()),
        Some(member) => app.reports.json(&member, "/v1/health").await,
    }
}

pub(super) async fn metrics(
    State(app): State<App>,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> HttpResult {
    let text = match app.other_member(&id)? {
        None => app.metrics.render(),
        Some(member) => {
            let report = app.reports.get(&member, "/metrics").await?;
            String::from_utf8_lossy(&report).into_owned()
        }
    };
    Ok(exposition::respond(&headers, text))
}

impl App {
    /// Returns the address of a member for clients, or `None` if it is this node. Errors: there is no such member, or it
    /// has never started.
    fn other_member(&self, id: &str) -> HttpResult<Option<Endpoint>> {
        let id = id.parse().map(NodeId).map_err(|_| {
            HttpError::bad_request("the id of a member is a number: see /v3/cluster/member/list")
        })?;
        if id == self.gateway.status().node {
            return Ok(None);
        }
        let members = self.gateway.members();
        let Some(member) = members.get(id) else {
            let error = format!("there is no member with the id {}", id.0);
            return Err(HttpError::new(StatusCode::NOT_FOUND, error));
        };
        match &member.client {
            Some(client) => Ok(Some(client.clone())),
            None => {
                let error = "the member has not started yet";
                Err(HttpError::new(StatusCode::BAD_GATEWAY, error))
            }
        }
    }
}

impl MemberReports {
    /// Creates the client of a node. `tls` has the certificates of its client port.
    pub(super) fn new(tls: Option<TlsContext>) -> MemberReports {
        MemberReports {
            tls,
            slots: Arc::new(Semaphore::new(REPORTS_MAX)),
        }
    }

    async fn json(&self, member: &Endpoint, path: &'static str) -> HttpResult {
        let json = self.get(member, path).await?;
        Ok(([(header::CONTENT_TYPE, "application/json")], json).into_response())
    }

    async fn get(&self, member: &Endpoint, path: &'static str) -> HttpResult<Bytes> {
        let Ok(_slot) = self.slots.try_acquire() else {
            let error = format!("{REPORTS_MAX} reports are being requested: try again");
            return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, error));
        };
        let report = timeout(REPORT_TIMEOUT, self.request(member, path)).await;
        let report = report.unwrap_or_else(|_| Err(format!("no response in {REPORT_TIMEOUT:?}")));
        report
            .map_err(|error| HttpError::new(StatusCode::BAD_GATEWAY, format!("{member}: {error}")))
    }

    async fn request(&self, member: &Endpoint, path: &'static str) -> Result<Bytes, String> {
        let mut channel = connect(member, self.tls.as_ref(), |settings| settings).await?;
        let ready = poll_fn(|context| channel.poll_ready(context)).await;
        ready.map_err(|error| explain(&error))?;
        let request = Request::get(path).body(tonic::body::Body::empty());
        let request = request.map_err(|error| explain(&error))?;
        let response = channel.call(request).await;
        let (parts, body) = response.map_err(|error| explain(&error))?.into_parts();
        if parts.status != StatusCode::OK {
            return Err(format!("it responded with {}", parts.status));
        }
        let body = to_bytes(Body::new(body), REPORT_BYTES_MAX).await;
        body.map_err(|error| explain(&error))
    }
}
