//! The answer as JSON.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::{
    check::{Contradiction, Report, Verdict},
    history::{History, Operation, Text},
};

/// Converts the report on a history.
pub(super) fn report(history: &History, report: &Report) -> Value {
    let names = |keys: &[Bytes]| keys.iter().map(text).collect::<Vec<_>>();
    let mut value = json!({
        "verdict": match report.verdict {
            Verdict::Linearizable => "linearizable",
            Verdict::Violation(_) => "violation",
            Verdict::Undecided(_) => "undecided",
        },
        "keys": report.keys,
        "operations": report.operations,
        "operations_without_effect": history.failed,
        "keys_proved_by_revisions": report.by_witness,
        "keys_proved_by_zones": report.by_zones,
        "search_steps": report.steps,
        "violated_keys": names(&report.violated),
        "undecided_keys": names(&report.undecided),
        "notes": [],
    });
    match &report.verdict {
        Verdict::Linearizable => {}
        Verdict::Violation(found) => value["violation"] = violation(found),
        Verdict::Undecided(undecided) => {
            value["key"] = text(&undecided.key);
            value["reason"] = undecided.to_string().into();
        }
    }
    value
}

fn violation(violation: &Contradiction) -> Value {
    let operations = violation.operations.iter();
    json!({
        "key": text(&violation.key),
        "op": violation.last().id,
        "operation": violation.last().to_string(),
        "headline": violation.headline(),
        "reason": violation.reason,
        "contradiction": operations.map(operation).collect::<Vec<_>>(),
    })
}

fn operation(operation: &Operation) -> Value {
    json!({
        "op": operation.id,
        "process": operation.process,
        "invoked_us": operation.invoked_us,
        "completed_us": operation.completed_us(),
        "operation": operation.to_string(),
    })
}

fn text(bytes: &Bytes) -> Value {
    serde_json::to_value(Text(bytes)).expect("bytes are plain data")
}
