//! The key events among the faults, restarts and elections around them, as a chronological list.

use serde::Serialize;

use super::{FailedRun, KeyEvent};
use crate::report::{descriptions, trace_event::TraceEvent};

/// The maximum number of steps beside the key events.
const CONTEXT_STEPS_MAX: usize = 14;

/// The events at which a fault takes effect, if that is later than its beginning.
const STRIKES: [&str; 4] = [
    "value-falsified",
    "disk-rolled-back",
    "clone-started",
    "foreign-cluster",
];

/// One step of the sequence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(in crate::report) struct SequenceStep {
    /// The time in microseconds.
    pub us: u64,
    /// The lane on which it happened.
    pub lane: String,
    /// The description.
    pub text: String,
    /// The number of the key event, counted from 1; 0 if it is none.
    pub key_event: usize,
    /// The kind of step, which selects its colour: `fault`, `process`, `leader`, `operation` or `key-event`.
    pub kind: &'static str,
}

/// Returns the key events, and the faults, restarts and elections from shortly before the first of them to the
/// last. The last fault is always among them, because it is the probable cause.
pub(in crate::report) fn sequence(
    run: &FailedRun<'_>,
    key_events: &[KeyEvent],
) -> Vec<SequenceStep> {
    let (Some(first), Some(last)) = (key_events.first(), key_events.last()) else {
        return Vec::new();
    };
    let from = first.us.saturating_sub((last.us - first.us).max(200_000));
    let nearby = run
        .events
        .iter()
        .filter(|event| (from..=last.us).contains(&event.us));
    let is_key_event = |step: &SequenceStep| {
        key_events
            .iter()
            .any(|key_event| (key_event.us, &key_event.lane) == (step.us, &step.lane))
    };
    let mut steps: Vec<SequenceStep> = nearby
        .filter_map(context_step)
        .filter(|step| !is_key_event(step))
        .collect();
    if steps.len() > CONTEXT_STEPS_MAX && !matches!(run.oracle, "AUD" | "SNAP" | "PAN") {
        // Compactions are frequent, and would displace the faults and elections.
        steps.retain(|step| !step.text.contains(".table"));
    }
    let surplus = steps.len().saturating_sub(CONTEXT_STEPS_MAX);
    steps.drain(..surplus);
    let is_cause = |event: &&TraceEvent| {
        event.us <= last.us && (event.name == "fault" || STRIKES.contains(&&*event.name))
    };
    let cause = run.events.iter().rfind(is_cause).and_then(context_step);
    let cause = cause.filter(|cause| !steps.contains(cause) && !is_key_event(cause));
    steps.extend(cause);
    let numbered = key_events.iter().zip(1..);
    steps.extend(numbered.map(|(key_event, number)| SequenceStep {
        us: key_event.us,
        lane: key_event.lane.clone(),
        text: key_event.text.clone(),
        key_event: number,
        kind: "key-event",
    }));
    steps.sort_by_key(|step| (step.us, step.key_event));
    steps
}

/// The step for a fault, restart, election or storage event; `None` for all other events.
fn context_step(event: &TraceEvent) -> Option<SequenceStep> {
    let source = event.source;
    let (kind, text) = match event.name.as_str() {
        "fault" => ("fault", descriptions::fault(&event.detail["what"]).1),
        "fault-ended" => {
            let (name, _) = descriptions::fault(&event.detail["what"]);
            ("fault", format!("fault ends: {name}"))
        }
        name if STRIKES.contains(&name) => ("fault", event.text()),
        "stopped" => ("process", format!("{source} stops")),
        "started" => ("process", format!("{source} restarts")),
        "leader" => ("leader", format!("{source} {}", event.text())),
        "disk-corrupted" => ("process", format!("disk corrupted: {}", event.text())),
        "disk-wiped" | "data-unusable" | "member-added" | "member-removed" | "member-replaced" => {
            ("process", event.text())
        }
        "liveness" => ("fault", "all faults have ended".to_owned()),
        "created" if event.str("path").ends_with(".table") => {
            ("process", format!("{source} creates {}", event.str("path")))
        }
        "removed" if event.str("path").ends_with(".table") => (
            "process",
            format!("{source} removes {} after compaction", event.str("path")),
        ),
        "installed" => ("process", format!("{source} installs {}", event.text())),
        _ => return None,
    };
    let nodes = event.detail["nodes"].as_array().filter(|_| kind == "fault");
    let lane = match nodes.and_then(|nodes| nodes.first()) {
        Some(node) => format!("n{node}"),
        None => source.to_string(),
    };
    Some(SequenceStep {
        us: event.us,
        lane,
        text,
        key_event: 0,
        kind,
    })
}
