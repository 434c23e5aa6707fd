//! Health, version, status and metrics.
//!
//! `startupz` always succeeds, because the server listens only after recovery is complete.

use axum::{
    Json,
    extract::State,
    http::{HeaderMap, StatusCode, Uri},
    response::IntoResponse,
};
use bytes::Bytes;
use serde_json::json;

use super::{App, error::HttpResult, exposition, request::Params};
use crate::{
    api::etcd::{ETCD_CLUSTER_VERSION, ETCD_VERSION},
    gateway::Consistency,
    machine::{KeyRange, MirrorPhase, Query, RangeEnd},
};

/// Reports in etcd's format whether the cluster accepts requests. `serializable=true` concerns this node alone;
/// `exclude=NOSPACE` ignores disks that are nearly full.
pub(super) async fn health(State(app): State<App>, uri: Uri) -> HttpResult {
    let params = Params::parse(uri.query())?;
    let status = app.gateway.status();
    let mirror = app.gateway.mirror().state();
    let problem = if !app.gateway.space_alarms().is_empty() && !params.has("exclude", "NOSPACE") {
        Some("ALARM NOSPACE".to_owned())
    } else if params.has("serializable", "true") {
        status.failure
    } else if mirror.is_fenced() {
        Some("ALARM CORRUPT".to_owned())
    } else if (mirror.source).is_some_and(|it| it.phase == MirrorPhase::Stopped) {
        Some("MIRROR STOPPED".to_owned())
    } else if !app.gateway.has_leader() {
        Some("RAFT NO LEADER".to_owned())
    } else {
        // One key, as a range, so that all shards are asked.
        let query = Query::of(KeyRange {
            start: Bytes::from_static(b"readyz"),
            end: RangeEnd::Before(Bytes::from_static(b"readyz\0")),
        });
        let context = app.probe_context();
        let read = app
            .gateway
            .query(query, Consistency::Linearizable, &context);
        read.await.err().map(|error| format!("QGET ERROR:{error}"))
    };
    app.metrics.count_health_check(problem.is_none());
    let (code, health) = match problem {
        None => (StatusCode::OK, "true"),
        Some(_) => (StatusCode::SERVICE_UNAVAILABLE, "false"),
    };
    let body = json!({ "health": health, "reason": problem.unwrap_or_default() });
    Ok((code, Json(body)).into_response())
}

/// Reports the version of etcd whose API this server has.
pub(super) async fn version() -> impl IntoResponse {
    Json(json!({
        "etcdserver": ETCD_VERSION,
        "etcdcluster": ETCD_CLUSTER_VERSION,
        "storage": ETCD_CLUSTER_VERSION,
    }))
}

pub(super) async fn startupz() -> &'static str {
    "ok\n"
}

pub(super) async fn status(State(app): State<App>) -> impl IntoResponse {
    let version = env!("CARGO_PKG_VERSION");
    let status = app.gateway.status();
    let mut page = json!({ "version": version, "status": status });
    for (place, replica) in status.shards.iter().enumerate() {
        if let Some(lag) = app.gateway.lag_of(replica.shard, replica.revision) {
            page["status"]["shards"][place]["lag_revisions"] = lag.into();
        }
    }
    Json(page)
}

pub(super) async fn metrics(State(app): State<App>, headers: HeaderMap) -> impl IntoResponse {
    exposition::respond(&headers, app.metrics.render())
}
