//! Questions on the port for peers: HTTP requests beside the streams of members.
//!
//! | request | answer |
//! |---|---|
//! | `GET /sisyphus/members`, optionally with the query `linearizable` | etcd's `MemberListResponse` in protobuf |
//! | `GET /sisyphus/report/{cluster}/{member}/{report}` | a report of that member, see `http/members` |
//!
//! They are guarded like a stream of a peer. A node with certificates answers over TLS only. Without verified ones, both directions
//! carry a code of the cluster secret, which covers a random challenge of the caller, the subject and the answer.

use std::future::poll_fn;

use axum::response::IntoResponse;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::{HeaderMap, Request, StatusCode};
use prost::Message;
use tonic::{body::Body, codegen::Service};

use crate::{
    api::grpc::ClusterService,
    codec::put_bytes,
    connections::{Handler, PendingResponse, RequestBody},
    env::machine_rng,
    gateway::Gateway,
    http::App,
    lifecycle::REQUEST_TIMEOUT,
    peers::{PeerSecurity, secret::REMEDY},
    proto::etcdserverpb::MemberListResponse,
    tls,
    tls::{Security, explain},
    types::{Endpoint, Scheme},
};

const MEMBERS_PATH: &str = "/sisyphus/members";

/// The beginning of the path of a report.
pub(crate) const REPORT_PATH: &str = "/sisyphus/report/";

/// The query that requests a list which a majority has confirmed.
const LINEARIZABLE: &str = "linearizable";

/// The header with the caller's random bytes, in Base64.
const CHALLENGE: &str = "sisyphus-challenge";

/// The header with the code of a request or a response, in Base64.
const CODE: &str = "sisyphus-code";

/// Maximum size of an answer in bytes.
pub(crate) const ANSWER_BYTES_MAX: usize = 4 << 20;

/// Maximum number of characters of another node's refusal that are reported.
const REASON_CHARS_MAX: usize = 300;

/// Everything that the port for peers serves.
#[derive(Clone)]
pub(super) struct PeerHandler<H> {
    /// The handler of the streams of members.
    pub streams: H,
    pub members: ClusterService,
    pub gateway: Gateway,
    pub security: PeerSecurity,
    /// The source of this node's reports.
    pub app: App,
}

impl<H: Handler + Clone> Handler for PeerHandler<H> {
    fn call(&self, request: Request<RequestBody>) -> PendingResponse {
        let path = request.uri().path();
        if path != MEMBERS_PATH && !path.starts_with(REPORT_PATH) {
            return self.streams.call(request);
        }
        let (handler, request) = (self.clone(), request.map(drop));
        Box::pin(async move { handler.answer(request).await.into_response().map(Body::new) })
    }
}

