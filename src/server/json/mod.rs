//! etcd's JSON API: `POST /v3/…` for clients without gRPC.
//!
//! A request is translated into a gRPC call to the services of this node, and its response back. So both APIs have the
//! same features and errors.
//!
//! ```text
//! POST /v3/kv/put {"key": "Zm9v"} ──► call /etcdserverpb.KV/Put ──► {"header": {"revision": "2", …}}
//! ```
//!
//! As in etcd: keys, values and other bytes are base64; 64-bit integers are strings; fields with their default are left
//! out; unknown fields are ignored. A call that responds with a stream returns lines, each `{"result": …}`, until the
//! client disconnects. An error has the HTTP status that fits its gRPC code, and the body
//! `{"error": text, "code": gRPC code, "message": text}`. In the error of a stream, `error` is an object with `code` and
//! `message`. It has that status as well, unless a result came before it. `/v3beta/` is an older name of `/v3/`.
//!
//! * `methods`: the paths and their methods, with the types of their messages.
//! * `request`: the admission and the parsing of a body.
//! * `response`, `writer`: the translation of a response, as fast as its client reads.

mod methods;
mod request;
mod response;
mod writer;

use std::{sync::Arc, time::Duration};

use axum::{
    Extension, Router,
    body::Body,
    extract::{Request, State},
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header, request::Parts},
    response::{IntoResponse, Response},
    routing::any,
};
use serde_json::json;
use tonic::{Code, Status};

pub(super) use self::methods::{METHODS, grpc_method};
use self::{methods::JsonMethod, request::JsonBody, response::CallResponse};
use super::{
    connections::RequestMemory,
    dispatch::GrpcServices,
    messages::MessageReader,
    pieces::{BodyClosed, PieceWriter},
};
use crate::api::etcd::reason_of;
use crate::env::task::{select, timeout};
use crate::gateway::admission::spawn_for_client;

/// The beginning of headers that become metadata of the call.
const METADATA_PREFIX: &str = "grpc-metadata-";

/// The header with the reason behind a message of etcd. Its gateway gives metadata such names.
const REASON_HEADER: &str = "grpc-metadata-sisyphus-reason";

/// The time for which a stream that may remain silent withholds its status, in case it fails.
const SILENCE_MAX: Duration = Duration::from_millis(200);

/// The length of the next message of a stream, `None` at its end, or its failure.
type StreamMessage = Result<Option<usize>, Status>;

/// Returns the address under `/v3/` for one under `/v3beta/`; `None` for all others.
pub(super) fn without_beta(uri: &Uri) -> Option<Uri> {
    let method = uri.path().strip_prefix("/v3beta/")?;
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = format!("/v3/{method}").parse().ok();
    Uri::from_parts(parts).ok()
}

/// Returns the route for all methods.
pub(super) fn routes<S: Clone + Send + Sync + 'static>(services: Arc<GrpcServices>) -> Router<S> {
    let methods = any(call);
    Router::new()
        .route("/v3/{*method}", methods)
        .with_state(services)
}

async fn call(
    State(services): State<Arc<GrpcServices>>,
    Extension(memory): Extension<RequestMemory>,
    request: Request,
) -> Response {
    let called = execute(services, memory, request).await;
    called.unwrap_or_else(|status| error_response(&status))
}

async fn execute(
    services: Arc<GrpcServices>,
    memory: RequestMemory,
    request: Request,
) -> Result<Response, Status> {
    let (parts, body) = request.into_parts();
    let method = JsonMethod::find(parts.uri.path());
    let method = method.ok_or_else(|| Status::not_found("Not Found"))?;
    if parts.method != Method::POST {
        return Err(Status::unimplemented("Method Not Allowed"));
    }
    let call = grpc_request(&method, &parts)?;
    let admission = services.rules.admission(&call, memory.clone());
    let mut body = JsonBody::new(body);
    let messages = match body.parse(&method, &services, &admission).await {
        Ok(messages) => messages,
        Err(status) => {
            memory.release();
            body.discard().await;
            return Err(status);
        }
    };
    let call = MessageReader::of_bytes(call.map(|()| messages), method.takes_stream(), admission);
    let response = services.call(call).await;
    memory.release();
    let response = CallResponse::new(method.clone(), response, memory);
    if method.returns_stream() {
        return Ok(stream_response(&method, response).await);
    }
    unary_response(response).await
}

