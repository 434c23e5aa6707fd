//! Requests for one key. The body is the value, the ETag the revision.

use axum::{
    Extension, Json,
    body::Body,
    extract::State,
    http::{HeaderMap, HeaderValue, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use serde_json::json;
use sisyphus_env::Pace;

use super::{
    App,
    error::{HttpError, HttpResult},
    request::{Params, conditional, conditions, key_in_path},
};
use crate::{
    api::request::add_staleness,
    connections::BodyFailure,
    gateway::WriteReply,
    machine::{Caller, KeyRange, KeyValue, Op, OpResult, Query, Txn},
    tls::explain,
    types::Revision,
};

/// Path prefix of single keys.
const PREFIX: &str = "/v1/kv/";

/// Response header with the revision of the store.
pub(super) const REVISION: &str = "sisyphus-revision";

pub(super) async fn get(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
    headers: HeaderMap,
) -> HttpResult {
    let key = key_in_path(uri.path(), PREFIX)?;
    let params = Params::of_keys(uri.query(), &["revision", "stale", "min_revision"])?;
    let query = Query {
        revision: params.number("revision")?,
        ..Query::of(KeyRange::single(key))
    };
    let context = app.context(&headers, caller)?;
    let reply = app
        .gateway
        .query(query, params.consistency()?, &context)
        .await?;
    let found = reply
        .page
        .kvs
        .into_iter()
        .next()
        .ok_or_else(HttpError::key_not_found);
    let mut response = match found {
        Ok(kv) => value_response(kv),
        Err(error) => error.into_response(),
    };
    let headers = response.headers_mut();
    headers.insert(REVISION, reply.revision.into());
    add_staleness(headers, reply.behind);
    Ok(response)
}

pub(super) async fn put(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> HttpResult {
    let key = key_in_path(uri.path(), PREFIX)?;
    Params::of_keys(uri.query(), &[])?;
    let value = read_value(body, app.value_bytes_max).await?;
    let op = Op::put(key.clone(), value);
    let compares = conditions(&headers, &key)?;
    let txn = conditional(compares, op, key);
    let written = app.write(txn, &headers, caller).await?;
    let revision = written.reply.revision;
    match single_result(written)? {
        OpResult::Put(_) => {
            Ok(([(header::ETAG, etag(revision))], written_at(revision)).into_response())
        }
        OpResult::Range(page) => Ok(precondition_failed(page.kvs.first())),
        OpResult::Delete { .. } | OpResult::Txn { .. } => Err(HttpError::reused_identity()),
    }
}

/// Returns the error of a body that has not arrived.
fn unreceived(error: axum::Error) -> HttpError {
    match BodyFailure::of(&error) {
        BodyFailure::Late => HttpError::new(StatusCode::REQUEST_TIMEOUT, explain(&error)),
        BodyFailure::Refused(refusal) => refusal.into(),
        BodyFailure::Malformed => HttpError::bad_request(explain(&error)),
    }
}

/// Reads a value of at most `most` bytes. If the client announces more, it is not received at all.
async fn read_value(mut body: Body, most: usize) -> HttpResult<Bytes> {
    let too_large = || {
        let error =
            format!("the value is too large: at most {most} bytes (`limits.value_bytes_max`)");
        HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, error)
    };
    let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if announced > most {
        return Err(too_large());
    }
    // One buffer, because a list of the frames would be many times as large as tiny ones.
    let mut value = Vec::new();
    let mut pace = Pace::default();
    while let Some(frame) = body.frame().await {
        let data = frame.map_err(unreceived)?.into_data().unwrap_or_default();
        if value.len() + data.len() > most {
            return Err(too_large());
        }
        value.reserve(announced.saturating_sub(value.len()));
        value.extend_from_slice(&data);
        pace.step().await;
    }
    Ok(value.into())
}

pub(super) async fn delete(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
    headers: HeaderMap,
) -> HttpResult {
    let key = key_in_path(uri.path(), PREFIX)?;
    Params::of_keys(uri.query(), &[])?;
    let compares = conditions(&headers, &key)?;
    let op = Op::delete(KeyRange::single(key.clone()));
    let txn = conditional(compares, op, key);
    let written = app.write(txn, &headers, caller).await?;
    let revision = written.reply.revision;
    match single_result(written)? {
        OpResult::Delete { deleted: 0, .. } => Err(HttpError::key_not_found()),
        OpResult::Delete { .. } => Ok(written_at(revision)),
        OpResult::Range(page) => Ok(precondition_failed(page.kvs.first())),
        OpResult::Put(_) | OpResult::Txn { .. } => Err(HttpError::reused_identity()),
    }
}

/// Returns the result of a transaction with one operation.
pub(super) fn single_result(written: WriteReply) -> HttpResult<OpResult> {
    let results: [OpResult; 1] = written
        .reply
        .results
        .try_into()
        .map_err(|_| HttpError::reused_identity())?;
    let [result] = results;
    Ok(result)
}

impl App {
    /// Executes a transaction with the identity and the deadline in the headers.
    pub(super) async fn write(
        &self,
        txn: Txn,
        headers: &HeaderMap,
        caller: Caller,
    ) -> HttpResult<WriteReply> {
        let identity = self.identity(headers)?;
        let context = self.context(headers, caller)?.identified_by(identity);
        Ok(self.gateway.transact(txn, &context).await?)
    }
}

/// Returns the response to a write.
fn written_at(revision: Revision) -> Response {
    let header = [(REVISION, HeaderValue::from(revision))];
    (header, Json(json!({ "revision": revision }))).into_response()
}

/// Returns the response with a value and its revisions.
fn value_response(kv: KeyValue) -> Response {
    let octets = [(header::CONTENT_TYPE, "application/octet-stream")];
    let mut response = (octets, kv.value).into_response();
    let headers = response.headers_mut();
    headers.insert(header::ETAG, etag(kv.mod_revision));
    headers.insert("sisyphus-create-revision", kv.create_revision.into());
    headers.insert("sisyphus-version", kv.version.into());
    response
}

/// Returns the response to a write whose condition did not hold, with the current revision.
fn precondition_failed(current: Option<&KeyValue>) -> Response {
    let error = match current {
        Some(kv) => format!("the key is at revision {}", kv.mod_revision),
        None => "the key does not exist".to_owned(),
    };
    let etag = current.map(|kv| [(header::ETAG, etag(kv.mod_revision))]);
    (etag, HttpError::new(StatusCode::PRECONDITION_FAILED, error)).into_response()
}

fn etag(revision: Revision) -> HeaderValue {
    HeaderValue::try_from(format!("\"{revision}\""))
        .expect("digits and quotes are valid in a header")
}