impl<H> PeerHandler<H> {
    /// Returns the header with the code, and the answer. Errors: the status and the reason of a refusal.
    async fn answer(
        &self,
        request: Request<()>,
    ) -> Result<([(&'static str, String); 1], Bytes), (StatusCode, String)> {
        let refuse = |reason: &str| (StatusCode::FORBIDDEN, reason.to_owned());
        let (uri, challenge) = (request.uri(), decode(request.headers(), CHALLENGE));
        let path = uri.path();
        let connection = request.extensions().get().copied();
        let signer = match connection.unwrap_or(Security::Plain) {
            connection if self.security.has_verified(connection) => self.security.signer(),
            Security::Plain if self.security.tls.is_some() => {
                return Err(refuse(
                    "this member uses TLS between peers: use --peer-cert-file",
                ));
            }
            _ => {
                let code = decode(request.headers(), CODE);
                let signer = self.security.verify(&request_text(path, &challenge), &code);
                signer.ok_or_else(|| refuse(&wrong_secret()))?
            }
        };
        let answer = match path {
            MEMBERS_PATH => self.list(uri.query() == Some(LINEARIZABLE)).await,
            _ => self.app.report_for_peer(uri).await,
        };
        let answer = answer.map_err(|reason| (StatusCode::SERVICE_UNAVAILABLE, reason))?;
        let code = signer.sign(&response_text(path, &challenge, &answer));
        Ok(([(CODE, STANDARD.encode(code))], answer))
    }

    async fn list(&self, is_linearizable: bool) -> Result<Bytes, String> {
        let context = self.gateway.context(REQUEST_TIMEOUT);
        let list = self.members.list(is_linearizable, &context).await;
        let list = list.map_err(|status| status.message().to_owned())?;
        Ok(list.encode_to_vec().into())
    }
}

/// The ports for peers of the other nodes.
pub(crate) struct OtherPeers(pub PeerSecurity);

#[async_trait::async_trait]
impl crate::lifecycle::PeerPorts for OtherPeers {
    async fn members(
        &self,
        address: String,
        is_linearizable: bool,
    ) -> Result<MemberListResponse, String> {
        let url: Endpoint = address.parse().map_err(|error| explain(&error))?;
        let query = if is_linearizable { LINEARIZABLE } else { "" };
        let list = ask(&self.0, url, MEMBERS_PATH, query).await?;
        let other = "it is an etcd, a port for clients, or an older release, which needs --join";
        MemberListResponse::decode(list.ok_or(other)?).map_err(|error| explain(&error))
    }
}

/// Asks the node at a URL for peers. Returns `None` if it does not know the question. The caller sets the timeout. Errors: the cause
/// in words.
pub(crate) async fn ask(
    security: &PeerSecurity,
    url: Endpoint,
    path: &str,
    query: &str,
) -> Result<Option<Bytes>, String> {
    let url = match security.tls {
        Some(_) => url.with_scheme(Scheme::Https),
        None => url,
    };
    let challenge = machine_rng().next_u64().to_le_bytes();
    let code = security.signer().sign(&request_text(path, &challenge));
    let request = Request::get(format!("{path}?{query}"))
        .header(CHALLENGE, STANDARD.encode(challenge))
        .header(CODE, STANDARD.encode(code))
        .body(Body::empty())
        .map_err(|error| explain(&error))?;
    let (head, body) = fetch(&url, security.tls.as_ref(), request).await?;
    match head.status {
        StatusCode::OK if head.headers.contains_key(CODE) => {}
        StatusCode::FORBIDDEN | StatusCode::SERVICE_UNAVAILABLE => {
            let reason = String::from_utf8_lossy(&body);
            let reason = reason.chars().filter(|char| !char.is_control());
            return Err(reason.take(REASON_CHARS_MAX).collect());
        }
        _ => return Ok(None),
    }
    let is_authentic = || {
        let text = response_text(path, &challenge, &body);
        (security.verify(&text, &decode(&head.headers, CODE))).is_some()
    };
    let is_verified = security.tls.as_ref().is_some_and(tls::verifies_members);
    if !is_verified && !is_authentic() {
        return Err(wrong_secret());
    }
    Ok(Some(body))
}

/// Sends a request to another node, on a new connection. Returns the head and the body of the response.
pub(crate) async fn fetch(
    url: &Endpoint,
    tls: Option<&tls::TlsContext>,
    request: Request<Body>,
) -> Result<(hyper::http::response::Parts, Bytes), String> {
    let mut channel = tls::connect(url, tls, |settings| settings).await?;
    let ready = poll_fn(|context| channel.poll_ready(context)).await;
    ready.map_err(|error| explain(&error))?;
    let response = channel.call(request).await;
    let (head, body) = response.map_err(|error| explain(&error))?.into_parts();
    let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await;
    Ok((head, body.map_err(|error| error.to_string())?.to_bytes()))
}

/// Returns the reason for refusing a request or a response without a valid code.
fn wrong_secret() -> String {
    format!("the cluster secrets differ: {REMEDY}")
}

/// Returns the bytes in a header; none if it is absent or invalid.
fn decode(headers: &HeaderMap, name: &str) -> Vec<u8> {
    let bytes = headers
        .get(name)
        .and_then(|text| STANDARD.decode(text).ok());
    bytes.unwrap_or_default()
}

/// Returns the subject of a question, as its codes cover it.
fn subject(path: &str) -> &str {
    match path {
        MEMBERS_PATH => "member list",
        _ => path,
    }
}

/// Returns the text that the code of a request covers.
fn request_text(path: &str, challenge: &[u8]) -> Vec<u8> {
    text(&format!("{} request", subject(path)), challenge, b"")
}

/// Returns the text that the code of a response covers.
fn response_text(path: &str, challenge: &[u8], answer: &[u8]) -> Vec<u8> {
    text(subject(path), challenge, answer)
}

fn text(purpose: &str, challenge: &[u8], answer: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    for part in [purpose.as_bytes(), challenge, answer] {
        put_bytes(&mut text, part);
    }
    text
}
