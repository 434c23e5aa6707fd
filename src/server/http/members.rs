//! Reports of other members, for clients that reach only this node.
//!
//! `/v1/members/{id}/…` returns one member's own view. This node admits the caller, and asks the member at its port for peers. That
//! works with any certificates and logins, because the cluster itself depends on that port.
//!
//! If that fails, as with release 0.4, the member is asked at its client port, with the caller's credentials. It answers for itself
//! and never passes such a request on. Status, settings and metrics are requested at its own routes, which every release has.

use std::{sync::Arc, time::Duration};

use axum::{
    Json,
    body::to_bytes,
    extract::{Path, State},
    http::{HeaderMap, HeaderValue, Request, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::future::join_all;
use serde::de::DeserializeOwned;

use super::{
    App, config,
    error::{HttpError, HttpResult},
    exposition, overview, prefixes, probes,
};
use crate::{
    cluster::{Directory, Member, member_label},
    env::task::{Semaphore, timeout},
    gateway::health::{HealthReport, MemberAnswer},
    peers::PeerSecurity,
    ports::{ANSWER_BYTES_MAX, REPORT_PATH, ask, fetch},
    tls::{TlsContext, explain},
    types::{Endpoint, NodeId, Scheme},
};

/// The timeout of a report, with its connection. Pages ask every few seconds.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The time for which a silent member may hold up the report of all others.
const SILENT_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of reports that are requested at a time. Anyone may ask for them, so they must not use up all sockets. Further ones
/// wait within their timeout.
const REPORTS_MAX: usize = 32;

/// The last parameter of a request that another node has passed on. Members may share an address, such as that of a load balancer.
const PASSED_ON: &str = "&passed_on";

/// Requests reports from other members. Clones share the limit.
#[derive(Clone)]
pub(super) struct MemberReports {
    /// The addresses of the ports for peers, and the means to be accepted there; `None` for a front end without such a port.
    pub peers: Option<Arc<(Directory, PeerSecurity)>>,
    /// The certificates of the client port.
    tls: Option<TlsContext>,
    slots: Arc<Semaphore>,
}

/// The request for a report.
#[derive(Clone, Copy)]
struct ReportRequest<'a> {
    /// The last part of its route.
    report: &'a str,
    query: &'a str,
    /// The header `Authorization` of the caller, if the report needs one.
    credentials: Option<&'a HeaderValue>,
}

/// Returns the report that the last part of the route names.
pub(super) async fn report(
    State(app): State<App>,
    Path(id): Path<String>,
    uri: Uri,
    headers: HeaderMap,
) -> HttpResult {
    let report = uri.path().rsplit('/').next().unwrap_or_default();
    let request = ReportRequest {
        report,
        query: uri.query().unwrap_or_default(),
        credentials: (headers.get(header::AUTHORIZATION))
            .filter(|_| matches!(report, "config" | "traffic" | "clients")),
    };
    if report == "events" {
        overview::events_limit(&uri)?;
    }
    let content = match app.other_member(&id)? {
        None => app.own_report(report, &uri).await?,
        Some(_) if request.query.ends_with(PASSED_ON) => {
            let error = format!("another node has the address of member {id}");
            return Err(HttpError::new(StatusCode::MISDIRECTED_REQUEST, error));
        }
        Some(member) => (app.ask_member(&member, request, REPORT_TIMEOUT).await)
            .map_err(|error| HttpError::new(StatusCode::BAD_GATEWAY, error))?,
    };
    Ok(match report {
        "metrics" => exposition::respond(&headers, String::from_utf8_lossy(&content).into_owned()),
        _ => ([(header::CONTENT_TYPE, "application/json")], content).into_response(),
    })
}

impl App {
    /// Returns the report that a peer requests at a URI. Errors: it is meant for another node, or unknown.
    pub(crate) async fn report_for_peer(&self, uri: &Uri) -> Result<Bytes, String> {
        let own = self.report_path(self.gateway.status().node, "");
        let report = uri.path().strip_prefix(&own);
        let report = report.ok_or("another node has this address")?;
        let content = self.own_report(report, uri).await;
        content.map_err(|error| error.reason().to_owned())
    }

    /// Returns the path of a member's report at its port for peers.
    fn report_path(&self, NodeId(member): NodeId, report: &str) -> String {
        let cluster = self.gateway.status().cluster;
        format!("{REPORT_PATH}{cluster}/{member}/{report}")
    }

    /// Returns a report of this node. The URI has its parameters.
    async fn own_report(&self, report: &str, uri: &Uri) -> HttpResult<Bytes> {
        let response: Response = match report {
            "status" => probes::status(State(self.clone())).await.into_response(),
            "config" => config::show(State(self.clone())).await,
            "metrics" => self.metrics.render().into_response(),
            "health" => Json(self.own_health()).into_response(),
            "events" => Json(self.timeline.events(overview::events_limit(uri)?)).into_response(),
            "charts" => Json(self.timeline.charts(&self.metrics)).into_response(),
            "traffic" => prefixes::traffic(self),
            "clients" => Json(self.gateway.admission().busiest()).into_response(),
            _ => {
                return Err(HttpError::new(
                    StatusCode::NOT_FOUND,
                    "there is no such report",
                ));
            }
        };
        let content = to_bytes(response.into_body(), ANSWER_BYTES_MAX).await;
        content.map_err(|error| HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, explain(&error)))
    }

    fn own_health(&self) -> HealthReport {
        let mut report = self.gateway.known_health(self.health.facts(&self.gateway));
        self.timeline.add_ages(&mut report, self.gateway.wall_ms());
        report
    }

    /// Asks the other members for a report of their own, except for those that are silent and have never started.
    pub(super) async fn ask_others<T: DeserializeOwned>(
        &self,
        report: &str,
        query: &str,
    ) -> Vec<MemberAnswer<T>> {
        let (health, members) = (self.own_health(), self.gateway.members());
        let others = members.iter().filter(|member| {
            member.id.0 != health.member && (member.started || !health.misses(member.id))
        });
        let request = ReportRequest {
            report,
            query,
            credentials: None,
        };
        let questions = others.map(|member| {
            let within = match health.misses(member.id) {
                true => SILENT_TIMEOUT,
                false => REPORT_TIMEOUT,
            };
            async move {
                let json = self.ask_member(member, request, within).await;
                let parse = |json: Bytes| serde_json::from_slice(&json).map_err(|it| explain(&it));
                MemberAnswer {
                    id: member.id,
                    name: member_label(member.id, &member.name),
                    answer: json.and_then(parse),
                }
            }
        });
        join_all(questions).await
    }

    /// Returns the member with an id, or `None` if it is this node. Errors: there is no such member.
    fn other_member(&self, id: &str) -> HttpResult<Option<Member>> {
        let id = id.parse().map(NodeId).map_err(|_| {
            HttpError::bad_request("the id of a member is a number: see /v3/cluster/member/list")
        })?;
        if id == self.gateway.status().node {
            return Ok(None);
        }
        let member = self.gateway.members().get(id).cloned();
        member.map(Some).ok_or_else(|| {
            let error = format!("there is no member with the id {}", id.0);
            HttpError::new(StatusCode::NOT_FOUND, error)
        })
    }

    /// Requests a report from another member. Errors: the reason for each port that has failed.
    async fn ask_member(
        &self,
        member: &Member,
        request: ReportRequest<'_>,
        within: Duration,
    ) -> Result<Bytes, String> {
        let mut reasons = Vec::new();
        let asking = async {
            let _slot = self.reports.slots.acquire().await;
            match self.ask_peer_port(member.id, request).await {
                Ok(Some(content)) => return Ok(content),
                Ok(None) => {}
                Err(reason) => reasons.push(reason),
            }
            let url = member.client.as_ref().ok_or("it has not started yet")?;
            let content = self.reports.ask_client_port(member.id, url, request).await;
            content.map_err(|reason| format!("{url}: {reason}"))
        };
        let answer = timeout(within, asking).await;
        let answer = answer.unwrap_or_else(|_| Err(format!("no response in {within:?}")));
        answer.map_err(|last| {
            reasons.push(last);
            reasons.join("; ")
        })
    }

    /// Returns `None` if the member has no reports at that port.
    async fn ask_peer_port(
        &self,
        id: NodeId,
        request: ReportRequest<'_>,
    ) -> Result<Option<Bytes>, String> {
        let Some((directory, security)) = self.reports.peers.as_deref() else {
            return Ok(None);
        };
        let members = directory.latest(&self.gateway.members());
        let Some(url) = members.get(id).and_then(|member| member.peer.clone()) else {
            return Ok(None);
        };
        let path = self.report_path(id, request.report);
        let content = ask(security, url.clone(), &path, request.query).await;
        content.map_err(|reason| format!("{url}: {reason}"))
    }
}

