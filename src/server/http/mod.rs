//! The HTTP front end: the store for scripts and `curl`, and the endpoints for operators and probes.
//!
//! | request | effect |
//! |---|---|
//! | `PUT /v1/kv/{key}` | stores the body verbatim; returns the new revision as the ETag |
//! | `GET /v1/kv/{key}` | returns the value verbatim, or 404 if the key does not exist (an empty value is not 404) |
//! | `DELETE /v1/kv/{key}` | deletes the key; 404 if it does not exist |
//! | `GET /v1/kv?prefix=&limit=` | streams keys and values of one revision as JSON lines |
//! | `/put?key=&val=` `/get?key=` `/delete?key=` | the same for simple clients, with any method; `HEAD`, `OPTIONS` and `TRACE` never write |
//! | `GET /livez /readyz /startupz` `GET /livez/{check} /readyz/{check}` | probes, see `checks` |
//! | `GET /metrics` `GET /v1/status` | Prometheus metrics; the node's state as JSON |
//! | `GET /v1/health` `GET /v1/events` | the health and the latest events of the cluster, see `overview` |
//! | `GET /v1/config` `GET /v1/prefixes` | the configuration with which the node runs; the largest prefixes; for administrators |
//! | `GET /v1/members/{id}/…` | the metrics, status, health, events, charts, configuration, traffic or clients of any member, see `members` |
//! | `GET /health` `GET /version` | health and version as etcd reports them |
//! | `POST /v3/…` | etcd's JSON API, see [`json`](super::json) |
//! | `GET /ui` | the console, see [`console`](super::console) |
//!
//! **Conditions.** The ETag is the key's `mod_revision`. A write with `If-Match: "7"` is executed only if the
//! key is at revision 7, with `If-Match: *` only if the key exists, with `If-None-Match: *` only if it does
//! not. Otherwise the response is 412 and the store is unchanged. The state machine evaluates the
//! condition, so this is an atomic compare-and-set.
//!
//! **Stale reads.** `stale=true` reads this node's own state. `min_revision=7` does the same as soon as the
//! node has reached revision 7. Every response has its revision in `sisyphus-revision`; a stale one has its
//! maximum staleness in `sisyphus-behind-entries` and `sisyphus-leader-heard-ms`.
//!
//! **Timeouts and retries.** `sisyphus-timeout-ms` sets the timeout of a request. A write with
//! `sisyphus-client-id` and `sisyphus-sequence` is applied exactly once, even if it is retried. Once the cluster has
//! evicted a session, a new client also needs `sisyphus-session-start`.
//!
//! **Users.** If clients must authenticate, requests for keys carry `Authorization: Basic` with name and password, or
//! `Authorization: Bearer` with a token of `/v3/auth/authenticate`.
//!
//! **Errors** have the body `{"error": …, "outcome": "not done" | "unknown"}`. A request that failed with 503
//! had no effect; after 500 and 504 the outcome is unknown.
//!
//! Invariants:
//! * Keys and values are bytes. Percent-encoding is decoded to bytes, never to text, so that no byte is
//!   replaced.
//! * All lines of a listing have the same revision. A listing keeps only a few pages in memory. If it fails,
//!   the response is aborted within a chunk, which clients detect.
//!
//! Left out: transactions of several keys, which the gRPC front end supports; keys that do not fit into a
//! URL of 64 KiB after encoding.

mod auth;
mod browser;
mod bytes;
mod checks;
mod config;
pub(super) mod error;
mod exposition;
mod kv;
mod lines;
mod list;
mod members;
mod memory;
mod overview;
mod prefixes;
mod probes;
mod request;
mod simple;

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    handler::Handler,
    middleware,
    routing::{MethodFilter, MethodRouter, any, get, on},
};

use self::{browser::OwnNames, members::MemberReports};
use super::{metrics::Metrics, process_health::ProcessHealth, timeline::NodeTimeline};
use crate::{
    api::auth::Authenticator, cluster::Directory, config::Config, gateway::Gateway,
    lifecycle::settings::Settings, peers::PeerSecurity, tls::TlsContext, types::Endpoint,
};

pub(super) use self::request::asked_timeout;

/// State shared by all handlers.
#[derive(Clone)]
pub struct App {
    gateway: Gateway,
    auth: Authenticator,
    metrics: Arc<Metrics>,
    timeout: Duration,
    value_bytes_max: usize,
    /// The settings with which the node runs.
    settings: Arc<Settings>,
    /// The host names under which browsers may reach the node.
    names: Arc<OwnNames>,
    reports: MemberReports,
    health: ProcessHealth,
    timeline: NodeTimeline,
}

