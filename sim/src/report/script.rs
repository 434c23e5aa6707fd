//! The operations of a plan with a script, such as a shrunk one. Each of them contributes to the failure, however long
//! before it, so a report shows them all.

use std::{collections::BTreeSet, fmt::Write};

use sisyphus::types::Certainty;

use super::{
    evidence::SequenceStep,
    operations::{ClientOperation, invoked, operations},
    trace_event::TraceEvent,
};
use crate::{
    plan::{Plan, Script},
    world::RunOutcome,
};

/// The most operations that are listed. A plan with more has hardly been shrunk, and the last ones are listed.
const LISTED_MAX: usize = 200;

/// The first number for operations of a script that never began. It follows those of all other operations.
const NEVER_BEGUN: u64 = 1 << 50;

/// Adds the operations of the script that never began, at their planned times or at the `end` of the run, and marks all
/// operations of the script.
pub(super) fn add_script(plan: &Plan, operations: &mut Vec<ClientOperation>, end: u64) {
    let steps = || plan.script.iter().flat_map(|script| script.steps());
    let scripted: BTreeSet<(u64, u64)> = steps()
        .map(|(client, step)| (client, step.operation))
        .collect();
    let mut missing = scripted.clone();
    // One step of a Redis client may send several commands.
    for operation in operations.iter_mut() {
        let step = (operation.client, operation.operation);
        operation.is_scripted = scripted.contains(&step);
        missing.remove(&step);
    }
    let steps = steps().filter(|(client, step)| missing.contains(&(*client, step.operation)));
    for ((client, step), op) in steps.zip(NEVER_BEGUN..) {
        let us = end.min(step.ms.saturating_mul(1_000));
        operations.push(ClientOperation {
            operation: step.operation,
            to: Some(us),
            result: Certainty::NotDone,
            response: "never began".to_owned(),
            is_scripted: true,
            ..invoked(op, client, us, format!("planned for {} ms", step.ms))
        });
    }
}

/// Returns one step for each operation of the script, at its start.
pub(super) fn steps(operations: &[ClientOperation]) -> Vec<SequenceStep> {
    let mut scripted: Vec<&ClientOperation> =
        operations.iter().filter(|op| op.is_scripted).collect();
    scripted.sort_by_key(|op| (op.from, op.client));
    let listed = &scripted[scripted.len().saturating_sub(LISTED_MAX)..];
    let step = |op: &&ClientOperation| {
        let end = match op.to {
            Some(_) if op.op >= NEVER_BEGUN => op.response.clone(),
            Some(us) => format!("{} (after {} ms)", op.response, (us - op.from) / 1_000),
            None => "still open at the end of the run".to_owned(),
        };
        SequenceStep {
            us: op.from,
            lane: format!("c{}", op.client),
            text: format!("operation {}: {} → {end}", op.operation, op.call),
            key_event: 0,
            kind: "operation",
        }
    };
    listed.iter().map(step).collect()
}

/// Lists the operations of the plan's script with their results, from a run that recorded its trace. Empty without a script.
pub fn operations_text(plan: &Plan, outcome: &RunOutcome) -> String {
    if plan.script.as_ref().is_none_or(Script::is_empty) {
        return String::new();
    }
    let lines = outcome.lines.iter();
    let events: Vec<TraceEvent> = lines.filter_map(|line| TraceEvent::parse(line)).collect();
    let mut operations = operations(&events, &outcome.history);
    add_script(
        plan,
        &mut operations,
        events.last().map_or(0, |last| last.us),
    );
    let steps = steps(&operations);
    let count = operations.iter().filter(|op| op.is_scripted).count();
    let mut text = match steps.len() == count {
        true => "  Operations:\n".to_owned(),
        false => format!("  The last {} of {} operations:\n", steps.len(), count),
    };
    for step in steps {
        let ms = step.us / 1_000;
        let _ = writeln!(text, "    {ms:>5} ms  {}, {}", step.lane, step.text);
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn operations_that_overlap_never_end_or_never_begin_are_listed() {
        let line = |ms: u64, event: &str, detail| {
            json!({ "us": ms * 1_000, "source": "c1", "event": event, "detail": detail })
                .to_string()
        };
        let begin = |ms, number: u64, text: &str| {
            let detail = json!({ "op": null, "operation": number, "text": text });
            line(ms, "invoked", detail)
        };
        let outcome = RunOutcome {
            lines: vec![
                begin(10, 1, "watch a"),
                begin(20, 2, "watch b"),
                begin(30, 3, "put a"),
                line(35, "done", json!({ "text": "written" })),
                line(
                    50,
                    "unknown",
                    json!({ "operation": 1, "text": "cancelled" }),
                ),
            ],
            ..RunOutcome::default()
        };
        let plan = Plan {
            script: serde_json::from_str(r#"{"1": "1@10 2@20 3@30 4@40"}"#).unwrap(),
            ..Plan::draw(1)
        };
        let text = operations_text(&plan, &outcome);
        for expected in [
            "operation 1: watch a → cancelled (after 40 ms)",
            "operation 2: watch b → still open",
            "operation 3: put a → written (after 5 ms)",
            "operation 4: planned for 40 ms → never began",
        ] {
            assert!(text.contains(expected), "{text}");
        }
    }
}