/// Returns the response of a unary call. A large one is translated while it is sent.
async fn unary_response(mut response: CallResponse) -> Result<Response, Status> {
    let length = response.next_message().await?;
    let length = length.ok_or_else(|| Status::internal("the call returned no message"))?;
    let mut json = Vec::new();
    let writer = response.begin(length, &mut json).await?;
    if writer.is_complete() {
        return Ok(json_response(StatusCode::OK, json.into()));
    }
    let (mut pieces, body) = PieceWriter::new(json);
    spawn_for_client(async move {
        response.send_rest(writer, &mut pieces).await?;
        drop(response);
        pieces.flush().await
    });
    Ok(json_response(StatusCode::OK, body))
}

/// Returns the response of a stream, once its first message has decided the status.
async fn stream_response(method: &JsonMethod, mut response: CallResponse) -> Response {
    let first = match method.may_be_silent() {
        true => timeout(SILENCE_MAX, response.next_message()).await.ok(),
        false => Some(response.next_message().await),
    };
    if let Some(Err(status)) = &first {
        return json_response(http_status(status.code()), error_line(status).into());
    }
    let (lines, body) = PieceWriter::new(Vec::new());
    spawn_for_client(send_lines(first, response, lines));
    json_response(StatusCode::OK, body)
}

/// Creates the gRPC call of a request, without its messages.
fn grpc_request(method: &JsonMethod, parts: &Parts) -> Result<Request<()>, Status> {
    let mut request = Request::new(());
    *request.method_mut() = Method::POST;
    let path = method.grpc_path().parse();
    *request.uri_mut() = path.map_err(|_| Status::internal("invalid path"))?;
    let headers = request.headers_mut();
    let content_type = HeaderValue::from_static("application/grpc");
    headers.insert(header::CONTENT_TYPE, content_type);
    headers.extend(metadata(&parts.headers));
    Ok(request)
}

/// Returns the headers that concern the call: its timeout, its authorization and its metadata.
fn metadata(headers: &HeaderMap) -> impl Iterator<Item = (HeaderName, HeaderValue)> {
    headers.iter().filter_map(|(name, value)| {
        let name = match name.as_str().strip_prefix(METADATA_PREFIX) {
            Some(name) => name.parse().ok()?,
            None if name == "grpc-timeout" || *name == header::AUTHORIZATION => name.clone(),
            None => return None,
        };
        Some((name, value.clone()))
    })
}

/// Sends the responses of a stream as lines until it ends, or the client has gone.
async fn send_lines(
    mut first: Option<StreamMessage>,
    mut response: CallResponse,
    mut lines: PieceWriter,
) -> Result<(), BodyClosed> {
    let status = loop {
        let next = match first.take() {
            Some(first) => first,
            None => select! {
                biased;
                () = lines.closed() => return Ok(()),
                next = response.next_message() => next,
            },
        };
        lines.piece.extend_from_slice(b"{\"result\":");
        let writer = match next {
            Ok(Some(length)) => response.begin(length, &mut lines.piece).await,
            Ok(None) => return Ok(()),
            Err(status) => break status,
        };
        match writer {
            Ok(writer) => response.send_rest(writer, &mut lines).await?,
            Err(status) => break status,
        }
        lines.piece.extend_from_slice(b"}\n");
        lines.flush().await?;
    };
    lines.piece = error_line(&status);
    lines.flush().await
}

/// Returns the last line of a stream that has failed.
fn error_line(status: &Status) -> Vec<u8> {
    let (code, text) = (code(status), status.message());
    let line = json!({ "error": { "code": code, "message": text }, "code": code, "message": text });
    format!("{line}\n").into_bytes()
}

fn error_response(status: &Status) -> Response {
    let text = status.message();
    let body = json!({ "error": text, "code": code(status), "message": text });
    let mut response = json_response(http_status(status.code()), body.to_string().into());
    if let Some(reason) = reason_of(status).and_then(|reason| reason.parse().ok()) {
        response.headers_mut().insert(REASON_HEADER, reason);
    }
    response
}

fn json_response(status: StatusCode, body: Body) -> Response {
    let content_type = [(header::CONTENT_TYPE, "application/json")];
    (status, content_type, body).into_response()
}

/// Returns the number of a gRPC code.
fn code(status: &Status) -> i32 {
    status.code().into()
}

/// Returns the HTTP status that etcd's gateway uses for a gRPC code.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
