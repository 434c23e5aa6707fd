//! `sicli stats`, `metrics` and `config show`: what nodes report about themselves.

use clap::Args as ClapArgs;
use serde_json::{Value, json};

use super::{
    ClusterSession, CommandError, CommandResult, UNKNOWN,
    endpoints::ask_all,
    identify::identify,
    output::{Output, table},
};
use crate::client::{ClientError, Connections};

const HEAD: [&str; 8] = [
    "endpoint",
    "revision",
    "memtable_size",
    "num_sstables",
    "disk_bytes",
    "write_amp",
    "read_amp",
    "space_amp",
];

#[derive(Debug, ClapArgs)]
pub(super) struct MetricsArgs {
    /// Print only the metrics whose names contain this text
    pub filter: Option<String>,
}

/// Prints the figures of every endpoint's storage engine.
pub(super) async fn stats(session: &ClusterSession, output: &Output) -> CommandResult {
    let (connections, within) = (&session.connections, session.timeout);
    let pages = ask_all(connections, move |connections, at| async move {
        match connections.page_as(at, "/v1/status", false, within).await {
            Ok(page) => Ok(first_shard(&page)),
            Err(error) => Err(reason(error, &connections, at).await),
        }
    });
    let pages = pages.await.into_iter().enumerate();
    let all = pages.map(|(at, shard)| (connections.address(at), shard));
    let all: Vec<(&str, Result<Value, String>)> = all.collect();
    let rows: Vec<Vec<String>> = all
        .iter()
        .map(|(address, shard)| row(address, shard))
        .collect();
    let values = all.iter().map(|(address, shard)| match shard {
        Ok(shard) => {
            json!({ "endpoint": address, "revision": shard["revision"], "storage": shard["lsm"] })
        }
        Err(reason) => json!({ "endpoint": address, "error": reason }),
    });
    output.answer(&table(&HEAD, &rows), &values.collect())?;
    match all.iter().all(|(_, shard)| shard.is_ok()) {
        true => Ok(0),
        false => Ok(UNKNOWN),
    }
}

/// Returns the reason why an endpoint has no figures, without its address.
async fn reason(error: ClientError, connections: &Connections, at: usize) -> String {
    let (ClientError::Refused { reason, .. }
    | ClientError::Unavailable { failures: reason }
    | ClientError::Unknown { failures: reason }) = error;
    let address = format!("{}: ", connections.address(at));
    let reason = reason.strip_prefix(&address).unwrap_or(&reason);
    let known = identify(connections, at).await;
    known.unwrap_or_else(|| reason.to_owned())
}

/// Returns the state of the first shard in the status of a node.
fn first_shard(page: &[u8]) -> Value {
    let status: Value = serde_json::from_slice(page).unwrap_or_default();
    status["status"]["shards"][0].clone()
}

fn row(address: &str, shard: &Result<Value, String>) -> Vec<String> {
    let shard = match shard {
        Ok(shard) => shard,
        // In the last column, because it may be long.
        Err(reason) => {
            let mut row = vec![String::new(); HEAD.len()];
            row[0] = address.to_owned();
            row[HEAD.len() - 1] = reason.clone();
            return row;
        }
    };
    let storage = &shard["lsm"];
    let levels = storage["level_bytes"].as_array().into_iter().flatten();
    let disk_bytes: u64 = levels.filter_map(Value::as_u64).sum();
    let ratio = |name: &str| match storage[name].as_u64() {
        None | Some(0) => "-".to_owned(),
        Some(permille) => format!("{:.2}", permille as f64 / 1e3),
    };
    vec![
        address.to_owned(),
        shard["revision"].to_string(),
        storage["memtable_size"].to_string(),
        storage["num_sstables"].to_string(),
        disk_bytes.to_string(),
        ratio("write_amplification_permille"),
        ratio("read_amplification_permille"),
        ratio("space_amplification_permille"),
    ]
}

/// Prints the metrics of the first endpoint that responds.
pub(super) async fn metrics(
    session: &ClusterSession,
    args: &MetricsArgs,
    output: &Output,
) -> CommandResult {
    let page = session.first_page("/metrics", false).await?;
    let text = String::from_utf8_lossy(&page);
    for line in text.lines() {
        let (name, value) = match sample(line) {
            Some(sample) => sample,
            // Comments describe the metrics that follow.
            None if args.filter.is_none() && !output.is_json() => {
                output.answer(line, &Value::Null)?;
                continue;
            }
            None => continue,
        };
        let is_wanted =
            |filter: &String| name.split('{').next().unwrap_or(name).contains(&filter[..]);
        if args.filter.as_ref().is_none_or(is_wanted) {
            output.answer(line, &json!({ "metric": name, "value": value }))?;
        }
    }
    Ok(0)
}

/// Splits a line into the metric with its labels, and its value. `None` for comments.
fn sample(line: &str) -> Option<(&str, f64)> {
    let line = line
        .split(" # ")
        .next()
        .filter(|line| !line.starts_with('#'))?;
    let (name, value) = line.rsplit_once(' ')?;
    Some((name, value.parse().ok()?))
}

/// Prints the configuration of the first endpoint that responds.
pub(super) async fn config(session: &ClusterSession, output: &Output) -> CommandResult {
    let page = session.first_page("/v1/config", true).await?;
    let invalid =
        |error: &dyn std::fmt::Display| CommandError::unknown(format!("the response: {error}"));
    let config: Value = serde_json::from_slice(&page).map_err(|error| invalid(&error))?;
    let file = without_repeated_addresses(config.clone());
    let file = to_toml(&file).unwrap_or(toml::Value::Boolean(false));
    let file = toml::to_string(&file).map_err(|error| invalid(&error))?;
    output.success(file.trim_end(), &config)
}

/// Removes the addresses in `listen` that repeat a listen URL. In a file they would conflict with a flag that changes the URLs.
fn without_repeated_addresses(mut config: Value) -> Value {
    for purpose in ["client", "peer", "metrics"] {
        let has_urls = config["startup"][format!("listen_{purpose}_urls")][0].is_string();
        if has_urls && let Some(address) = config.pointer_mut(&format!("/listen/{purpose}")) {
            *address = Value::Null;
        }
    }
    config
}

/// Converts JSON to TOML, where an absent field stands for null.
fn to_toml(value: &Value) -> Option<toml::Value> {
    Some(match value {
        Value::Null => return None,
        Value::Bool(value) => (*value).into(),
        Value::Number(number) => match number.as_i64() {
            Some(number) => number.into(),
            None => number.as_f64()?.into(),
        },
        Value::String(text) => text.clone().into(),
        Value::Array(values) => toml::Value::Array(values.iter().filter_map(to_toml).collect()),
        Value::Object(fields) => {
            let fields = fields.iter();
            let fields = fields.filter_map(|(name, value)| Some((name.clone(), to_toml(value)?)));
            toml::Value::Table(fields.collect())
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_split_into_name_and_value() {
        assert_eq!(
            sample("a_total{x=\"b c\"} 7"),
            Some(("a_total{x=\"b c\"}", 7.0))
        );
        assert_eq!(
            sample("a_bucket{le=\"1\"} 2 # {trace=\"x\"} 3"),
            Some(("a_bucket{le=\"1\"}", 2.0))
        );
        assert_eq!(sample("# HELP a_total Sum."), None);
    }
}
