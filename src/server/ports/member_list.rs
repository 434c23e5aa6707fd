//! The member list on the port for peers, for nodes that know no other address of the members.
//!
//! `GET /sisyphus/members`, optionally with the query `linearizable`, returns etcd's `MemberListResponse` in protobuf.
//! It is guarded like a stream of a peer. A node with certificates answers over TLS only. Without verified ones, both directions
//! carry a code of the cluster secret, which covers a random challenge of the caller and the list.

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
    lifecycle::REQUEST_TIMEOUT,
    peers::{PeerSecurity, secret::REMEDY},
    proto::etcdserverpb::MemberListResponse,
    tls,
    tls::{Security, explain},
    types::{Endpoint, Scheme},
};

const PATH: &str = "/sisyphus/members";

/// The query that requests a list which a majority has confirmed.
const LINEARIZABLE: &str = "linearizable";

/// The header with the caller's random bytes, in Base64.
const CHALLENGE: &str = "sisyphus-challenge";

/// The header with the code of a request or a response, in Base64.
const CODE: &str = "sisyphus-code";

/// Maximum size of a response in bytes: several times that of the longest list.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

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
}

impl<H: Handler + Clone> Handler for PeerHandler<H> {
    fn call(&self, request: Request<RequestBody>) -> PendingResponse {
        if request.uri().path() != PATH {
            return self.streams.call(request);
        }
        let (handler, request) = (self.clone(), request.map(drop));
        Box::pin(async move { handler.list(request).await.into_response().map(Body::new) })
    }
}

impl<H> PeerHandler<H> {
    /// Returns the header with the code, and the list. Errors: the status and the reason of a refusal.
    async fn list(
        &self,
        request: Request<()>,
    ) -> Result<([(&'static str, String); 1], Vec<u8>), (StatusCode, String)> {
        let refuse = |reason: &str| (StatusCode::FORBIDDEN, reason.to_owned());
        let challenge = decode(request.headers(), CHALLENGE);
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
                let signer = self.security.verify(&request_text(&challenge), &code);
                signer.ok_or_else(|| refuse(&wrong_secret()))?
            }
        };
        let context = self.gateway.context(REQUEST_TIMEOUT);
        let is_linearizable = request.uri().query() == Some(LINEARIZABLE);
        let list = self.members.list(is_linearizable, &context).await;
        let unavailable =
            |status: tonic::Status| (StatusCode::SERVICE_UNAVAILABLE, status.message().to_owned());
        let list = list.map_err(unavailable)?.encode_to_vec();
        let code = signer.sign(&response_text(&challenge, &list));
        Ok(([(CODE, STANDARD.encode(code))], list))
    }
}

/// The ports for peers of the other nodes.
pub(crate) struct OtherPeers(pub PeerSecurity);

#[async_trait::async_trait]
impl crate::lifecycle::PeerPorts for OtherPeers {
    async fn members(&self, address: String) -> Result<MemberListResponse, String> {
        ask_peer(self.0.clone(), address, true).await
    }
}

/// Requests the members from the node whose address for peers is `address`. The caller sets the timeout. Errors: the
/// cause in words.
pub(crate) async fn ask_peer(
    security: PeerSecurity,
    address: String,
    is_linearizable: bool,
) -> Result<MemberListResponse, String> {
    let url: Endpoint = address.parse().map_err(|error| explain(&error))?;
    let url = match security.tls {
        Some(_) => url.with_scheme(Scheme::Https),
        None => url,
    };
    let challenge = machine_rng().next_u64().to_le_bytes();
    let code = security.signer().sign(&request_text(&challenge));
    let query = if is_linearizable { LINEARIZABLE } else { "" };
    let request = Request::get(format!("{PATH}?{query}"))
        .header(CHALLENGE, STANDARD.encode(challenge))
        .header(CODE, STANDARD.encode(code))
        .body(Body::empty())
        .map_err(|error| explain(&error))?;
    let (code, list) = fetch(&url, &security, request).await?;
    let is_authentic = || {
        security
            .verify(&response_text(&challenge, &list), &code)
            .is_some()
    };
    let is_verified = security.tls.as_ref().is_some_and(tls::verifies_members);
    if !is_verified && !is_authentic() {
        return Err(wrong_secret());
    }
    MemberListResponse::decode(list).map_err(|error| explain(&error))
}

/// Sends a request. Returns the code and the body of a successful response.
async fn fetch(
    url: &Endpoint,
    security: &PeerSecurity,
    request: Request<Body>,
) -> Result<(Vec<u8>, Bytes), String> {
    let mut channel = tls::connect(url, security.tls.as_ref(), |settings| settings).await?;
    let ready = poll_fn(|context| channel.poll_ready(context)).await;
    ready.map_err(|error| explain(&error))?;
    let response = channel.call(request).await;
    let (head, body) = response.map_err(|error| explain(&error))?.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
    let body = body.map_err(|error| error.to_string())?.to_bytes();
    match head.status {
        StatusCode::OK if head.headers.contains_key(CODE) => {
            Ok((decode(&head.headers, CODE), body))
        }
        StatusCode::FORBIDDEN | StatusCode::SERVICE_UNAVAILABLE => {
            let reason = String::from_utf8_lossy(&body);
            let reason = reason.chars().filter(|char| !char.is_control());
            Err(reason.take(REASON_CHARS_MAX).collect())
        }
        _ => Err(
            "it is an etcd, a port for clients, or an older release, which needs --join".to_owned(),
        ),
    }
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

/// Returns the text that the code of a request covers.
fn request_text(challenge: &[u8]) -> Vec<u8> {
    text("member list request", challenge, b"")
}

/// Returns the text that the code of a response covers.
fn response_text(challenge: &[u8], list: &[u8]) -> Vec<u8> {
    text("member list", challenge, list)
}

fn text(purpose: &str, challenge: &[u8], list: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    for part in [purpose.as_bytes(), challenge, list] {
        put_bytes(&mut text, part);
    }
    text
}
