//! The text report of a failed run for the terminal, and the files that are saved with it.

use std::fmt::Write;

use super::{
    html, name_of, operations_text, save, side_report, side_summary,
    trace_event::{TraceEvent, readable},
};
use crate::{plan::Plan, run::run, seed::SeedOutcome, trace::first_difference, world::RunOutcome};

/// The number of events before the violation that are printed.
const LAST_EVENTS: usize = 25;

/// Returns the full report of the run that failed in a seed, and saves its files.
pub fn seed_report(plan: &Plan, outcome: &SeedOutcome) -> String {
    match outcome.failed_side() {
        Some((side, violation)) => side_report(side, violation, "plan"),
        None => report(plan, &outcome.cluster),
    }
}

/// Describes the run that failed in a seed in a few lines. Empty if all passed.
pub fn seed_summary(plan: &Plan, outcome: &SeedOutcome) -> String {
    match outcome.failed_side() {
        Some((side, violation)) => side_summary(side, violation),
        None => summary(plan, &outcome.cluster),
    }
}

/// Runs a failed plan again with its trace enabled, saves plan, trace and HTML report, and returns a description of
/// the failure.
pub fn report(plan: &Plan, outcome: &RunOutcome) -> String {
    let again = run(plan, true);
    let mut text = summary(plan, outcome);
    // A run that did not end has no hash.
    let has_ended = outcome.events > 0 && again.events > 0;
    if has_ended && again.hash != outcome.hash {
        let _ = writeln!(
            text,
            "  A second run of the plan differs: the simulation is not deterministic (DET)."
        );
        text += &first_difference(&again.lines, &run(plan, true).lines).unwrap_or_default();
    }
    text += &operations_text(plan, &again);
    let _ = writeln!(text, "  Last events before the violation:");
    for line in last_events(&again.lines) {
        let _ = writeln!(text, "    {line}");
    }
    let (plan_json, trace) = (plan.to_json(), again.lines.join("\n") + "\n");
    let page = html(plan, &again);
    let files = [
        ("plan.json", &*plan_json),
        ("trace.jsonl", &trace),
        ("report.html", &page),
    ];
    match save(plan, &files) {
        Ok(dir) => {
            let dir = dir.display();
            let _ = writeln!(
                text,
                "  Saved to {dir}/: plan.json, trace.jsonl, report.html (open it in a browser)"
            );
        }
        Err(error) => {
            let _ = writeln!(text, "  Plan, trace and report could not be saved: {error}");
        }
    }
    let _ = writeln!(
        text,
        "  Reproduce: cargo sim replay {} --trace",
        name_of(plan)
    );
    text
}

/// Describes the failure in a few lines. Empty if the run passed.
pub fn summary(plan: &Plan, outcome: &RunOutcome) -> String {
    let Some(violation) = &outcome.violation else {
        return String::new();
    };
    let mut text = format!("seed {} FAILED, oracle {}\n", plan.seed, violation.oracle);
    for line in violation.what.lines() {
        let _ = writeln!(text, "  {}", readable(line));
    }
    let _ = writeln!(
        text,
        "  {} nodes, {} clients, {} of {} faults injected, {} ms simulated",
        plan.nodes,
        plan.clients().len(),
        outcome.strikes.len(),
        plan.faults.len(),
        outcome.simulated_ms,
    );
    text
}

/// Describes the last events before the violation, without heartbeats, receipts and disk events.
pub(super) fn last_events(lines: &[String]) -> Vec<String> {
    const SKIPPED: [&str; 5] = ["received", "wrote", "syncing", "synced", "renamed"];
    let end = lines.iter().position(|line| line.contains("\"violation\""));
    let before = lines[..end.unwrap_or(lines.len())].iter().rev();
    let events = before.filter_map(|line| TraceEvent::parse(line));
    let is_shown = |event: &TraceEvent| {
        !SKIPPED.contains(&&*event.name) && !event.str("kind").contains("heartbeat")
    };
    let describe = |event: TraceEvent| {
        let group = event.number("shard").map(|shard| format!(" in s{shard}"));
        let ms = event.us as f64 / 1e3;
        let group = group.unwrap_or_default();
        let source = event.source;
        let name = &event.name;
        format!("{ms:.3} ms  {source}{group}, {name}: {}", event.text())
    };
    let mut shown = Vec::from_iter(events.filter(is_shown).take(LAST_EVENTS).map(describe));
    shown.reverse();
    shown
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::Violation;

    #[test]
    fn a_summary_shortens_padding_and_keeps_ranges() {
        let outcome = RunOutcome {
            violation: Some(Violation::new("API", "v1....... is not in 1..=4 or 5..9")),
            ..RunOutcome::default()
        };
        let text = summary(&Plan::draw(1), &outcome);
        assert_eq!(text.lines().nth(1), Some("  v1… is not in 1..=4 or 5..9"));
    }
}
