//! Simple routes: all parameters in the URL, any method, plain text.

use axum::{
    Extension,
    extract::State,
    http::{HeaderMap, Uri},
    response::IntoResponse,
};

use super::{
    App,
    error::{HttpError, HttpResult},
    kv::single_result,
    request::Params,
};
use crate::machine::{Caller, KeyRange, Op, OpResult, Query, Txn};

pub(super) async fn put(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
    headers: HeaderMap,
) -> HttpResult {
    let params = Params::of_keys(uri.query(), &["key", "val"])?;
    let Some(value) = params.get("val") else {
        return Err(HttpError::bad_request("missing value: use ?key=…&val=…"));
    };
    let op = Op::put(params.key()?, value.clone());
    app.write(Txn::of(op), &headers, caller).await?;
    Ok("OK\n".into_response())
}

pub(super) async fn get(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
    headers: HeaderMap,
) -> HttpResult {
    let params = Params::of_keys(uri.query(), &["key", "stale", "min_revision"])?;
    let context = app.context(&headers, caller)?;
    let query = Query::of(KeyRange::single(params.key()?));
    let reply = app
        .gateway
        .query(query, params.consistency()?, &context)
        .await?;
    match reply.page.kvs.into_iter().next() {
        Some(kv) => Ok(kv.value.into_response()),
        None => Err(HttpError::key_not_found()),
    }
}

pub(super) async fn delete(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
    headers: HeaderMap,
) -> HttpResult {
    let params = Params::of_keys(uri.query(), &["key"])?;
    let op = Op::delete(KeyRange::single(params.key()?));
    let written = app.write(Txn::of(op), &headers, caller).await?;
    match single_result(written)? {
        OpResult::Delete { deleted: 0, .. } => Err(HttpError::key_not_found()),
        _ => Ok("OK\n".into_response()),
    }
}
