//! etcd's protocol: gRPC requests, passed on one by one.

use std::{convert::Infallible, sync::Arc};

use bytes::Bytes;
use http_body_util::{BodyExt, Collected, Full};
use hyper::{Request, Response, body::Incoming, header::HeaderMap, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto::Builder,
};
use parking_lot::Mutex;
use sisyphus_checker::history::OpId;
use tokio::sync::OnceCell;
use tonic::{body::Body, codegen::Service, transport::Channel};

use super::{
    Recording,
    calls::{self, RecordedCall, RecordedResponse},
    links::{ProxyLinks, ProxyStream},
    updates::KnownValues,
};
use crate::{proto::etcdserverpb::request_op::Request as KvRequest, tls::connect};

/// gRPC's status code for a server that does not answer.
const UNAVAILABLE: &str = "14";

/// The connection to the server, which all clients share.
pub(super) struct EtcdProxy {
    server: OnceCell<Channel>,
    links: Arc<ProxyLinks>,
    recording: Arc<Recording>,
    known: Mutex<KnownValues>,
}

/// Serves a client until it closes the connection.
pub(super) async fn serve(proxy: Arc<EtcdProxy>, client: u64, stream: ProxyStream) {
    let service = service_fn(move |request| {
        let proxy = proxy.clone();
        async move { Ok::<_, Infallible>(proxy.pass(client, request).await) }
    });
    let builder = Builder::new(TokioExecutor::new());
    // The client sees the end of the connection.
    let _ = builder
        .serve_connection(TokioIo::new(stream), service)
        .await;
}

impl EtcdProxy {
    /// Creates the proxy. It connects with the first request.
    pub fn new(recording: Arc<Recording>, links: Arc<ProxyLinks>) -> EtcdProxy {
        EtcdProxy {
            server: OnceCell::new(),
            links,
            recording,
            known: Mutex::default(),
        }
    }

    /// Forwards a request and returns the response.
    async fn pass(&self, client: u64, request: Request<Incoming>) -> Response<Body> {
        let path = request.uri().path().to_owned();
        if !calls::concerns_keys(&path) {
            if may_write_over_http(&request) {
                self.recording
                    .skip_all(&format!("{} over HTTP", request.method()));
            }
            let response = self.forward(request.map(Body::new)).await;
            return response.unwrap_or_else(|problem| unavailable(&problem));
        }
        let (parts, body) = request.into_parts();
        let Ok(body) = body.collect().await.map(Collected::to_bytes) else {
            return unavailable("the request ended early");
        };
        let operations = self.invoke(client, &path, &body);
        let request = Request::from_parts(parts, Body::new(Full::new(body)));
        match self.exchange(request).await {
            Ok((response, message, status)) => {
                for (op, call) in operations {
                    self.complete(client, op, &call, status.as_deref(), &message);
                }
                response
            }
            Err(problem) => {
                for (op, recorded) in operations {
                    self.recording.lose(client, op, &recorded.call, &problem);
                }
                unavailable(&problem)
            }
        }
    }

    /// Records the calls of a request, or marks the keys that it may change.
    fn invoke(&self, client: u64, path: &str, frame: &Bytes) -> Vec<(OpId, RecordedCall)> {
        let request = calls::request(path, frame);
        let calls = match (request.as_ref().and_then(calls::call), &request) {
            (Some(call), _) => Some(vec![RecordedCall { call, branch: None }]),
            (None, Some(KvRequest::RequestTxn(txn))) => self.known.lock().calls(txn),
            (None, _) => None,
        };
        let Some(calls) = calls else {
            let changed = calls::changed_keys(path, request);
            if !changed.is_empty() {
                self.recording.skip(changed, path);
            }
            return Vec::new();
        };
        let invoke = |it: RecordedCall| (self.recording.invoke(client, &it.call), it);
        calls.into_iter().map(invoke).collect()
    }

    /// Forwards a request and reads the whole response. Also returns its message and gRPC's status.
    async fn exchange(
        &self,
        request: Request<Body>,
    ) -> Result<(Response<Body>, Bytes, Option<String>), String> {
        let (parts, body) = self.forward(request).await?.into_parts();
        let body = body.collect().await.map_err(|error| error.to_string())?;
        let (trailers, message) = (body.trailers().cloned(), body.to_bytes());
        let status = trailers.iter().chain([&parts.headers]).find_map(status);
        let body = Full::new(message.clone()).with_trailers(async move { trailers.map(Ok) });
        Ok((
            Response::from_parts(parts, Body::new(body)),
            message,
            status,
        ))
    }

    async fn forward(&self, request: Request<Body>) -> Result<Response<Body>, String> {
        let tls = self.links.to_server.as_ref();
        let connect = || connect(&self.links.server, tls, |settings| settings);
        let mut server = self.server.get_or_try_init(connect).await?.clone();
        let ready = std::future::poll_fn(|context| server.poll_ready(context)).await;
        ready.map_err(|error| error.to_string())?;
        server
            .call(request)
            .await
            .map_err(|error| error.to_string())
    }

    fn complete(
        &self,
        client: u64,
        op: OpId,
        recorded: &RecordedCall,
        status: Option<&str>,
        message: &Bytes,
    ) {
        let call = &recorded.call;
        match (status, recorded.response(message)) {
            (None | Some("0"), Some(RecordedResponse::Made(response))) => {
                if calls::shows_lease(&response) {
                    self.recording.skip_key(call.key(), "the key has a lease");
                }
                let outcome = calls::outcome(response);
                self.known.lock().learn(call, &outcome);
                self.recording.complete(client, op, outcome);
            }
            (None | Some("0"), Some(RecordedResponse::NotMade)) => {
                (self.recording).refuse(client, op, "the transaction took its other branch");
            }
            (Some(code), _) if calls::had_no_effect(code) => {
                self.recording.refuse(client, op, &format!("status {code}"));
            }
            (code, _) => {
                let reason = format!("status {}", code.unwrap_or("missing"));
                self.recording.lose(client, op, call, &reason);
            }
        }
    }
}

/// Returns true if a request may write through etcd's JSON API, or through the HTTP API of SisyphusDB.
fn may_write_over_http(request: &Request<Incoming>) -> bool {
    let path = request.uri().path();
    let is_under = |paths: &[&str]| paths.iter().any(|known| path.contains(known));
    let is_json_write = path.starts_with("/v3")
        && is_under(&[
            "/kv/put",
            "/kv/deleterange",
            "/kv/txn",
            "/lock/",
            "/election/",
        ]);
    let is_own_write = path.starts_with("/v1/kv") && !request.method().is_safe();
    is_json_write || is_own_write || matches!(path, "/put" | "/delete")
}

/// Returns gRPC's status in headers or trailers.
fn status(headers: &HeaderMap) -> Option<String> {
    let status = headers.get("grpc-status")?;
    status.to_str().ok().map(str::to_owned)
}

/// The response of a server that cannot be reached.
fn unavailable(problem: &str) -> Response<Body> {
    let is_printable = |c: &char| c.is_ascii_graphic() || *c == ' ';
    let response = Response::builder()
        .header("content-type", "application/grpc")
        .header("grpc-status", UNAVAILABLE)
        .header(
            "grpc-message",
            problem.chars().filter(is_printable).collect::<String>(),
        )
        .body(Body::empty());
    response.expect("the headers are valid")
}
