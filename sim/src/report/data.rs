//! The data of a report: everything that the page shows, as plain serialisable values.
//!
//! It is computed from the plan, the trace and the clients' history only, so it can also be computed from a saved
//! trace. Times are microseconds since the start of the run.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;
use sisyphus_checker::{
    check::{Contradiction, Verdict, check},
    history::{Event, History},
};

use super::{
    descriptions::{self, OracleDescription},
    evidence::{FailedRun, KeyEvent, SequenceStep, key_events, sequence},
    lanes::{NodeLane, lanes_by_group},
    likelihood::Likelihood,
    linearization,
    messages::messages,
    operations::{ClientOperation, operations},
    row_limit::{ROWS_MAX, select_rows},
    script, side,
    trace_event::{TraceEvent, failed_group, readable},
};
use crate::{
    plan::{Fault, Plan},
    side_run::SidePlan,
    trace::EventSource,
};

/// The maximum number of placements that the linearizability checker tries per key.
const STEPS_MAX: u64 = 500_000;

/// The plan of a run.
#[derive(Clone, Copy)]
pub(super) enum ReportedPlan<'a> {
    /// That of a cluster.
    Cluster(&'a Plan),
    /// That of a side run.
    Side(&'a SidePlan),
}

/// A finished run, the input of a report.
pub(super) struct FinishedRun<'a> {
    /// The plan.
    pub plan: ReportedPlan<'a>,
    /// The lines of the trace.
    pub lines: &'a [String],
    /// The clients' history; may be empty.
    pub history: &'a [Event],
    /// The oracle and its message, if the run failed.
    pub violation: Option<(&'a str, &'a str)>,
    /// The seed or path that denotes the plan on the command line.
    pub name: &'a str,
}

