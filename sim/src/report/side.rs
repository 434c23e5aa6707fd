//! The report of a failed side run. It is text only: such a run has no timeline of nodes and clients.

use std::{fmt::Write, io};

use serde_json::Value;

use super::{save_file, trace_event::plain_text};
use crate::{oracle::Violation, side_run::SidePlan};

/// The number of events before the violation that are printed.
const LAST_EVENTS: usize = 25;

/// Describes the failure in a few lines.
pub fn side_summary(plan: &SidePlan, violation: &Violation) -> String {
    let (seed, subject) = (plan.seed(), plan.kind().subject());
    let oracle = violation.oracle;
    let mut text = format!("seed {seed} FAILED, oracle {oracle}, in the run of {subject}\n");
    for line in violation.what.lines() {
        let _ = writeln!(text, "  {line}");
    }
    text
}

/// Saves the plan in the directory of its seed under this name, and returns a description of the failure with the plan, the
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
    let lines = plan.run().lines;
    if !lines.is_empty() {
        text += "  Last events:\n";
    }
    for line in &lines[lines.len().saturating_sub(LAST_EVENTS)..] {
        let _ = writeln!(text, "    {line}");
    }
    let file = format!("{}-{name}.json", plan.kind().name());
    let path = save_file(&plan.seed().to_string(), &file, &plan.to_json())?;
    Ok(text + &format!("  Reproduce: cargo sim replay {}\n", path.display()))
}

/// Returns the plan as text: one line for each field, and for each element of a list.
pub fn show_side(plan: &SidePlan) -> String {
    let json = serde_json::to_value(plan).expect("a plan is plain data");
    let fields = json[plan.kind().name()].as_object().into_iter().flatten();
    let mut text = String::new();
    for (name, value) in fields {
        let items = value.as_array().map(Vec::as_slice);
        for item in items.unwrap_or(std::slice::from_ref(value)) {
            let _ = writeln!(text, "{name:<10} {}", plain_text(&without_defaults(item)));
        }
    }
    text
}

/// Removes the fields that are 0, false, null or empty.
fn without_defaults(value: &Value) -> Value {
    let Value::Object(fields) = value else {
        return value.clone();
    };
    let is_default = |value: &Value| {
        let is_empty = value.as_object().is_some_and(|fields| fields.is_empty());
        is_empty || value.is_null() || *value == false || *value == 0
    };
    let fields = (fields.iter()).map(|(name, value)| (name.clone(), without_defaults(value)));
    Value::Object(fields.filter(|(_, value)| !is_default(value)).collect())
}
