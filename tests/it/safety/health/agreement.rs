//! The comparison of a health report with all that shows it.

use std::{collections::BTreeSet, net::SocketAddr, process::Command};

use serde_json::Value;
use tokio::net::TcpStream;

use super::alerts;
use crate::{
    api::{browser::Page, client::send},
    safety::eventually,
    support::{Cluster, OF_THE_LOAD},
};

/// Each kind of finding in the metrics, with the alerts of which one must fire.
pub const ALERTS: [(&str, &[&str]); 32] = [
    ("node-failed", &["SisyphusNodeFailed"]),
    (
        "no-leader",
        &[
            "SisyphusNoLeader",
            "SisyphusShardNoLeader",
            "SisyphusWritesFailing",
        ],
    ),
    ("writes-failing", &["SisyphusWritesFailing"]),
    ("corrupt", &["SisyphusReplicasDiverged"]),
    ("disputed", &["SisyphusWritesFailing"]),
    ("log-conflict", &["SisyphusDataDamaged"]),
    ("certificate-expired", &["SisyphusCertificateExpiring"]),
    (
        "member-silent",
        &[
            "SisyphusMemberUnreachable",
            "SisyphusHealthFinding",
            "SisyphusNodeDown",
            "SisyphusMissingVoters",
        ],
    ),
    (
        "at-risk",
        &["SisyphusHealthFinding", "SisyphusQuorumAtRisk"],
    ),
    ("even-voters", &["SisyphusEvenVoters"]),
    (
        "no-space",
        &["SisyphusWritesFailing", "SisyphusDiskSpaceLow"],
    ),
    ("disk-filling", &["SisyphusDiskFilling"]),
    ("repair", &["SisyphusHealthFinding"]),
    ("stalled", &["SisyphusHealthFinding"]),
    ("lag", &["SisyphusLag"]),
    ("certificate-expiring", &["SisyphusCertificateExpiring"]),
    ("backup-failed", &["SisyphusHealthFinding"]),
    ("backup-overdue", &["SisyphusBackupMissing"]),
    (
        "archive-stopped",
        &["SisyphusHealthFinding", "SisyphusLogNotArchived"],
    ),
    ("slow-disk", &["SisyphusSlowDisk"]),
    ("frequent-elections", &["SisyphusElections"]),
    ("memory-high", &["SisyphusMemoryHigh"]),
    ("open-files-high", &["SisyphusOpenFilesHigh"]),
    ("overloaded", &["SisyphusHealthFinding"]),
    ("near-ceiling", &["SisyphusHealthFinding"]),
    ("above-quota", &["SisyphusHealthFinding"]),
    ("mirror-behind", &["SisyphusMirrorBehind"]),
    ("mirror-stopped", &["SisyphusMirrorBehind"]),
    ("fenced", &["SisyphusWritesFailing"]),
    ("zone-at-risk", &["SisyphusHealthFinding"]),
    ("member-slow", &["SisyphusHealthFinding"]),
    ("move-blocked", &["SisyphusHealthFinding"]),
];

/// The alerts about the machine that runs the test.
const OF_THE_MACHINE: [&str; 1] = ["SisyphusDiskFilling"];

/// The client addresses of all nodes. The first one is asked.
pub struct Nodes(pub Vec<SocketAddr>);

impl Nodes {
    /// Returns the nodes of a cluster, from the one at an index on.
    pub fn of(cluster: &Cluster, at: usize) -> Nodes {
        let mut all = Vec::from_iter(cluster.endpoints().iter().map(|it| it.parse().unwrap()));
        all.rotate_left(at);
        Nodes(all)
    }

    /// Returns the metrics of each node; `None` for one that is down.
    pub async fn metrics(&self) -> Vec<Option<String>> {
        let mut all = Vec::new();
        for to in &self.0 {
            all.push(get(*to, "/metrics").await);
        }
        all
    }

