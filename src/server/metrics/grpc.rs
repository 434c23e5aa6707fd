//! Metrics of gRPC calls under the names that etcd's servers use, so that its dashboards and alerts apply.
//!
//! All counters exist from the start: a dashboard subtracts one from another, and a rate misses the first value of a series.
//! A call takes no lock for them.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use hyper::{
    Response,
    body::{Frame, SizeHint},
};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, histogram::Histogram},
    registry::Registry,
};
use tonic::{Code, Status, body::Body, codegen::http::HeaderMap};

use super::{Metrics, encode::register, latencies, requests::RequestMetrics};
use crate::json::{METHODS, grpc_method};

/// The number of gRPC codes.
const CODES: usize = 17;

/// The versions of etcd's clients that have a label of their own, and the label of all others.
const CLIENT_VERSIONS: [&str; 4] = ["3.4", "3.5", "3.6", "unknown"];

/// Labels of a method.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct MethodLabels {
    grpc_type: &'static str,
    grpc_service: &'static str,
    grpc_method: &'static str,
}

/// Labels of a call's result.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CodeLabels {
    grpc_type: &'static str,
    grpc_service: &'static str,
    grpc_method: &'static str,
    grpc_code: String,
}

/// The metrics of all methods.
#[derive(Debug)]
pub(super) struct GrpcMetrics {
    durations: Family<MethodLabels, Histogram, fn() -> Histogram>,
    /// The metrics of each method, in the order of [`METHODS`].
    methods: Vec<MethodMetrics>,
    /// The unary calls and the streams, in the order of [`CLIENT_VERSIONS`].
    by_client: [[Counter; CLIENT_VERSIONS.len()]; 2],
}

/// The metrics of a method.
#[derive(Debug)]
struct MethodMetrics {
    started: Counter,
    /// The handled calls by code.
    handled: [Counter; CODES],
    duration: OnceLock<Histogram>,
    /// The metrics of successful calls under the names that all protocols share.
    succeeded: OnceLock<RequestMetrics>,
}

/// A call in progress. It counts as handled when it is dropped.
#[derive(Debug)]
pub struct GrpcCall {
    metrics: Arc<Metrics>,
    began_us: u64,
    /// The position in [`METHODS`]; `None` if etcd has no such method.
    method: Option<usize>,
    /// The result so far. A call that is dropped without a result was cancelled by its client.
    code: Code,
}

/// The body of a stream, with the call that ends with it.
struct StreamBody {
    inner: Body,
    call: GrpcCall,
}

impl GrpcMetrics {
    pub(super) fn new(registry: &mut Registry) -> GrpcMetrics {
        let started = Family::<MethodLabels, Counter>::default();
        let handled = Family::<CodeLabels, Counter>::default();
        let methods = (0..METHODS.len()).map(|at| MethodMetrics {
            started: started.get_or_create(&method_labels(at)).clone(),
            handled: std::array::from_fn(|code| {
                let labels = code_labels(at, Code::from_i32(code as i32));
                handled.get_or_create(&labels).clone()
            }),
            duration: OnceLock::new(),
            succeeded: OnceLock::new(),
        });
        let requests = Family::<[(&str, &str); 2], Counter>::default();
        let by_client = [UNARY, "stream"].map(|kind| {
            let labels = |version| [("type", kind), ("client_api_version", version)];
            CLIENT_VERSIONS.map(|version| requests.get_or_create(&labels(version)).clone())
        });
        let metrics = GrpcMetrics {
            by_client,
            durations: Family::new_with_constructor(latencies),
            methods: methods.collect(),
        };
        register! { registry;
            /// gRPC calls that have begun
            "grpc_server_started" = started;
            /// gRPC calls that have ended, by code
            "grpc_server_handled" = handled;
            /// gRPC calls by the version of their clients
            "etcd_server_client_requests" = requests;
            /// Duration of gRPC calls
            "grpc_server_handling_seconds" = metrics.durations.clone();
        }
        metrics.register_under_etcd_names(registry);
        metrics
    }

    /// Registers the counters and durations of single methods once more, under the names that etcd has for them.
    fn register_under_etcd_names(&self, registry: &mut Registry) {
        let at = |path| grpc_method(path).expect("etcd has the method");
        let succeeded = |path| self.methods[at(path)].handled[Code::Ok as usize].clone();
        let duration = |path| {
            self.durations
                .get_or_create(&method_labels(at(path)))
                .clone()
        };
        register! { registry;
            /// Transactions that this node has answered
            "etcd_mvcc_txn" = succeeded("/etcdserverpb.KV/Txn");
            /// Ranges that this node has answered
            "etcd_mvcc_range" = succeeded("/etcdserverpb.KV/Range");
            /// Leases that were granted through this node
            "etcd_debugging_lease_granted" = succeeded("/etcdserverpb.Lease/LeaseGrant");
            /// Leases that were revoked through this node
            "etcd_debugging_lease_revoked" = succeeded("/etcdserverpb.Lease/LeaseRevoke");
            /// Duration of ranges
            "etcd_server_range_duration_seconds" = duration("/etcdserverpb.KV/Range");
            /// Duration of checksums of the store
            "etcd_mvcc_hash_duration_seconds" = duration("/etcdserverpb.Maintenance/Hash");
            /// Duration of checksums at a revision
            "etcd_mvcc_hash_rev_duration_seconds" = duration("/etcdserverpb.Maintenance/HashKV");
            /// Duration of snapshots for clients
            "etcd_disk_backend_snapshot_duration_seconds" = duration("/etcdserverpb.Maintenance/Snapshot");
        }
    }

