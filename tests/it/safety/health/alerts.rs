//! The alert rules, evaluated by `promtool` on the metrics of real nodes.

#![expect(clippy::disallowed_methods, reason = "promtool reads files")]

use std::{collections::BTreeSet, fs, process::Command};

use serde_json::json;
use sisyphus::env::Clock;

use crate::support::{TempDir, needs};

pub const RULES: &str = include_str!("../../../../deploy/prometheus/alerts.yaml");

/// Returns the alerts that fire if the nodes keep their metrics for two hours. `None` stands for a node that is down, and is
/// returned if the test is skipped.
pub fn firing(metrics: &[Option<String>]) -> Option<BTreeSet<String>> {
    let promtool = needs::tool(&needs::PROMTOOL)?;
    let mut series = Vec::new();
    for (instance, text) in metrics.iter().enumerate() {
        let up = format!("up {}\n", u8::from(text.is_some()));
        let text = up + text.as_deref().unwrap_or_default();
        series.extend(text.lines().filter_map(|line| constant(line, instance)));
    }
    // The test fails on purpose, and so prints what it has found.
    let query = json!({ "expr": "ALERTS{alertstate='firing'} or vector(0)", "eval_time": "2h" });
    let test = json!({ "interval": "1m", "input_series": series, "promql_expr_test": [query] });
    let file = json!({ "rule_files": ["rules"], "evaluation_interval": "5m", "tests": [test] });
    let dir = TempDir::new();
    fs::write(dir.path().join("rules"), RULES).unwrap();
    fs::write(dir.path().join("test"), file.to_string()).unwrap();
    let mut command = Command::new(promtool);
    let command = command.args(["test", "rules", "test"]);
    let output = command.current_dir(dir.path()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(text.contains("got: "), "{text}");
    let names = text.split("alertname=\"").skip(1);
    let names = names.map(|rest| rest.split('"').next().unwrap().to_owned());
    Some(names.collect())
}

/// Returns the series of a sample that the rules use. promtool's clock begins at 0, which stands for now.
fn constant(line: &str, instance: usize) -> Option<serde_json::Value> {
    let (metric, value) = line.rsplit_once(' ').filter(|_| !line.starts_with('#'))?;
    let (name, labels) = metric.split_once('{').unwrap_or((metric, "}"));
    let value: f64 = value.parse().ok().filter(|_| RULES.contains(name))?;
    let values = if name.ends_with("_timestamp_seconds") {
        let now_s = Clock::system().wall_ms() / 1_000;
        format!("{}+60x120", value - now_s as f64)
    } else {
        format!("{value}+0x120")
    };
    let series = format!("{name}{{job=\"sisyphus\",instance=\"{instance}\",{labels}");
    Some(json!({ "series": series, "values": values }))
}
