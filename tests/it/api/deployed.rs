//! Checks `deploy/` and `docs/` against the server: configurations, metrics, flags.

use std::collections::BTreeSet;

use sisyphus::{
    config::{BackupSchedule, Config},
    env::task::timeout,
};
use toml::Value;

use crate::api::{
    client::send,
    node::{TIMEOUT, TempDir, three_nodes_with},
};

const COMPOSE: &str = include_str!("../../../deploy/sisyphus.toml");
const KUBERNETES: &str = include_str!("../../../deploy/k8s/sisyphus.yaml");
const DASHBOARD: &str = include_str!("../../../deploy/grafana/dashboards/sisyphus.json");
const ALERTS: &str = include_str!("../../../deploy/prometheus/alerts.yaml");
const ALERT_TESTS: &str = include_str!("../../../deploy/prometheus/alerts.test.yaml");
const OPERATIONS: &str = include_str!("../../../docs/operations.md");
const RECOVERY: &str = include_str!("../../../docs/recovery.md");
const MONITORING: &str = include_str!("../../../docs/monitoring.md");
const SUPPORT: &str = include_str!("../../../docs/support.md");
const RUNBOOKS: &str = include_str!("../../../docs/runbooks.md");

/// Prefixes of the metrics' names.
const PREFIXES: [&str; 8] = [
    "sisyphus_",
    "raft_",
    "kv_",
    "http_",
    "etcd_",
    "grpc_",
    "os_",
    "process_",
];

fn load(text: &str, node: u64) -> Config {
    let node = Value::Integer(i64::try_from(node).unwrap());
    Config::load(text, vec![("node".to_owned(), node)]).unwrap()
}

/// Returns the configuration file in the rendered manifests.
fn kubernetes_file() -> String {
    let (_, block) = KUBERNETES.split_once("  sisyphus.toml: |\n").unwrap();
    let lines = block.lines();
    let lines = lines.take_while(|line| line.is_empty() || line.starts_with("          "));
    lines.map(|line| format!("{}\n", line.trim())).collect()
}

#[test]
fn the_deployed_configurations_are_valid_for_every_node() {
    let kubernetes_file = kubernetes_file();
    for node in 1..=3 {
        for text in [COMPOSE, &kubernetes_file] {
            let config = load(text, node);
            assert_eq!(config.members.len(), 3);
            assert_eq!(
                config.data_dir.to_str(),
                Some("/data"),
                "where the volume is mounted"
            );
            let listen = [config.listen_peer(), config.listen_client()];
            let is_reachable = listen.iter().all(|address| address.starts_with("[::]:"));
            assert!(
                is_reachable,
                "the nodes must listen on all interfaces: {listen:?}"
            );
        }
        let compose = load(COMPOSE, node);
        assert_eq!(compose.member().client, format!("node-{node}:2379"));
        assert_eq!(compose.member().peer, format!("node-{node}:2380"));
        // The pod of ordinal n runs node n + 1.
        let pod = format!("sisyphus-{}.sisyphus-peers", node - 1);
        let kubernetes = load(&kubernetes_file, node);
        assert_eq!(kubernetes.member().peer, format!("{pod}:2380"));
        assert_eq!(kubernetes.member().client, format!("{pod}:2379"));
    }
    for line in ["replicas: 3", "serviceName: sisyphus-peers"] {
        assert!(KUBERNETES.contains(line), "{line}");
    }
}

#[test]
fn the_manuals_example_configuration_is_valid() {
    let (_, example) = OPERATIONS.split_once("```toml\n").unwrap();
    let (example, _) = example.split_once("```").unwrap();
    assert_eq!(load(example, 2).member().peer, "db2.internal:2380");
}

/// Returns the metrics that a text mentions.
fn metrics(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words
        .filter(|word| PREFIXES.iter().any(|prefix| word.starts_with(prefix)))
        .collect()
}