    fn handled(&self, at: usize, code: Code, seconds: f64) {
        let method = &self.methods[at];
        method.handled[code as usize].inc();
        if !waits_for_other_clients(at) {
            let look_up = || self.durations.get_or_create(&method_labels(at)).clone();
            method.duration.get_or_init(look_up).observe(seconds);
        }
    }
}

impl Metrics {
    /// Returns the number of snapshots that clients have received whole.
    pub(crate) fn snapshots_sent(&self) -> u64 {
        let method = grpc_method("/etcdserverpb.Maintenance/Snapshot");
        method.map_or(0, |at| {
            self.grpc.methods[at].handled[Code::Ok as usize].get()
        })
    }
}

impl GrpcCall {
    /// Counts the call under the version that its client states in these headers.
    pub(crate) fn count_client(&self, headers: &HeaderMap) {
        let stated = headers
            .iter()
            .find(|(name, _)| name.as_str() == "client-api-version");
        let version =
            stated.and_then(|(_, stated)| CLIENT_VERSIONS.iter().position(|it| stated == it));
        let is_stream = self.method.is_some_and(|at| grpc_type(at) != UNARY);
        let counters = &self.metrics.grpc.by_client[usize::from(is_stream)];
        counters[version.unwrap_or(CLIENT_VERSIONS.len() - 1)].inc();
    }

    /// Begins a call of the method with this path.
    pub fn begin(metrics: &Arc<Metrics>, path: &str) -> GrpcCall {
        let method = grpc_method(path);
        if let Some(method) = method {
            metrics.grpc.methods[method].started.inc();
        }
        GrpcCall {
            metrics: metrics.clone(),
            began_us: metrics.now_us(),
            method,
            code: Code::Cancelled,
        }
    }

    /// Records the response. If it is a stream, the call ends with the stream.
    pub fn answered(mut self, response: Response<Body>) -> Response<Body> {
        let seconds = self.metrics.seconds_since(self.began_us);
        let status = grpc_status(response.headers());
        let code = status.unwrap_or(Code::Ok);
        let metrics = &self.metrics;
        let look_up = || metrics.of_requests("grpc", self.operation(), grpc_result(code));
        match self.method.filter(|_| code == Code::Ok) {
            Some(at) => {
                let succeeded = &metrics.grpc.methods[at].succeeded;
                succeeded.get_or_init(look_up).record(seconds);
            }
            None => look_up().record(seconds),
        }
        let is_stream = self.method.is_some_and(|at| grpc_type(at) != UNARY);
        if status.is_none() && is_stream {
            return response.map(|inner| Body::new(StreamBody { inner, call: self }));
        }
        if let Some(method) = self.method.take() {
            self.metrics.grpc.handled(method, code, seconds);
        }
        response
    }

    /// The label `operation` of the method.
    fn operation(&self) -> &'static str {
        match self.method.map(|at| (METHODS[at].1, METHODS[at].2)) {
            Some(("etcdserverpb.KV", "Range")) => "range",
            Some(("etcdserverpb.KV", "Put")) => "put",
            Some(("etcdserverpb.KV", "DeleteRange")) => "delete",
            Some(("etcdserverpb.KV", "Txn")) => "txn",
            _ => "other",
        }
    }
}

impl Drop for GrpcCall {
    fn drop(&mut self) {
        if let Some(method) = self.method {
            let seconds = self.metrics.seconds_since(self.began_us);
            self.metrics.grpc.handled(method, self.code, seconds);
        }
    }
}

impl hyper::body::Body for StreamBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let next = ready!(hyper::body::Body::poll_frame(Pin::new(&mut this.inner), cx));
        if let Some(Ok(frame)) = &next
            && let Some(trailers) = frame.trailers_ref()
        {
            this.call.code = grpc_status(trailers).unwrap_or(Code::Ok);
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        hyper::body::Body::is_end_stream(&self.inner)
    }

    fn size_hint(&self) -> SizeHint {
        hyper::body::Body::size_hint(&self.inner)
    }
}

/// The type of calls with one request and one response.
const UNARY: &str = "unary";

/// Returns the label `grpc_type` of a method.
fn grpc_type(method: usize) -> &'static str {
    match METHODS[method].2 {
        "Watch" | "LeaseKeepAlive" => "bidi_stream",
        "Snapshot" | "Observe" => "server_stream",
        _ => UNARY,
    }
}

fn method_labels(method: usize) -> MethodLabels {
    let (_, grpc_service, name) = METHODS[method];
    MethodLabels {
        grpc_type: grpc_type(method),
        grpc_service,
        grpc_method: name,
    }
}

fn code_labels(method: usize, code: Code) -> CodeLabels {
    let labels = method_labels(method);
    CodeLabels {
        grpc_type: labels.grpc_type,
        grpc_service: labels.grpc_service,
        grpc_method: labels.grpc_method,
        grpc_code: code_name(code),
    }
}

/// Returns true if other clients decide how long a method takes. etcd's alert would take that time for a slow request.
fn waits_for_other_clients(method: usize) -> bool {
    matches!(METHODS[method].2, "Lock" | "Campaign")
}

/// Returns the code in headers or trailers. A unary call has it in the headers if it failed, else in the trailers.
fn grpc_status(headers: &HeaderMap) -> Option<Code> {
    let status = headers.get("grpc-status");
    status.map(|code| Code::from_bytes(code.as_bytes()))
}

/// Returns the `result` label of a code.
fn grpc_result(code: Code) -> &'static str {
    match code {
        Code::Ok => "ok",
        Code::InvalidArgument
        | Code::NotFound
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Unauthenticated => "refused",
        _ => "failed",
    }
}

/// Returns the name of a code in etcd's metrics.
fn code_name(code: Code) -> String {
    match code {
        Code::Ok => "OK".to_owned(),
        Code::Cancelled => "Canceled".to_owned(),
        _ => format!("{code:?}"),
    }
}
