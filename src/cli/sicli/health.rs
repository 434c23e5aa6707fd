//! `sicli cluster health`, and the findings that other commands show. The nodes judge; this only merges their reports.

use std::time::Duration;

use serde_json::json;

use super::{
    CommandError, CommandResult, NO, cluster::format_id, endpoints::ask_all, output::Output,
};
use crate::{
    client::Connections,
    gateway::health::{HealthFinding, HealthReport, Severity},
};

/// The reports of all endpoints that have one.
pub(super) struct ClusterHealth {
    pub reports: Vec<HealthReport>,
    /// The reason for each of the others.
    failures: Vec<String>,
}

/// A finding with the members that report it.
pub(super) struct SharedFinding<'a> {
    pub finding: &'a HealthFinding,
    seen_by: Vec<u64>,
}

impl ClusterHealth {
    /// Asks all endpoints. etcd and releases before 0.4 have no report.
    pub async fn ask(connections: &Connections, within: Duration) -> ClusterHealth {
        let answers = ask_all(connections, move |connections, at| async move {
            let page = connections.public_page(at, "/v1/health", within).await;
            let page = page.map_err(|error| error.to_string())?;
            let address = connections.address(at);
            serde_json::from_slice(&page)
                .map_err(|error| format!("{address}: not a health report: {error}"))
        });
        let mut health = ClusterHealth {
            reports: Vec::new(),
            failures: Vec::new(),
        };
        for answer in answers.await {
            match answer {
                Ok(report) => health.reports.push(report),
                Err(reason) => health.failures.push(reason),
            }
        }
        health
    }

    /// Returns the gravest severity.
    pub fn severity(&self) -> Severity {
        let severities = self.reports.iter().map(|report| report.severity);
        severities.max().unwrap_or_default()
    }

    /// Returns the findings, the gravest first. One that several nodes report is listed once.
    pub fn findings(&self) -> Vec<SharedFinding<'_>> {
        let subject = |it: &HealthFinding| (it.kind, it.member, it.shard);
        let mut shared = Vec::<SharedFinding>::new();
        for report in &self.reports {
            for finding in &report.findings {
                // A node may have several certificates that expire.
                let is_same = |it: &&mut SharedFinding| {
                    subject(it.finding) == subject(finding) && !it.seen_by.contains(&report.member)
                };
                match shared.iter_mut().find(is_same) {
                    Some(known) => known.seen_by.push(report.member),
                    None => shared.push(SharedFinding {
                        finding,
                        seen_by: vec![report.member],
                    }),
                }
            }
        }
        shared.sort_by_key(|it| std::cmp::Reverse(it.finding.severity));
        shared
    }

    /// Returns what no endpoint knows.
    fn unknown(&self) -> Vec<&String> {
        let first = self.reports.iter().take(1).flat_map(|it| &it.unknown);
        let is_shared = |text: &&String| self.reports.iter().all(|it| it.unknown.contains(text));
        first.filter(is_shared).collect()
    }

    /// Describes a finding in one line, without its remedy.
    pub fn describe(&self, SharedFinding { finding, seen_by }: &SharedFinding) -> String {
        let mut text = format!("{}: {}", finding.severity, finding.cause);
        if let Some(seconds) = finding.for_seconds {
            text += &format!(" (for {})", format_age(seconds));
        }
        if self.reports.len() > 1 {
            let ids = Vec::from_iter(seen_by.iter().copied().map(format_id));
            text += &format!(" [seen by {}]", ids.join(","));
        }
        text
    }
}

pub(super) async fn run(
    connections: &Connections,
    within: Duration,
    output: &Output,
) -> CommandResult {
    let health = ClusterHealth::ask(connections, within).await;
    if health.reports.is_empty() {
        let reasons = health.failures.join("; ");
        return Err(CommandError::unknown(format!(
            "no endpoint has sent a health report: {reasons}"
        )));
    }
    let findings = health.findings();
    let mut lines = Vec::new();
    if findings.is_empty() {
        lines.push("healthy".to_owned());
    }
    for shared in &findings {
        lines.push(health.describe(shared));
        lines.push(format!("  remedy: {}", shared.finding.remedy));
    }
    lines.extend(
        health
            .unknown()
            .iter()
            .map(|text| format!("unknown: {text}")),
    );
    lines.extend(
        health
            .failures
            .iter()
            .map(|reason| format!("no report: {reason}")),
    );
    let value = json!({
        "severity": health.severity(),
        "findings": Vec::from_iter(findings.iter().map(|it| it.finding)),
        "reports": health.reports,
        "errors": health.failures,
    });
    output.answer(&lines.join("\n"), &value)?;
    Ok(if findings.is_empty() { 0 } else { NO })
}

/// Formats a time in its largest unit that it has twice.
fn format_age(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}
