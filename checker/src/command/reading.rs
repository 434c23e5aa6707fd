//! The account of how a file was read: the model, the reason for it, and the events that were read and ignored.

use serde_json::{Value, json};
use sisyphus_input::count_of;

use crate::{input::FileFacts, models::SystemKind};

/// The greatest number of clients' names that the text lists.
const NAMES_MAX: usize = 12;

/// Returns the note on the marks of unrecorded writes; `None` if there are none.
pub(super) fn unjudged(facts: &FileFacts) -> Option<String> {
    let marks = count_of(facts.unrecorded.len(), "unrecorded write");
    let keys = count_of(facts.unjudged.keys, "key");
    let operations = count_of(facts.unjudged.operations, "later operation");
    (!facts.unrecorded.is_empty()).then(|| {
        format!("The recorder has marked {marks}. The verdict leaves out {operations} on {keys}.")
    })
}

/// Returns the account as JSON. Its field `summary` is the text for people. `failed` operations had no effect.
pub(super) fn account(system: SystemKind, reason: &str, facts: &FileFacts, failed: usize) -> Value {
    let ignored = [
        (2 * failed, "of operations without effect"),
        (facts.faults.len(), "of the nemesis"),
        (facts.idle_reports, "of processes without an operation"),
    ];
    let count: usize = ignored.iter().map(|(count, _)| count).sum();
    let (model, events) = (system.name(), facts.events);
    let read = count_of(events, "event");
    let mut summary = format!("model: {model} ({reason}); {read} read, {count} ignored");
    let kinds = ignored.iter().filter(|(count, _)| *count > 0);
    let kinds: Vec<String> = kinds
        .map(|(count, kind)| format!("{count} {kind}"))
        .collect();
    if !kinds.is_empty() {
        summary += &format!(" ({})", kinds.join(", "));
    }
    if facts.other_lines > 0 {
        summary += &format!("; {} without an event", count_of(facts.other_lines, "line"));
    }
    if !facts.unread_fields.is_empty() {
        let names = facts.unread_fields.iter().map(|name| format!("{name:?}"));
        summary += &format!("; fields not read: {}", Vec::from_iter(names).join(", "));
    }
    if facts.is_independent {
        summary += "; values are pairs [key value]";
    }
    for (name, number) in facts.names.numbers.iter().take(NAMES_MAX) {
        summary += &format!("; process {number} is {name:?}");
    }
    json!({
        "summary": summary,
        "model": model,
        "model_reason": reason,
        "events_read": events,
        "events_ignored": count,
        "other_lines": facts.other_lines,
        "unread_fields": facts.unread_fields,
        "unjudged_keys": facts.unjudged.keys,
        "unjudged_operations": facts.unjudged.operations,
        "independent_keys": facts.is_independent,
        "named_processes": facts.names.numbers,
    })
}
