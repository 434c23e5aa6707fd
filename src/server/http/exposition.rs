//! The two text formats of metrics, and the choice between them.
//!
//! Both have the same samples. The classic one is derived from OpenMetrics, so that it is available for members of earlier
//! releases as well.

use axum::{
    http::{HeaderMap, header},
    response::{IntoResponse, Response},
};

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

const CLASSIC: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Returns the response with metrics in OpenMetrics, or in the classic format if the request prefers that.
pub(super) fn respond(request: &HeaderMap, open_metrics: String) -> Response {
    let (format, text) = match prefers_classic(request) {
        true => (CLASSIC, to_classic(&open_metrics)),
        false => (OPEN_METRICS, open_metrics),
    };
    (
        [(header::CONTENT_TYPE, format), (header::VARY, "accept")],
        text,
    )
        .into_response()
}

/// Returns true if `Accept` ranks plain text above OpenMetrics. A wildcard counts for plain text, which every tool reads.
fn prefers_classic(request: &HeaderMap) -> bool {
    let quality = |formats: &[&str]| {
        let values = request.get_all(header::ACCEPT).iter();
        let values = values.filter_map(|value| value.to_str().ok());
        let ranges = values.flat_map(|value| value.split(','));
        ranges
            .map(|range| quality_of(range, formats))
            .fold(0.0, f32::max)
    };
    quality(&["text/plain", "text/*", "*/*"]) > quality(&["application/openmetrics-text"])
}

/// Returns the weight of one part of `Accept`; 0 if it names none of the formats.
fn quality_of(range: &str, formats: &[&str]) -> f32 {
    let mut parts = range.split(';').map(str::trim);
    let named = parts.next().unwrap_or_default();
    if !formats
        .iter()
        .any(|format| format.eq_ignore_ascii_case(named))
    {
        return 0.0;
    }
    let weight = parts.find_map(|part| part.strip_prefix("q=")?.parse().ok());
    weight.unwrap_or(1.0)
}

/// Converts OpenMetrics. In the classic format a counter is described under the name of its samples, and there is no end mark.
fn to_classic(open_metrics: &str) -> String {
    let mut text = String::with_capacity(open_metrics.len());
    let mut help = "";
    for line in open_metrics.lines() {
        let described = |prefix| line.strip_prefix(prefix)?.split_once(' ');
        if let Some((_, sentence)) = described("# HELP ") {
            // The encoder writes the type next.
            help = sentence;
        } else if let Some((name, kind)) = described("# TYPE ") {
            let (suffix, kind) = match kind {
                "counter" => ("_total", kind),
                "gauge" | "histogram" => ("", kind),
                _ => ("", "untyped"),
            };
            text += &format!("# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}\n");
        } else if !line.starts_with('#') {
            text.extend([line, "\n"]);
        }
    }
    text
}