    /// Waits until the first node reports exactly these kinds, and checks that metrics, alerts, commands and console agree. Returns the
    /// findings.
    pub async fn assert_shown(&self, kinds: &[&str]) -> Vec<Value> {
        let kinds = BTreeSet::from_iter(kinds.iter().map(|kind| (*kind).to_owned()));
        let mut report = Value::Null;
        let mut metrics = Vec::new();
        let mut last = None;
        eventually(&format!("the findings are {kinds:?}"), async || {
            let text = get(self.0[0], "/v1/health").await;
            report = text.map_or(Value::Null, |text| serde_json::from_str(&text).unwrap());
            metrics = self.metrics().await;
            let findings = report["findings"].as_array().into_iter().flatten();
            let found = findings.map(|it| it["kind"].as_str().unwrap().to_owned());
            let found = found.filter(|kind| !OF_THE_LOAD.contains(&&kind[..]));
            let seen = (BTreeSet::from_iter(found), raised_kinds(&metrics));
            if last.replace(seen.clone()).as_ref() != Some(&seen) {
                println!("report and metrics: {seen:?}");
            }
            !report.is_null() && seen.0 == kinds && seen.1.is_superset(&kinds)
        })
        .await;
        assert_alerts(&kinds, &metrics);
        self.assert_commands(&report);
        self.assert_console(&report).await;
        report["findings"].as_array().unwrap().clone()
    }

    fn assert_commands(&self, report: &Value) {
        let any = Some(i32::from(report["severity"] != "ok"));
        let critical = Some(i32::from(report["severity"] == "critical"));
        for (command, code) in [
            ("cluster health", any),
            ("cluster status", critical),
            ("doctor --tick-ms 1000", any),
        ] {
            let mut sicli = Command::new(env!("CARGO_BIN_EXE_sicli"));
            sicli.args(["--endpoints", &self.0[0].to_string()]);
            let output = sicli.args(command.split(' ')).output().unwrap();
            let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert_eq!(output.status.code(), code, "{command}: {text}");
            assert_eq!(missing_cause(report, &text), None, "{command}: {text}");
        }
    }

    async fn assert_console(&self, report: &Value) {
        let Some(mut page) = Page::open(&format!("http://{}/ui", self.0[0])).await else {
            return;
        };
        let word = match report["severity"].as_str().unwrap() {
            "ok" => "Healthy ·",
            "warning" => "Warning ·",
            _ => "Failure",
        };
        page.wait_for(word).await;
        // The page makes its own reports, one after the other.
        eventually("the console shows all causes", async || {
            let problems = page.evaluate("document.getElementById('problems').innerText");
            missing_cause(report, problems.await.as_str().unwrap()).is_none()
        })
        .await;
    }
}

/// Returns a page of a node; `None` if it is down.
async fn get(to: SocketAddr, path: &str) -> Option<String> {
    TcpStream::connect(to).await.ok()?;
    let page = send(to, &format!("GET {path}"), &[], b"").await;
    Some(page.text().to_owned())
}

/// Returns the kinds of findings in the metrics of nodes, each with true if there is one.
pub fn kinds_in(metrics: &[Option<String>]) -> impl Iterator<Item = (String, bool)> {
    let lines = metrics.iter().flatten().flat_map(|text| text.lines());
    let lines = lines.filter(|line| line.starts_with("sisyphus_health_findings{"));
    lines.map(|line| {
        (
            line.split('"').nth(1).unwrap().into(),
            !line.ends_with(" 0"),
        )
    })
}

fn raised_kinds(metrics: &[Option<String>]) -> BTreeSet<String> {
    let raised = kinds_in(metrics).filter(|(_, is_raised)| *is_raised);
    raised.map(|(kind, _)| kind).collect()
}

fn assert_alerts(kinds: &BTreeSet<String>, metrics: &[Option<String>]) {
    let Some(mut firing) = alerts::firing(metrics) else {
        return;
    };
    for (kind, alerts) in ALERTS.iter().filter(|(kind, _)| kinds.contains(*kind)) {
        let fires = alerts.iter().any(|alert| firing.contains(*alert));
        assert!(fires, "{kind} raises only {firing:?}");
    }
    firing.retain(|alert| !OF_THE_MACHINE.contains(&&alert[..]));
    assert!(!kinds.is_empty() || firing.is_empty(), "{firing:?}");
}

/// Returns the cause of a finding that a text lacks. Its numbers may have changed meanwhile.
fn missing_cause<'a>(report: &'a Value, text: &str) -> Option<&'a str> {
    let words =
        |text: &str| text.replace(|letter: char| letter.is_ascii_digit() || letter == '`', "");
    let findings = report["findings"].as_array().unwrap().iter();
    let mut causes = findings.map(|finding| finding["cause"].as_str().unwrap());
    causes.find(|cause| !words(text).contains(&words(cause)))
}