impl MemberReports {
    /// Creates the client of a node. `tls` has the certificates of its client port.
    pub(super) fn new(tls: Option<TlsContext>) -> MemberReports {
        MemberReports {
            peers: None,
            tls,
            slots: Arc::new(Semaphore::new(REPORTS_MAX)),
        }
    }

    async fn ask_client_port(
        &self,
        NodeId(id): NodeId,
        url: &Endpoint,
        asked: ReportRequest<'_>,
    ) -> Result<Bytes, String> {
        let path = match asked.report {
            "metrics" => "/metrics".to_owned(),
            report @ ("status" | "config") => format!("/v1/{report}"),
            report => format!("/v1/members/{id}/{report}?{}{PASSED_ON}", asked.query),
        };
        let request = Request::get(path).body(tonic::body::Body::empty());
        let mut request = request.map_err(|error| explain(&error))?;
        // Credentials that may have come encrypted do not go on in plain text.
        let is_safe = self.tls.is_none() || url.scheme == Scheme::Https;
        if let Some(credentials) = asked.credentials.filter(|_| is_safe) {
            (request.headers_mut()).insert(header::AUTHORIZATION, credentials.clone());
        }
        let (head, body) = fetch(url, self.tls.as_ref(), request).await?;
        match head.status {
            StatusCode::OK => Ok(body),
            status => Err(format!("it responded with {status}")),
        }
    }
}
