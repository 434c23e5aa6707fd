//! Plans as human-readable text. The text is derived from the names of the fields, which contain their units,
//! so it covers every new kind of fault.

use std::fmt::{self, Write};

use serde::Serialize;
use serde_json::{Map, Value};
use sisyphus::config::Limits;

use super::{Condition, Deployment, Fault, FaultKind, Plan, Trigger, Until};

/// Returns the name of a kind of fault, as in a plan's JSON: `power-loss`.
pub fn kind(what: &FaultKind) -> String {
    match value(what).get("kind") {
        Some(Value::String(kind)) => kind.clone(),
        _ => String::new(),
    }
}

/// Returns the kind with its variety, if there are several: `partition ring`, `damage lost`.
pub fn variety(what: &FaultKind) -> String {
    let shape = match what {
        FaultKind::Partition { cut } => value(cut).get("shape").cloned(),
        FaultKind::Damage { how, .. } | FaultKind::NeededDamage { how, .. } => Some(value(how)),
        _ => None,
    };
    match shape {
        Some(Value::String(shape)) => format!("{} {shape}", kind(what)),
        _ => kind(what),
    }
}

/// Returns a plan as a page of text: its parts, then its faults in the order of their triggers.
pub fn show(plan: &Plan) -> String {
    let mut page = format!(
        "seed {}: {} nodes, {} clients, at most {} operations, {} faults\n",
        plan.seed,
        plan.nodes,
        plan.clients().len(),
        plan.operations_max(),
        plan.faults.len()
    );
    let mut line = |name: &str, text: String| {
        let _ = writeln!(page, "{name:<10}{text}");
    };
    line(
        "time",
        format!(
            "safety phase with faults {} ms, then liveness phase at most {} ms",
            plan.safety_ms, plan.liveness_ms
        ),
    );
    if let Some(order) = plan.order {
        line("order", format!("task order drawn from seed {order}"));
    }
    line("limits", changed_limits(&value(&plan.limits)));
    if plan.small_bounds {
        line("bounds", "small capacities and short intervals".to_owned());
    }
    if plan.shards > 1 {
        line("shards", format!("{}, {} zones", plan.shards, plan.zones));
    }
    if plan.deployment != Deployment::Listed {
        line("deployed", fields(&value(&plan.deployment)));
    }
    if plan.edits_lists {
        line("lists", "edited before some restarts".to_owned());
    }

    if plan.idle_hours > 0 {
        line("idle", format!("{} hours", plan.idle_hours));
    }
    if let Some(history) = plan.history {
        line("history", history.to_string());
    }
    if let Some(ms) = plan.upgrade_ms {
        line("upgrade", format!("at {ms} ms"));
    }
    if plan.previous_version {
        line("version", "the previous one at first".to_owned());
    }
    if let Some(backups) = plan.backups {
        line("backups", fields(&value(&backups)));
    }
    line("disk", fields(&value(&plan.disk)));
    line("link", fields(&value(&plan.link)));
    line("workload", fields(&value(&plan.workload)));
    if !plan.api.roles.is_empty() {
        let mut api = value(&plan.api);
        let roles = api["roles"].take();
        let roles = plan
            .api
            .clients()
            .zip(roles.as_array().into_iter().flatten());
        let roles = roles.map(|(client, role)| format!("c{client} {}, ", plain(role)));
        line("api", roles.collect::<String>() + &fields(&api));
    }
    for client in plan.script.iter().flat_map(|script| script.clients()) {
        let steps = plan.script.iter().flat_map(|script| script.of(client));
        let steps: Vec<String> = steps.map(|step| step.to_string()).collect();
        line(&format!("c{client}"), steps.join(" "));
    }
    for fault in timeline(plan) {
        let shard = plan.group(fault.shard).0;
        line(
            "fault",
            Fault {
                shard,
                ..fault.clone()
            }
            .to_string(),
        );
    }
    page
}

/// Returns the faults by the times from which on they may strike; those that wait for events come last.
fn timeline(plan: &Plan) -> Vec<&Fault> {
    let mut faults: Vec<&Fault> = plan.faults.iter().collect();
    faults.sort_by_key(|fault| match fault.when {
        Trigger::At { ms } | Trigger::State { from_ms: ms, .. } => ms,
        Trigger::Event { from_ms: 0, .. }
        | Trigger::Healing
        | Trigger::Settled
        | Trigger::Audited => u64::MAX,
        Trigger::Event { from_ms, .. } => from_ms,
    });
    faults
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.when, fault_text(&self.what))?;
        if self.shard > 0 {
            write!(f, ", in s{}", self.shard)?;
        }
        self.until.fmt(f)
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let from = |ms: u64| match ms {
            0 => String::new(),
            ms => format!(", not before {ms} ms"),
        };
        match self {
            Trigger::At { ms } => write!(f, "at {ms} ms"),
            Trigger::Healing => write!(f, "at the end of the fault phase"),
            Trigger::Settled => write!(f, "once the healed cluster has settled"),
            Trigger::Audited => write!(f, "once the cluster has passed its audit"),
            Trigger::Event {
                node,
                event,
                nth,
                from_ms,
            } => {
                let event = value(event);
                let event = event.as_str().unwrap_or_default();
                let node = node.map_or("any node".to_owned(), |node| node.to_string());
                write!(f, "at {event} number {nth} of {node}{}", from(*from_ms))
            }
            Trigger::State { condition, from_ms } => {
                write!(f, "once {condition}{}", from(*from_ms))
            }
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Condition::Lagging { entries } => {
                write!(f, "a node is more than {entries} entries behind its leader")
            }
            Condition::Snapshot => write!(f, "a node needs a snapshot"),
            Condition::TwoLeaders => write!(f, "two nodes are leader"),
            Condition::Membership => write!(f, "the membership is changing"),
        }
    }
}

