//! The largest and the busiest prefixes, for administrators alone. Prefixes and keys are in base64, as in etcd's JSON API.

use axum::{
    Json,
    extract::State,
    http::{HeaderMap, Uri},
    response::{IntoResponse, Response},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};

use super::{App, error::HttpResult, request::Params};

/// Returns the sizes in a part of the keys, from the key `from` on.
pub(super) async fn sizes(State(app): State<App>, uri: Uri, headers: HeaderMap) -> HttpResult {
    let params = Params::of_keys(uri.query(), &["from"])?;
    let start = params.get("from").cloned().unwrap_or_default();
    let context = app.gateway.context(app.timeout_of(&headers)?);
    let part = app.gateway.prefix_sizes(start, context).await?;
    let prefixes = part.prefixes.iter().map(|(prefix, size)| {
        json!({ "prefix": BASE64_STANDARD.encode(prefix), "keys": size.keys, "bytes": size.bytes })
    });
    let next = part.next.map(|key| BASE64_STANDARD.encode(key));
    Ok(Json(json!({ "prefixes": prefixes.collect::<Value>(), "next": next })).into_response())
}

/// Returns the rates of the requests that this node receives.
pub(super) fn traffic(app: &App) -> Response {
    let prefixes = app.gateway.prefix_traffic().into_iter().map(|it| {
        json!({ "prefix": BASE64_STANDARD.encode(it.prefix), "reads": it.reads, "writes": it.writes })
    });
    Json(json!({ "prefixes": prefixes.collect::<Value>() })).into_response()
}