/// The data of a report.
#[derive(Debug, Serialize)]
pub(super) struct ReportData {
    /// The plan's seed, as text: JavaScript rounds large numbers.
    pub seed: String,
    /// The result and its explanation.
    pub result: RunResult,
    /// Suggested commands: (purpose, command).
    pub commands: Vec<(&'static str, String)>,
    /// Another report about the same failure: (description, file).
    pub other_page: Option<(&'static str, &'static str)>,
    /// The main settings of the plan: (name, value).
    pub settings: Vec<(String, String)>,
    /// The plan's faults, in its order.
    pub faults: Vec<PlannedFault>,
    /// The injected faults, ordered by time.
    pub injected: Vec<InjectedFault>,
    /// The Raft group whose progress, messages and events are shown, if the run has several.
    pub group: Option<u64>,
    /// The nodes.
    pub lanes: Vec<NodeLane>,
    /// The client operations.
    pub operations: Vec<ClientOperation>,
    /// Messages: (from, to, sent, received or -1, kind as an index into `names`, row of the sending).
    pub messages: Vec<(u64, u64, u64, i64, usize, i64)>,
    /// The names of message kinds and events, which other fields refer to by index.
    pub names: Vec<String>,
    /// The rows of the event table.
    pub rows: Vec<Row>,
    /// Descriptions of the events that the table omits.
    pub omitted: Vec<String>,
    /// The end of the run.
    pub end: u64,
    /// The time at which all faults had ended, if the run got that far.
    pub healed: Option<u64>,
    /// The likelihood of the failure over time, if it was measured.
    pub likelihood: Option<Likelihood>,
}

/// The result of a run and, if it failed, the explanation.
#[derive(Debug, Serialize)]
pub(super) struct RunResult {
    /// True if an oracle reported a violation.
    pub failed: bool,
    /// The oracle's short name.
    pub oracle: String,
    /// The property's name.
    pub title: &'static str,
    /// The property.
    pub property: &'static str,
    /// The publication or document that defines the property.
    pub reference: &'static str,
    /// The first line of the oracle's message, which names the first wrong answer or event.
    pub headline: String,
    /// The oracle's message.
    pub message: String,
    /// The time of the violation.
    pub us: u64,
    /// The events that explain the violation.
    pub key_events: Vec<KeyEvent>,
    /// The key events among the faults, restarts and elections around them.
    pub sequence: Vec<SequenceStep>,
}

/// A fault of the plan as text.
#[derive(Debug, Serialize)]
pub(super) struct PlannedFault {
    /// The short name.
    pub name: String,
    /// The description.
    pub description: String,
    /// The trigger.
    pub when: String,
    /// The duration.
    pub until: String,
}

/// A fault that was injected.
#[derive(Debug, Serialize)]
pub(super) struct InjectedFault {
    /// Its index in the plan.
    pub index: u64,
    /// The affected nodes.
    pub nodes: Vec<u64>,
    /// The start.
    pub from: u64,
    /// The end.
    pub to: u64,
    /// The kind, as in the plan's JSON.
    pub kind: String,
    /// The short name.
    pub name: String,
    /// The description.
    pub description: String,
}

/// A row of the event table: (time, source, event as an index into `names`, text).
#[derive(Debug, Serialize)]
pub(super) struct Row(u64, String, usize, String);

/// Computes the report data of a run.
pub(super) fn collect(run: &FinishedRun<'_>) -> ReportData {
    let events = run.lines.iter().filter_map(|line| TraceEvent::parse(line));
    let mut events = Vec::from_iter(events);
    let end = events.last().map_or(0, |event| event.us);
    let group = failed_group(&events);
    let (seed, settings, cluster) = match run.plan {
        ReportedPlan::Cluster(plan) => {
            let settings = descriptions::settings(plan).into_iter();
            let settings = settings.map(|(name, value)| (name.to_owned(), value));
            (plan.seed, settings.collect(), Some(plan))
        }
        ReportedPlan::Side(plan) => (plan.seed(), side::settings(plan), None),
    };
    let nodes = cluster.map_or(0, |plan| plan.nodes);
    let lanes = lanes_by_group(&events, group, nodes, end);
    events.retain(|event| event.concerns(group));
    let mut operations = operations(&events, run.history);
    let not_linearizable = linearize(run.history, &mut operations);
    let mut result = result(run, &events, &lanes, &operations, not_linearizable.as_ref());
    let commands = commands(run.name, result.failed, cluster.is_some());
    let mut faults = Vec::new();
    if let Some(plan) = cluster {
        script::add_script(plan, &mut operations, end);
        faults.extend(plan.faults.iter().map(|fault| planned(plan, fault)));
    }
    result.sequence.extend(script::steps(&operations));
    result.sequence.sort_by_key(|step| step.us);
    let failed_us = if result.failed { result.us } else { end };
    let (kept, omitted) = select_rows(&events, failed_us, ROWS_MAX);
    let mut names = Names::default();
    let healed = events.iter().find(|event| event.name == "liveness");
    ReportData {
        seed: seed.to_string(),
        commands,
        other_page: None,
        settings,
        faults,
        injected: injected(&events, end),
        messages: message_rows(&events, &kept, &mut names),
        rows: kept
            .iter()
            .map(|at| row(&events[*at], &mut names))
            .collect(),
        names: names.list,
        healed: healed.map(|event| event.us),
        result,
        group: cluster.filter(|plan| plan.shards > 1).map(|_| group),
        lanes,
        operations,
        omitted,
        end,
        likelihood: None,
    }
}

/// Sets linearization points, marks illegal operations, and returns the checker's violation if there is one.
fn linearize(events: &[Event], operations: &mut [ClientOperation]) -> Option<Contradiction> {
    let history = History::pair(events.iter().cloned()).ok()?;
    let violation = match check(&history, STEPS_MAX).verdict {
        Verdict::Violation(violation) => Some(*violation),
        Verdict::Linearizable | Verdict::Undecided(_) => None,
    };
    linearization::mark_illegal(operations);
    if let Some(violation) = &violation
        && let Ok(at) = operations.binary_search_by_key(&violation.last().id, |op| op.op)
    {
        operations[at].illegal = true;
    }
    linearization::set_points(operations, &history);
    violation
}

fn result(
    run: &FinishedRun<'_>,
    events: &[TraceEvent],
    lanes: &[NodeLane],
    operations: &[ClientOperation],
    not_linearizable: Option<&Contradiction>,
) -> RunResult {
    let (oracle, message) = run.violation.unwrap_or_default();
    let violation_at = events.iter().position(|event| event.name == "violation");
    let violation_at = violation_at.unwrap_or(events.len());
    let failed_run = FailedRun {
        events,
        violation_at,
        oracle,
        message,
        lanes,
        operations,
        not_linearizable,
    };
    let failed = run.violation.is_some();
    let key_events = match failed {
        true => key_events(&failed_run),
        false => Vec::new(),
    };
    let contradicting = key_events.iter().filter(|event| event.contradicts);
    let reported = events.get(violation_at).or(events.last());
    let OracleDescription {
        title,
        property,
        reference,
    } = descriptions::oracle(oracle);
    let mut shown = readable(message);
    if shown.starts_with("panicked at") {
        // The reason is on the line after the place.
        shown = shown.replacen(":\n", ": ", 1);
    }
    RunResult {
        failed,
        oracle: oracle.to_owned(),
        title,
        property,
        reference,
        headline: shown.lines().next().unwrap_or_default().to_owned(),
        message: shown,
        // A violation found at the end of the run occurred at the later of the contradicting events.
        us: contradicting
            .map(|event| event.us)
            .max()
            .unwrap_or(reported.map_or(0, |event| event.us)),
        sequence: sequence(&failed_run, &key_events),
        key_events,
    }
}

fn commands(name: &str, has_failed: bool, is_cluster: bool) -> Vec<(&'static str, String)> {
    let mut commands = vec![
        ("Run again", format!("cargo sim replay {name}")),
        (
            "Print all events",
            format!("cargo sim replay {name} --trace"),
        ),
    ];
    if has_failed {
        commands.push(("Shrink the plan", format!("cargo sim shrink {name}")));
    }
    if has_failed && is_cluster {
        commands.push((
            "Estimate when the failure became inevitable",
            format!("cargo sim report {name} --likelihood"),
        ));
    }
    commands
}

fn planned(plan: &Plan, fault: &Fault) -> PlannedFault {
    let what = serde_json::to_value(&fault.what).expect("a fault is plain data");
    let (name, mut description) = descriptions::fault(&what);
    let group = plan.group(fault.shard);
    if group.0 > 0 {
        description += &format!(", in {group}");
    }
    PlannedFault {
        name,
        description,
        when: fault.when.to_string(),
        until: fault.until.to_string(),
    }
}

/// The injected faults, each until it was reverted or the run ended.
fn injected(events: &[TraceEvent], end: u64) -> Vec<InjectedFault> {
    let mut injected: Vec<InjectedFault> = Vec::new();
    for event in events {
        let index = event.number("place").unwrap_or(u64::MAX);
        match event.name.as_str() {
            "fault" => {
                let what = &event.detail["what"];
                let (name, description) = descriptions::fault(what);
                let nodes = event.detail["nodes"].as_array().into_iter().flatten();
                injected.push(InjectedFault {
                    index,
                    nodes: nodes.filter_map(Value::as_u64).collect(),
                    from: event.us,
                    to: end,
                    kind: what["kind"].as_str().unwrap_or("fault").to_owned(),
                    name,
                    description,
                });
            }
            "fault-ended" => {
                let mut latest = injected.iter_mut().rev();
                if let Some(fault) = latest.find(|fault| fault.index == index) {
                    fault.to = event.us;
                }
            }
            _ => {}
        }
    }
    injected
}

/// Messages whose sending has a row in the event table, with one element for each arrival.
fn message_rows(
    events: &[TraceEvent],
    kept: &[usize],
    names: &mut Names,
) -> Vec<(u64, u64, u64, i64, usize, i64)> {
    let mut out = Vec::new();
    for message in messages(events) {
        let Ok(row) = kept.binary_search(&message.event) else {
            continue;
        };
        let kind = names.index(&message.kind);
        let arrivals = match message.arrivals.is_empty() {
            true => vec![-1],
            false => message.arrivals.iter().map(|us| *us as i64).collect(),
        };
        let (from, to, sent) = (message.from, message.to, message.sent);
        out.extend(
            arrivals
                .into_iter()
                .map(|received| (from, to, sent, received, kind, row as i64)),
        );
    }
    out
}

fn row(event: &TraceEvent, names: &mut Names) -> Row {
    let text = match (event.name.as_str(), event.source) {
        ("fault" | "fault-ended", EventSource::World) => {
            descriptions::fault(&event.detail["what"]).1
        }
        _ => event.text(),
    };
    let name = names.index(&event.name);
    Row(event.us, event.source.to_string(), name, text)
}

/// Repeated names, stored once and referred to by index.
#[derive(Default)]
struct Names {
    list: Vec<String>,
    indexes: BTreeMap<String, usize>,
}

impl Names {
    fn index(&mut self, name: &str) -> usize {
        if let Some(index) = self.indexes.get(name) {
            return *index;
        }
        let index = self.list.len();
        self.list.push(name.to_owned());
        self.indexes.insert(name.to_owned(), index);
        index
    }
}
