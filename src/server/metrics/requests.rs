//! Counters and latencies of requests, by protocol front end, and those of HTTP by route.

use std::sync::Arc;

use axum::{
    extract::{MatchedPath, Request, State},
    http::{Method, StatusCode},
    middleware::Next,
    response::Response,
};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, histogram::Histogram},
};

use super::{Metrics, RequestCounts, tally::RequestTally};

/// Labels of a request through any protocol.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct RequestLabels {
    /// `grpc`, `http` or `resp`.
    protocol: &'static str,
    /// `range`, `put`, `delete`, `txn`, or `other`.
    operation: &'static str,
    /// `ok`; `refused`: the client must change the request; `failed`: the server could not serve it, or
    /// its outcome is unknown.
    result: &'static str,
}

/// The metrics of the requests with the same labels.
#[derive(Debug)]
pub(super) struct RequestMetrics {
    count: Counter,
    duration: Histogram,
    /// `None` if they neither read nor write keys.
    tally: Option<Arc<RequestTally>>,
    have_failed: bool,
}

/// Labels of an HTTP request.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct HttpLabels {
    method: &'static str,
    path: String,
    status: u16,
}

/// Labels of an HTTP request's duration.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct HttpDurationLabels {
    method: &'static str,
    path: String,
}

impl Metrics {
    /// Middleware that counts and times the requests of an HTTP router.
    pub async fn measure_http(
        State(metrics): State<Arc<Metrics>>,
        path: Option<MatchedPath>,
        request: Request,
        next: Next,
    ) -> Response {
        let method = method(request.method());
        // The route, not the path: the number of label values must not grow with the keys.
        let path = path.map_or_else(|| "none".to_owned(), |path| path.as_str().to_owned());
        let began_us = metrics.clock.now_us();
        let response = next.run(request).await;
        let (seconds, status) = (metrics.seconds_since(began_us), response.status());
        metrics.count(
            "http",
            http_operation(method, &path),
            http_result(status),
            seconds,
        );
        let labels = HttpLabels {
            method,
            path: path.clone(),
            status: status.as_u16(),
        };
        metrics.http_requests.get_or_create(&labels).inc();
        metrics
            .http_duration
            .get_or_create(&HttpDurationLabels { method, path })
            .observe(seconds);
        response
    }

    /// Counts a request.
    pub(crate) fn count(
        &self,
        protocol: &'static str,
        operation: &'static str,
        result: &'static str,
        seconds: f64,
    ) {
        self.of_requests(protocol, operation, result)
            .record(seconds);
    }

    /// Returns the metrics of one kind of requests.
    pub(super) fn of_requests(
        &self,
        protocol: &'static str,
        operation: &'static str,
        result: &'static str,
    ) -> RequestMetrics {
        let labels = RequestLabels {
            protocol,
            operation,
            result,
        };
        let count = self.requests.get_or_create(&labels).clone();
        let duration = self.request_duration.get_or_create(&labels).clone();
        let tally = match operation {
            "range" => Some(self.reads.clone()),
            "put" | "delete" | "txn" => Some(self.writes.clone()),
            _ => None,
        };
        RequestMetrics {
            count,
            duration,
            tally,
            have_failed: result == "failed",
        }
    }

    /// Returns the reads and the writes so far.
    pub(crate) fn request_counts(&self) -> [RequestCounts; 2] {
        [self.reads.read(), self.writes.read()]
    }
}

impl RequestMetrics {
    /// Counts a request.
    pub(super) fn record(&self, seconds: f64) {
        self.count.inc();
        self.duration.observe(seconds);
        if let Some(tally) = &self.tally {
            tally.add(seconds, self.have_failed);
        }
    }
}

/// The label of a method. Methods outside the standard set share one, because clients may send any text.
fn method(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::PUT => "PUT",
        Method::DELETE => "DELETE",
        Method::POST => "POST",
        Method::HEAD => "HEAD",
        _ => "other",
    }
}

fn http_operation(method: &str, route: &str) -> &'static str {
    match (method, route) {
        (_, "/put") | ("PUT", "/v1/kv/{*key}") => "put",
        (_, "/get") | ("GET" | "HEAD", "/v1/kv/{*key}" | "/v1/kv") => "range",
        (_, "/delete") | ("DELETE", "/v1/kv/{*key}") => "delete",
        _ => "other",
    }
}

fn http_result(status: StatusCode) -> &'static str {
    match status {
        // Negative results of requests that were served.
        StatusCode::NOT_FOUND | StatusCode::PRECONDITION_FAILED => "ok",
        status if status.is_client_error() => "refused",
        status if status.is_server_error() => "failed",
        _ => "ok",
    }
}
