//! The report of a failed side run: a text for the terminal, and the page with its disks and crashes.

use std::{fmt::Write, io};

use serde_json::{Value, json};

use super::{
    data::{FinishedRun, ReportedPlan, collect},
    html, save_file,
    terminal::last_events,
    trace_event::{TraceEvent, plain_text, readable},
};
use crate::{
    oracle::Violation,
    side_run::{SideKind, SidePlan},
};

/// Describes the failure in a few lines.
pub fn side_summary(plan: &SidePlan, violation: &Violation) -> String {
    let (seed, subject) = (plan.seed(), plan.kind().subject());
    let oracle = violation.oracle;
    let mut text = format!("seed {seed} FAILED, oracle {oracle}, in the run of {subject}\n");
    for line in violation.what.lines() {
        let _ = writeln!(text, "  {}", readable(line));
    }
    text
}

/// Saves the plan and its page in the directory of its seed under this name, and returns a description of the failure with the plan, the
/// last events and the command that reproduces it. If the plan cannot be saved, the description says that instead.
pub fn side_report(plan: &SidePlan, violation: &Violation, name: &str) -> String {
    save_side_report(plan, violation, name).unwrap_or_else(|error| {
        side_summary(plan, violation) + &format!("  The plan could not be saved: {error}\n")
    })
}

/// Does the same. Errors: the plan cannot be saved.
pub fn save_side_report(plan: &SidePlan, violation: &Violation, name: &str) -> io::Result<String> {
    let mut text = side_summary(plan, violation);
    for line in show_side(plan).lines() {
        let _ = writeln!(text, "    {line}");
    }
    let lines = plan.run_traced().lines;
    text += "  Last events before the violation:\n";
    for line in last_events(&lines) {
        let _ = writeln!(text, "    {line}");
    }
    let dir = plan.seed().to_string();
    let stem = format!("{}-{name}", plan.kind().name());
    let path = save_file(&dir, &format!("{stem}.json"), &plan.to_json())?;
    let page = side_html(plan, lines, violation, &path.display().to_string());
    let page = save_file(&dir, &format!("{stem}.html"), &page)?;
    let _ = writeln!(text, "  Report: {} (open it in a browser)", page.display());
    let _ = writeln!(text, "  Reproduce: cargo sim replay {}", path.display());
    if plan.kind() != SideKind::Engine {
        text += "  Add --log to see what the servers log, or --trace for all events.\n";
    }
    Ok(text)
}

/// Renders the page of a run with these lines of its trace. `name` denotes the plan on the command line.
pub fn side_html(
    plan: &SidePlan,
    mut lines: Vec<String>,
    violation: &Violation,
    name: &str,
) -> String {
    // A failed check ends the run, so the violation follows the last event.
    let last = lines.last().and_then(|line| TraceEvent::parse(line));
    let us = last.map_or(0, |event| event.us) + 1;
    let detail = json!({ "oracle": violation.oracle, "what": violation.what });
    let event = json!({ "us": us, "source": "world", "event": "violation", "detail": detail });
    lines.push(event.to_string());
    html::render(&collect(&FinishedRun {
        plan: ReportedPlan::Side(plan),
        lines: &lines,
        history: &[],
        violation: Some((violation.oracle, &violation.what)),
        name,
    }))
}

/// Returns the plan as text: one line for each field, and for each element of a list.
pub fn show_side(plan: &SidePlan) -> String {
    let lines = settings(plan).into_iter();
    (lines.map(|(name, value)| format!("{name:<10} {value}\n"))).collect()
}

/// Returns the fields of a plan, and the elements of its lists: (name, value).
pub(super) fn settings(plan: &SidePlan) -> Vec<(String, String)> {
    let json = serde_json::to_value(plan).expect("a plan is plain data");
    let mut settings = Vec::new();
    add_fields(&mut settings, &json[plan.kind().name()]);
    settings
}

fn add_fields(settings: &mut Vec<(String, String)>, object: &Value) {
    for (name, value) in object.as_object().into_iter().flatten() {
        // A scenario is an object whose only field names its kind.
        if name == "scenario"
            && let Some((kind, fields)) = value.as_object().and_then(|kinds| kinds.iter().next())
        {
            settings.push((name.clone(), kind.clone()));
            add_fields(settings, fields);
            continue;
        }
        let items = value.as_array().map(Vec::as_slice);
        for item in items.unwrap_or(std::slice::from_ref(value)) {
            settings.push((name.clone(), plain_text(&without_defaults(item))));
        }
    }
}

/// Removes the fields that are 0, false, null or empty. The number of a member stays.
fn without_defaults(value: &Value) -> Value {
    let Value::Object(fields) = value else {
        return value.clone();
    };
    let is_default = |value: &Value| {
        let is_empty = value.as_object().is_some_and(|fields| fields.is_empty());
        is_empty || value.is_null() || *value == false || *value == 0
    };
    let fields = (fields.iter()).map(|(name, value)| (name.clone(), without_defaults(value)));
    let stays = |(name, value): &(String, Value)| !is_default(value) || name == "member";
    Value::Object(fields.filter(stays).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_attempt_of_a_migration_has_a_line() {
        for plan in (0..20).map(|seed| SideKind::Migration.draw(seed)) {
            let text = show_side(&plan);
            let lines = text.lines().filter(|line| line.starts_with("attempts "));
            let expected = plan.to_json().matches("\"member\"").count();
            assert!(expected > 0);
            assert_eq!(lines.count(), expected, "{text}");
        }
    }

    #[test]
    fn an_attempt_of_the_first_member_is_shown() {
        let attempt = serde_json::json!({ "member": 0, "failed_sync_ppm": 0 });
        assert_eq!(plain_text(&without_defaults(&attempt)), "member: 0");
    }
}