impl fmt::Display for Until {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Until::After { ms } => write!(f, ", for {ms} ms"),
            Until::Healed => write!(f, ", until the liveness phase"),
            Until::Never => write!(f, ", also in the liveness phase"),
        }
    }
}

/// Returns the kind of a fault with its targets and parameters.
fn fault_text(what: &FaultKind) -> String {
    let mut all = value(what);
    let kind = kind(what).replace('-', " ");
    if let Value::Object(map) = &mut all {
        map.remove("kind");
    }
    format!("{kind} {}", fields(&all)).trim_end().to_owned()
}

/// Returns the limits that differ from the defaults.
fn changed_limits(limits: &Value) -> String {
    let usual = value(&Limits::default());
    let Value::Object(map) = limits else {
        return String::new();
    };
    let unusual = map.iter().filter(|(name, value)| usual[*name] != **value);
    let unusual: Map<String, Value> = unusual.map(|(n, v)| (n.clone(), v.clone())).collect();
    match unusual.is_empty() {
        true => "production defaults".to_owned(),
        false => fields(&Value::Object(unusual)),
    }
}

/// Returns the fields of an object in one line, without zeros.
fn fields(object: &Value) -> String {
    let Value::Object(map) = object else {
        return plain(object);
    };
    // The targets come first.
    let (whom, how): (Vec<_>, Vec<_>) = map.iter().partition(|(name, _)| {
        ["cut", "shape", "who", "side", "kind", "verb"].contains(&name.as_str())
    });
    let told = whom.into_iter().rev().chain(how);
    let told: Vec<String> = told
        .filter_map(|(name, value)| field(name, value))
        .collect();
    told.join(", ")
}

/// Returns a field with its unit, which follows from its name: `loss_ppm: 20000` is a loss of 2 %.
fn field(name: &str, value: &Value) -> Option<String> {
    let words = name.replace('_', " ");
    let ppm = |name: &str| {
        let percent = value.as_f64().unwrap_or_default() / 10_000.0;
        format!("{} {percent} %", name.replace('_', " "))
    };
    let unit =
        |of: &str, unit: &str| format!("{} {} {unit}", words.replacen(of, "", 1), plain(value));
    Some(match (name, value) {
        (_, Value::Null | Value::Bool(false)) => return None,
        (_, Value::String(text)) if text.is_empty() => return None,
        (_, Value::Bool(true)) => words.clone(),
        ("ordinal", _) => format!("pod {}", plain(value)),
        ("room_bytes", room) if room == 0 => "no room".to_owned(),
        (_, Value::Number(n)) if n.as_f64() == Some(0.0) => return None,
        ("who" | "side" | "shape" | "kind" | "verb", value) => plain(value),
        ("nodes", Value::Array(_)) => plain(value),
        (_, Value::Object(_)) => fields(value),
        (name, _) if name.ends_with("_ppm") => ppm(name.trim_end_matches("_ppm")),
        _ if name.contains("_us") => unit(" us", "µs"),
        _ if name.contains("_ms") => unit(" ms", "ms"),
        _ if name.contains("_bytes") => unit(" bytes", "bytes"),
        _ if name.contains("_percent") => unit(" percent", "%"),
        _ => format!("{words} {}", plain(value)),
    })
}

/// Returns a value without fields. Lists of numbers are lists of nodes.
fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) if items.is_empty() => "none".to_owned(),
        Value::Array(items) => {
            let items: Vec<String> = items
                .iter()
                .map(|item| format!("n{}", plain(item)))
                .collect();
            items.join(" ")
        }
        Value::Object(_) => fields(value),
        other => other.to_string(),
    }
}

fn value(part: &impl Serialize) -> Value {
    serde_json::to_value(part).expect("a plan is plain data")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_of_a_plan_is_told_in_a_line_of_its_own() {
        for seed in 0..50 {
            let plan = Plan::draw(seed);
            let page = show(&plan);
            let told = page.lines().filter(|line| line.starts_with("fault"));
            assert_eq!(told.count(), plan.faults.len());
            assert!(!page.contains(['{', '"', '_']), "{page}");
        }
    }

    #[test]
    fn faults_read_as_sentences() {
        let json = r#"{
            "when": { "kind": "event", "node": 2, "event": "synced", "nth": 3, "from_ms": 40 },
            "what": { "kind": "failing", "who": { "nodes": [1, 3] }, "failed_sync_ppm": 25000, "room_bytes": null },
            "until": { "kind": "after", "ms": 7 } }"#;
        let fault: Fault = serde_json::from_str(json).unwrap();
        assert_eq!(
            fault.to_string(),
            "at synced number 3 of n2, not before 40 ms: failing n1 n3, failed sync 2.5 %, for 7 ms"
        );
    }
}
