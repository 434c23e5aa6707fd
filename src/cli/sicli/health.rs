//! `sicli cluster health`, and the findings that other commands show. The nodes judge; this only merges their reports.

use std::time::Duration;

use serde_json::json;

use super::{ClusterSession, CommandError, CommandResult, NO, endpoints::ask_all, output::Output};
use crate::{
    client::Connections,
    gateway::health::{HealthFinding, HealthReport},
};

/// The reports of all endpoints that have one.
#[derive(Default)]
pub(super) struct ClusterHealth {
    pub reports: Vec<HealthReport>,
    /// The findings of all of them, and what none of them knows.
    pub merged: HealthReport,
    /// The reason for each of the other endpoints.
    pub failures: Vec<String>,
}

impl ClusterHealth {
    /// Asks all endpoints. etcd and releases before 0.4 have no report.
    pub async fn ask(connections: &Connections, within: Duration) -> ClusterHealth {
        let answers = ask_all(connections, move |connections, at| async move {
            let page = connections.page_as(at, "/v1/health", false, within).await;
            let page = page.map_err(|error| CommandError::from(error).message)?;
            let address = connections.address(at);
            serde_json::from_slice(&page)
                .map_err(|error| format!("{address}: not a health report: {error}"))
        });
        let mut health = ClusterHealth::default();
        for answer in answers.await {
            match answer {
                Ok(report) => health.reports.push(report),
                Err(reason) => health.failures.push(reason),
            }
        }
        health.merged = HealthReport::merge(&health.reports).unwrap_or_default();
        health
    }

    /// Does the same for a session. Errors: no endpoint has a report.
    pub async fn require(session: &ClusterSession) -> Result<ClusterHealth, CommandError> {
        let health = ClusterHealth::ask(&session.connections, session.timeout).await;
        if health.reports.is_empty() {
            let reasons = health.failures.join("; ");
            return Err(CommandError::unknown(format!(
                "no endpoint has sent a health report: {reasons}"
            )));
        }
        Ok(health)
    }
}

/// Describes a finding in one line, without its remedy.
pub(super) fn describe(finding: &HealthFinding) -> String {
    let age = finding.for_seconds.map(format_age);
    let age = age.map(|it| format!(" (for {it})")).unwrap_or_default();
    format!("{}: {}{age}", finding.severity, finding.cause)
}

pub(super) async fn run(session: &ClusterSession, output: &Output) -> CommandResult {
    let health = ClusterHealth::require(session).await?;
    let HealthReport {
        severity,
        findings,
        unknown,
        ..
    } = &health.merged;
    let mut lines = Vec::from_iter(findings.is_empty().then(|| "healthy".to_owned()));
    for finding in findings {
        lines.push(describe(finding));
        lines.push(format!("  remedy: {}", finding.remedy));
    }
    lines.extend(unknown.iter().map(|text| format!("unknown: {text}")));
    lines.extend((health.failures.iter()).map(|reason| format!("no report: {reason}")));
    let value = json!({
        "severity": severity,
        "findings": findings,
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
