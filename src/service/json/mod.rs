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
//! * `memory`: the share of a response in the budget.
//! * `grpc_body`: the messages in the body of a gRPC call.

mod grpc_body;
mod memory;
mod methods;

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::{Request, State},
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header, request::Parts},
    response::{IntoResponse, Response},
    routing::any,
};
use bytes::Bytes;
use serde_json::json;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

pub(super) use self::methods::{METHODS, grpc_method};
use self::{
    grpc_body::{GrpcMessages, encode_messages},
    memory::JsonMemory,
    methods::JsonMethod,
};
use super::{dispatch::GrpcServices, grpc::ResponseMemory};
use crate::{
    env::task::{Sender, channel, select, spawn, timeout},
    rpc::tls::explain,
};

/// The maximum size of a request in bytes. The limits of gRPC messages apply as well.
const BODY_BYTES_MAX: usize = 64 << 20;

/// The beginning of headers that become metadata of the call.
const METADATA_PREFIX: &str = "grpc-metadata-";

/// The time for which a stream that may remain silent withholds its status, in case it fails.
const SILENCE_MAX: Duration = Duration::from_millis(200);

/// The next message of a stream, `None` at its end, or its failure.
type StreamMessage = Result<Option<Bytes>, Status>;

/// Returns the address under `/v3/` for one under `/v3beta/`; `None` for all others.
pub(super) fn without_beta(uri: &Uri) -> Option<Uri> {
    let method = uri.path().strip_prefix("/v3beta/")?;
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = format!("/v3/{method}").parse().ok();
    Uri::from_parts(parts).ok()
}

/// Returns the route for all methods.
pub(super) fn routes<S: Clone + Send + Sync + 'static>(services: GrpcServices) -> Router<S> {
    let methods = any(call);
    Router::new()
        .route("/v3/{*method}", methods)
        .with_state(services)
}

async fn call(State(services): State<GrpcServices>, request: Request) -> Response {
    let called = execute(&services, request).await;
    called.unwrap_or_else(|status| error_response(&status))
}

async fn execute(services: &GrpcServices, request: Request) -> Result<Response, Status> {
    let (parts, body) = request.into_parts();
    let method = JsonMethod::find(parts.uri.path());
    let method = method.ok_or_else(|| Status::not_found("Not Found"))?;
    if parts.method != Method::POST {
        return Err(Status::unimplemented("Method Not Allowed"));
    }
    let json = to_bytes(body, BODY_BYTES_MAX).await;
    let json = json.map_err(|error| Status::invalid_argument(explain(&error)))?;
    let messages = method.parse(&json).map_err(Status::invalid_argument)?;
    let call = grpc_request(&method, &parts, encode_messages(&messages))?;
    let mut responses = GrpcMessages::new(services.call(call).await);
    if method.returns_stream() {
        return Ok(stream_response(method, responses).await);
    }
    let message = responses.next().await?;
    let message = message.ok_or_else(|| Status::internal("the call returned no message"))?;
    Ok(json_response(
        StatusCode::OK,
        method.format(message)?.into(),
    ))
}

/// Returns the response of a stream, once its first message has decided the status.
async fn stream_response(method: JsonMethod, mut responses: GrpcMessages) -> Response {
    let first = match method.may_be_silent() {
        true => timeout(SILENCE_MAX, responses.next()).await.ok(),
        false => Some(responses.next().await),
    };
    if let Some(Err(status)) = &first {
        return json_response(http_status(status.code()), error_line(status).into());
    }
    let (lines, stream) = channel(1);
    spawn(send_lines(method, first, responses, lines));
    json_response(
        StatusCode::OK,
        Body::from_stream(ReceiverStream::new(stream)),
    )
}

/// Creates the gRPC call of a request.
fn grpc_request(method: &JsonMethod, parts: &Parts, body: Bytes) -> Result<Request, Status> {
    let mut request = Request::new(Body::from(body));
    *request.method_mut() = Method::POST;
    let path = method.grpc_path().parse();
    *request.uri_mut() = path.map_err(|_| Status::internal("invalid path"))?;
    let headers = request.headers_mut();
    let content_type = HeaderValue::from_static("application/grpc");
    headers.insert(header::CONTENT_TYPE, content_type);
    headers.extend(metadata(&parts.headers));
    if let Some(memory) = parts.extensions.get().cloned() {
        let memory: Arc<dyn ResponseMemory> = Arc::new(JsonMemory(memory));
        request.extensions_mut().insert(memory);
    }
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
    method: JsonMethod,
    mut first: Option<StreamMessage>,
    mut responses: GrpcMessages,
    lines: Sender<Result<Bytes, Infallible>>,
) {
    loop {
        let next = match first.take() {
            Some(first) => first,
            None => select! {
                biased;
                () = lines.closed() => return,
                next = responses.next() => next,
            },
        };
        let result = match next {
            Ok(Some(message)) => method.format(message),
            Ok(None) => return,
            Err(status) => Err(status),
        };
        let (line, is_last) = match result {
            Ok(result) => ([&b"{\"result\":"[..], &result, b"}\n"].concat(), false),
            Err(status) => (error_line(&status), true),
        };
        if lines.send(Ok(line.into())).await.is_err() || is_last {
            return;
        }
    }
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
    json_response(http_status(status.code()), body.to_string().into())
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
