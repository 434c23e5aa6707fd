//! The health and the events of the whole cluster, from the reports of all members that respond.
//!
//! Their status is 200 whatever they say: they are no probes.

use axum::{Json, extract::State, http::Uri, response::IntoResponse};
use futures_util::future::join;

use super::{App, error::HttpResult, request::Params};
use crate::timeline::{ClusterEvent, EventList};

pub(super) async fn health(State(app): State<App>) -> impl IntoResponse {
    let own = app.gateway.health(app.health.facts(&app.gateway));
    let (mut report, others) = join(own, app.ask_others("health", "")).await;
    app.timeline.add_ages(&mut report, app.gateway.wall_ms());
    report.complete(others);
    Json(report)
}

pub(super) async fn events(State(app): State<App>, uri: Uri) -> HttpResult {
    let limit = events_limit(&uri)?;
    let mut all = app.timeline.events(limit);
    let mut missing = Vec::new();
    let query = format!("limit={limit}");
    for other in app.ask_others::<Vec<ClusterEvent>>("events", &query).await {
        match other.answer {
            Ok(events) => all.extend(events),
            Err(reason) => missing.push(format!("{}: {reason}", other.name)),
        }
    }
    Ok(Json(EventList::merge(all, missing, limit)).into_response())
}

/// Returns the number of events that a request asks for.
pub(super) fn events_limit(uri: &Uri) -> HttpResult<usize> {
    Ok(match Params::parse(uri.query())?.number("limit")? {
        0 => usize::MAX,
        limit => usize::try_from(limit).unwrap_or(usize::MAX),
    })
}