impl App {
    /// Creates the front end of a node. `tls` has the certificates of the client port.
    pub fn new(
        gateway: Gateway,
        auth: Authenticator,
        metrics: Arc<Metrics>,
        config: &Config,
        tls: Option<TlsContext>,
    ) -> Self {
        let limits = &config.limits;
        let client = config.member().client.parse::<Endpoint>();
        App {
            gateway,
            auth,
            metrics,
            timeout: Duration::from_millis(limits.request_timeout_ms),
            value_bytes_max: limits.value_bytes_max,
            settings: Arc::new(config.clone().into()),
            names: Arc::new(OwnNames {
                advertised: client.map_or_else(|_| String::new(), |client| client.host().into()),
                proxies: Vec::new(),
            }),
            reports: MemberReports::new(tls),
            health: ProcessHealth::default(),
            timeline: NodeTimeline::default(),
        }
    }

    /// Shows these settings, and also serves browsers under their host names.
    pub(super) fn with_settings(mut self, settings: &Settings) -> Self {
        Arc::make_mut(&mut self.names).proxies = settings.api.console_hosts.clone();
        self.settings = Arc::new(settings.clone());
        self
    }

    /// Asks the other members for their reports at their ports for peers.
    pub(super) fn with_peers(mut self, directory: Directory, security: PeerSecurity) -> Self {
        self.reports.peers = Some(Arc::new((directory, security)));
        self
    }

    /// Also reports the health of the process, and what it remembers.
    pub(super) fn with_health(self, health: ProcessHealth, timeline: NodeTimeline) -> Self {
        App {
            health,
            timeline,
            ..self
        }
    }

    /// Returns what identifies the callers of requests.
    pub fn authenticator(&self) -> &Authenticator {
        &self.auth
    }

    /// Returns all routes, with metrics and those of `others`.
    pub fn router(self, others: Router<App>) -> Router {
        let key = get(kv::get).put(kv::put).delete(kv::delete);
        let admit = middleware::from_fn_with_state(self.clone(), auth::admit);
        Router::new()
            .route("/v1/kv/{*key}", key)
            .route("/v1/kv", get(list::list))
            .route("/put", writing(simple::put))
            .route("/get", any(simple::get))
            .route("/delete", writing(simple::delete))
            .route("/v1/config", get(config::show))
            .route("/v1/prefixes", get(prefixes::sizes))
            .route("/v1/events", get(overview::events))
            .merge(probe_routes())
            .route("/v1/members/{id}/events", get(members::report))
            .route("/v1/members/{id}/charts", get(members::report))
            .route("/v1/members/{id}/config", get(members::report))
            .route("/v1/members/{id}/traffic", get(members::report))
            .route("/v1/members/{id}/clients", get(members::report))
            .route("/v1/members/{id}/status", get(members::report))
            .route("/v1/members/{id}/health", get(members::report))
            .route("/v1/members/{id}/metrics", get(members::report))
            .route_layer(middleware::from_fn(memory::reserve_response))
            .merge(others)
            .route_layer(admit)
            .fallback(error::unknown_path)
            .method_not_allowed_fallback(error::unsupported_method)
            .layer(middleware::from_fn_with_state(
                self.names.clone(),
                browser::reject_foreign_pages,
            ))
            .layer(middleware::from_fn_with_state(
                self.metrics.clone(),
                Metrics::measure_http,
            ))
            .with_state(self)
    }

    /// Returns the routes for operators alone.
    pub fn probes(self) -> Router {
        let unknown = error::unknown_path;
        probe_routes().fallback(unknown).with_state(self)
    }
}

/// Returns the route of a simple write. Link checkers and browsers send `HEAD` and `OPTIONS` to look at a URL, so these
/// must not write.
fn writing<T: 'static>(handler: impl Handler<T, App>) -> MethodRouter<App> {
    let looks = MethodFilter::HEAD
        .or(MethodFilter::OPTIONS)
        .or(MethodFilter::TRACE);
    on(looks, error::unsupported_method).fallback(handler)
}

/// The endpoints for operators, none of which shows or changes keys.
fn probe_routes() -> Router<App> {
    Router::new()
        .route("/livez", get(checks::livez))
        .route("/livez/{check}", get(checks::livez_check))
        .route("/readyz", get(checks::readyz))
        .route("/readyz/{check}", get(checks::readyz_check))
        .route("/startupz", get(probes::startupz))
        .route("/metrics", get(probes::metrics))
        .route("/v1/status", get(probes::status))
        .route("/v1/health", get(overview::health))
        .route("/health", get(probes::health))
        .route("/version", get(probes::version))
}