/// Returns the names of the samples that three nodes export together. Some are exported by the leader alone.
async fn exported() -> BTreeSet<String> {
    let dir = TempDir::new();
    let backup = BackupSchedule {
        to: dir.path().join("backups").display().to_string(),
        every_ms: 3_600_000,
        keep: 1,
        archive_log: true,
    };
    let servers = three_nodes_with(&dir, |config| config.backup = Some(backup.clone())).await;
    let mut names = BTreeSet::new();
    for server in &servers {
        let to = server.addresses().client;
        send(to, "PUT /v1/kv/k", &[], b"v").await;
        send(to, "POST /v3/kv/range", &[], br#"{"key":"aw=="}"#).await;
    }
    // A leader knows the lag of its followers only after their answers, and its next tick.
    let scrape = async {
        while !names.contains("sisyphus_member_lag_entries") {
            for server in &servers {
                let text = send(server.addresses().client, "GET /metrics", &[], b"").await;
                let samples = text.text().lines().filter(|line| !line.starts_with('#'));
                let name = |line: &str| Some(line.split([' ', '{']).next()?.to_owned());
                names.extend(samples.filter_map(name));
            }
        }
    };
    timeout(TIMEOUT, scrape).await.expect("a lag is exported");
    names
}

#[tokio::test]
async fn every_metric_in_the_dashboard_the_alerts_and_the_manual_is_exported() {
    let mut exported = exported().await;
    // `tests/it/mirror` finds those that only a mirror exports.
    exported.extend(["seconds", "revisions"].map(|it| format!("sisyphus_mirror_lag_{it}")));
    for (place, text) in [("dashboard", DASHBOARD), ("alerts", ALERTS)] {
        let named = metrics(text);
        assert!(
            named.len() >= 5,
            "{place}: the test has found too few metrics"
        );
        let unknown: Vec<_> = named
            .iter()
            .filter(|name| !exported.contains(**name))
            .collect();
        assert!(unknown.is_empty(), "{place}: {unknown:?}");
    }
    // The manual names metric families; a histogram consists of three metrics.
    let known =
        |name: &&str| exported.contains(*name) || exported.contains(&format!("{name}_count"));
    let (_, deprecated) = SUPPORT.split_once("### Metrics of 0.1").unwrap();
    let deprecated = metrics(deprecated.split("\n#").next().unwrap());
    let documented = &metrics(MONITORING) | &deprecated;
    for (place, named) in [
        ("recovery.md", metrics(RECOVERY)),
        ("runbooks.md", metrics(RUNBOOKS)),
        ("monitoring.md", documented.clone()),
    ] {
        let unknown: Vec<_> = named.iter().filter(|name| !known(name)).collect();
        assert!(unknown.is_empty(), "docs/{place}: {unknown:?}");
    }
    let family = |name: &str| {
        let suffixes = ["_bucket", "_count", "_sum"];
        let suffix = suffixes.iter().find_map(|suffix| name.strip_suffix(suffix));
        suffix.unwrap_or(name).to_owned()
    };
    let undocumented: BTreeSet<_> = exported
        .iter()
        .filter(|name| {
            !documented.contains(name.as_str()) && !documented.contains(family(name).as_str())
        })
        .collect();
    assert!(
        undocumented.is_empty(),
        "docs/monitoring.md lacks {undocumented:?}"
    );
}

#[test]
fn every_alert_has_a_runbook_and_a_test() {
    let alerts = ALERTS
        .lines()
        .filter_map(|line| line.split_once("- alert: "));
    let alerts: Vec<&str> = alerts.map(|(_, name)| name).collect();
    assert!(alerts.len() >= 10, "{alerts:?}");
    for alert in alerts {
        let anchor = alert.to_lowercase();
        for (place, text, needed) in [
            (
                "alerts.yaml",
                ALERTS,
                format!("docs/runbooks.md#{anchor}\""),
            ),
            ("runbooks.md", RUNBOOKS, format!("\n## {alert}\n")),
            (
                "alerts.test.yaml",
                ALERT_TESTS,
                format!("alertname=\"{alert}\", alertstate=\"firing\""),
            ),
        ] {
            assert!(text.contains(&needed), "{place} lacks {needed}");
        }
    }
}
