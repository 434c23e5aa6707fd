//! The formats of metrics.

use serde_json::json;

use super::{KEY, get, must, ready};
use crate::{api::client::send, support::Cluster};

#[tokio::test]
async fn the_format_follows_the_accept_header() {
    let cluster = Cluster::start("metric-formats", 2);
    let to = ready(&cluster, 0).await;
    ready(&cluster, 1).await;
    for (accept, is_classic) in [
        ("*/*", true),
        ("text/plain;version=0.0.4;q=1,*/*;q=0.1", true),
        (
            "application/vnd.google.protobuf;q=0.7,text/plain;version=0.0.4;q=0.3",
            true,
        ),
        ("application/openmetrics-text;q=0.2, Text/Plain", true),
        (
            "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.2",
            false,
        ),
        ("application/openmetrics-text, */*", false),
        ("", false),
    ] {
        for target in ["/metrics", "/v1/members/2/metrics"] {
            let (line, header) = (format!("GET {target}"), format!("accept: {accept}"));
            let response = send(to, &line, &[&header], b"").await;
            let format = response.header("content-type");
            assert_eq!(
                format.starts_with("text/plain; version=0.0.4"),
                is_classic,
                "{accept}"
            );
            assert_eq!(
                response.text().ends_with("# EOF\n"),
                !is_classic,
                "{accept}"
            );
        }
    }
}

#[tokio::test]
async fn every_classic_sample_follows_the_description_of_its_own_name() {
    let cluster = Cluster::start("classic-metrics", 1);
    let to = ready(&cluster, 0).await;
    let response = send(to, "GET /metrics", &["accept: text/plain"], b"").await;
    let (mut explained, mut family, mut kind) = ("", "", "");
    for line in response.text().lines() {
        match line.split([' ', '{']).collect::<Vec<_>>()[..] {
            ["#", "HELP", name, _, ..] => explained = name,
            ["#", "TYPE", name, of] => (family, kind) = (name, of),
            [name, ..] => {
                let suffixes: &[&str] = match kind {
                    "histogram" => &["_sum", "_count", "_bucket"],
                    _ => &[""],
                };
                let suffix = name.strip_prefix(family);
                assert!(
                    suffix.is_some_and(|suffix| suffixes.contains(&suffix)),
                    "{line}"
                );
                assert_eq!(explained, family);
            }
            [] => unreachable!("a line has a first part"),
        }
    }
    assert!(
        response
            .text()
            .contains("# TYPE http_requests_total counter\n")
    );
}

#[tokio::test]
async fn counters_of_calls_exist_from_the_start_and_a_lock_has_no_duration() {
    let cluster = Cluster::start("call-metrics", 1);
    let to = ready(&cluster, 0).await;
    must(to, "lease/grant", &[], json!({ "ID": 1, "TTL": 60 })).await;
    must(to, "lock/lock", &[], json!({ "name": KEY, "lease": 1 })).await;
    let response = get(to, "/metrics").await;
    let series = |name: &str, method: &str| {
        let text = response.text();
        let method = format!("grpc_method=\"{method}\"");
        let is_wanted = |line: &&str| line.starts_with(name) && line.contains(&method);
        text.lines().filter(is_wanted).count()
    };
    assert_eq!(series("grpc_server_started_total", "Watch"), 1);
    assert_eq!(series("grpc_server_handled_total", "Watch"), 17);
    assert_eq!(series("grpc_server_handling_seconds_sum", "LeaseGrant"), 1);
    assert_eq!(series("grpc_server_handling_seconds_sum", "Lock"), 0);
}
