//! Reports of other members, for clients that reach only this node.
//!
//! `/v1/members/{id}/…` returns one member's own view. This node asks it through its client port, on a new connection, with the
//! caller's credentials. The member answers for itself and never passes such a request on. Status, settings and metrics are requested
//! at the member's own routes, which every release has.

use std::{future::poll_fn, sync::Arc, time::Duration};

use axum::{
    Json,
    body::{Body, to_bytes},
    extract::{Path, State},
    http::{HeaderMap, HeaderValue, Request, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use tonic::codegen::Service;

use super::{
    App, config,
    error::{HttpError, HttpResult},
    exposition, overview, prefixes, probes,
};
use crate::{
    cluster::member_label,
    env::task::{Semaphore, timeout},
    tls::{TlsContext, connect, explain},
    types::{Endpoint, NodeId, Scheme},
};

/// The timeout of a report, with its connection. Pages ask every few seconds.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The time for which one member that hangs may hold up the report of all others.
const OVERVIEW_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum size of a report in bytes.
const REPORT_BYTES_MAX: usize = 4 << 20;

/// The number of reports that are requested at a time. Anyone may ask for them, so they must not use up all sockets. Further ones
/// wait within their timeout.
const REPORTS_MAX: usize = 32;

/// The last parameter of a request that another node has passed on. Members may share an address, such as that of a load balancer.
const PASSED_ON: &str = "&passed_on";

/// Requests reports from other members. Clones share the limit.
#[derive(Clone)]
pub(super) struct MemberReports {
    tls: Option<TlsContext>,
    slots: Arc<Semaphore>,
}

pub(super) async fn status(State(app): State<App>, Path(id): Path<String>) -> HttpResult {
    match app.other_member(&id)? {
        None => Ok(probes::status(State(app)).await.into_response()),
        Some(member) => app.reports.json(&member, "/v1/status", None).await,
    }
}

pub(super) async fn config(
    State(app): State<App>,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> HttpResult {
    let credentials = headers.get(header::AUTHORIZATION);
    match app.other_member(&id)? {
        None => Ok(config::show(State(app)).await),
        Some(member) => app.reports.json(&member, "/v1/config", credentials).await,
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
            let report = app.reports.get(&member, "/metrics", None).await?;
            String::from_utf8_lossy(&report).into_owned()
        }
    };
    Ok(exposition::respond(&headers, text))
}

pub(super) async fn health(State(app): State<App>, Path(id): Path<String>, uri: Uri) -> HttpResult {
    let own = || {
        let mut report = app.gateway.known_health(app.health.facts());
        app.timeline.add_ages(&mut report, app.gateway.wall_ms());
        Json(report).into_response()
    };
    app.own_or_passed_on(&id, &uri, None, own).await
}

pub(super) async fn events(State(app): State<App>, Path(id): Path<String>, uri: Uri) -> HttpResult {
    let limit = overview::events_limit(&uri)?;
    let own = || Json(app.timeline.events(limit)).into_response();
    app.own_or_passed_on(&id, &uri, None, own).await
}

pub(super) async fn charts(State(app): State<App>, Path(id): Path<String>, uri: Uri) -> HttpResult {
    let own = || Json(app.timeline.charts(&app.metrics)).into_response();
    app.own_or_passed_on(&id, &uri, None, own).await
}

pub(super) async fn traffic(
    State(app): State<App>,
    Path(id): Path<String>,
    uri: Uri,
    headers: HeaderMap,
) -> HttpResult {
    let own = || prefixes::traffic(&app);
    let credentials = headers.get(header::AUTHORIZATION);
    app.own_or_passed_on(&id, &uri, credentials, own).await
}

impl App {
    /// Returns this node's `own` response if the id is its own, and else that of the member to the same request.
    async fn own_or_passed_on(
        &self,
        id: &str,
        uri: &Uri,
        credentials: Option<&HeaderValue>,
        own: impl FnOnce() -> Response,
    ) -> HttpResult {
        let Some(member) = self.other_member(id)? else {
            return Ok(own());
        };
        if uri.query().is_some_and(|it| it.ends_with(PASSED_ON)) {
            let error = format!("another node has the address of member {id}");
            return Err(HttpError::new(StatusCode::MISDIRECTED_REQUEST, error));
        }
        let path = passed_on(uri.path(), uri.query().unwrap_or_default());
        self.reports.json(&member, &path, credentials).await
    }

    /// Asks all other members that have started for a report of their own. Returns their names, each with the report or the reason
    /// why there is none.
    pub(super) async fn ask_others<T: DeserializeOwned>(
        &self,
        report: &str,
        query: &str,
    ) -> Vec<(String, Result<T, String>)> {
        let own = self.gateway.status().node;
        let members = self.gateway.members();
        let others = members.iter().filter(|member| member.id != own);
        let questions = others.filter_map(|member| {
            let client = member.client.as_ref().filter(|_| member.started)?;
            let path = passed_on(&format!("/v1/members/{}/{report}", member.id.0), query);
            Some(async move {
                let json = self.reports.within(OVERVIEW_TIMEOUT, client, &path, None);
                let json = json.await;
                let parse = |json: Bytes| serde_json::from_slice(&json).map_err(|it| explain(&it));
                (member_label(member.id, &member.name), json.and_then(parse))
            })
        });
        join_all(questions).await
    }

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

fn passed_on(path: &str, query: &str) -> String {
    format!("{path}?{query}{PASSED_ON}")
}

impl MemberReports {
    /// Creates the client of a node. `tls` has the certificates of its client port.
    pub(super) fn new(tls: Option<TlsContext>) -> MemberReports {
        MemberReports {
            tls,
            slots: Arc::new(Semaphore::new(REPORTS_MAX)),
        }
    }

    async fn json(
        &self,
        member: &Endpoint,
        path: &str,
        credentials: Option<&HeaderValue>,
    ) -> HttpResult {
        let json = self.get(member, path, credentials).await?;
        Ok(([(header::CONTENT_TYPE, "application/json")], json).into_response())
    }

    async fn get(
        &self,
        member: &Endpoint,
        path: &str,
        credentials: Option<&HeaderValue>,
    ) -> HttpResult<Bytes> {
        let report = self.within(REPORT_TIMEOUT, member, path, credentials).await;
        report.map_err(|error| HttpError::new(StatusCode::BAD_GATEWAY, error))
    }

    async fn within(
        &self,
        time: Duration,
        member: &Endpoint,
        path: &str,
        credentials: Option<&HeaderValue>,
    ) -> Result<Bytes, String> {
        let report = async {
            let _slot = self.slots.acquire().await;
            self.request(member, path, credentials).await
        };
        let report = timeout(time, report).await;
        let report = report.unwrap_or_else(|_| Err(format!("no response in {time:?}")));
        report.map_err(|error| format!("{member}: {error}"))
    }

    async fn request(
        &self,
        member: &Endpoint,
        path: &str,
        credentials: Option<&HeaderValue>,
    ) -> Result<Bytes, String> {
        let mut channel = connect(member, self.tls.as_ref(), |settings| settings).await?;
        let ready = poll_fn(|context| channel.poll_ready(context)).await;
        ready.map_err(|error| explain(&error))?;
        let request = Request::get(path).body(tonic::body::Body::empty());
        let mut request = request.map_err(|error| explain(&error))?;
        // Credentials that may have come encrypted do not go on in plain text.
        let is_safe = self.tls.is_none() || member.scheme == Scheme::Https;
        if let Some(credentials) = credentials.filter(|_| is_safe) {
            (request.headers_mut()).insert(header::AUTHORIZATION, credentials.clone());
        }
        let response = channel.call(request).await;
        let (parts, body) = response.map_err(|error| explain(&error))?.into_parts();
        if parts.status != StatusCode::OK {
            return Err(format!("it responded with {}", parts.status));
        }
        let body = to_bytes(Body::new(body), REPORT_BYTES_MAX).await;
        body.map_err(|error| explain(&error))
    }
}
