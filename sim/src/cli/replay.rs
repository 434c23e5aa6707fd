//! `cargo sim replay`: runs one seed or plan again.

use std::process::ExitCode;

use super::plan_choice::PlanChoice;
use crate::{
    coverage::{MAJORITY_LOST, WRITES_LOST},
    oracle::Violation,
    output::{out, outln},
    plan::Plan,
    report::{operations_text, side_summary, summary},
    run::run,
    seed::AnyPlan,
    server_log,
    side_run::SidePlan,
    world::{OperationCounts, RunOutcome},
};

/// The page that says what a run demands.
const MANUAL: &str = "docs/simulation-plans.md";

/// The arguments of `cargo sim replay`.
#[derive(Debug, clap::Args)]
pub(super) struct ReplayArgs {
    #[command(flatten)]
    plan: PlanChoice,
    /// Print every event as one line: those of the cluster, or of a side run that fails or is selected.
    #[arg(long)]
    trace: bool,
    /// Print what the servers log, with the simulated time and the machine.
    #[arg(long)]
    log: bool,
}

/// The result of one run.
struct Replayed {
    lines: Vec<String>,
    text: String,
    violation: Option<Violation>,
}

/// Runs the plans until one fails, and prints their results.
pub(super) fn execute(args: &ReplayArgs) -> Result<ExitCode, String> {
    let plans = args.plan.load()?;
    if args.log {
        server_log::print();
    }
    for (number, plan) in plans.iter().enumerate() {
        let replayed = match plan {
            AnyPlan::Cluster(plan) => replay_cluster(plan, args.trace),
            AnyPlan::Side(plan) => replay_side(plan),
        };
        if args.trace && (number == 0 || replayed.violation.is_some()) {
            replayed.lines.iter().for_each(|line| outln!("{line}"));
        }
        out!("{}", replayed.text);
        if let Some(violation) = replayed.violation {
            return Ok(super::exit_code([violation.oracle]));
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn replay_cluster(plan: &Plan, trace: bool) -> Replayed {
    // The operations of a script are described by their events.
    let outcome = run(plan, trace || plan.script.is_some());
    let OperationCounts {
        done,
        failed,
        unknown,
    } = outcome.operations;
    let result = match &outcome.violation {
        Some(_) => summary(plan, &outcome) + &operations_text(plan, &outcome),
        None => format!(
            "seed {} passed in the cluster, {} of {} faults injected\n",
            plan.seed,
            outcome.strikes.len(),
            plan.faults.len()
        ),
    };
    let remarks = remarks(plan, &outcome);
    let text = format!(
        "{result}{remarks}client operations: {done} done, {failed} not done, {unknown} unknown\n\
         events: {}, hash {:016x}\n",
        outcome.events, outcome.hash
    );
    Replayed {
        lines: outcome.lines,
        text,
        violation: outcome.violation,
    }
}

/// Returns a line for each way in which a run has demanded less than its plan suggests.
fn remarks(plan: &Plan, outcome: &RunOutcome) -> String {
    let mut text = String::new();
    for (place, fault) in plan.faults.iter().enumerate() {
        let remark = if !outcome.strikes.iter().any(|it| it.place == place) {
            "did not strike, for lack of a trigger, a target or time"
        } else if outcome.cut_short.contains(&place) {
            "did not last: beside it, and the lasting faults before it, no intact and settled majority was left, or a link was cut"
        } else {
            continue;
        };
        text += &format!("faults[{place}] {remark}: {fault}\n");
    }
    if !plan.has_healthy_hardware() {
        text += "the plan's `link` or `disk` counts as a fault: no service was owed before the first one\n";
    }
    for loss in [WRITES_LOST, MAJORITY_LOST] {
        if outcome.coverage.runs(loss) > 0 {
            text += &format!("{loss}: from then on it owed less, see {MANUAL}#losses\n");
        }
    }
    text
}

fn replay_side(plan: &SidePlan) -> Replayed {
    let outcome = plan.run_traced();
    let (seed, subject, hash) = (plan.seed(), plan.kind().subject(), outcome.hash);
    let text = match &outcome.violation {
        Some(violation) => side_summary(plan, violation) + &format!("hash {hash:016x}\n"),
        None => format!("seed {seed} passed in the run of {subject}, hash {hash:016x}\n"),
    };
    Replayed {
        lines: outcome.lines,
        text,
        violation: outcome.violation,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Replays a plan with three nodes and these faults. Returns the output, which must say that all have struck and it has passed.
    fn pass_with(faults: &[Value]) -> String {
        let mut plans = (0..).map(Plan::draw);
        let plan = plans.find(|it| it.nodes == 3 && !it.late_founder && it.faults.is_empty());
        let plan = Plan {
            faults: serde_json::from_value(faults.into()).unwrap(),
            ..plan.unwrap()
        };
        let text = replay_cluster(&plan, false).text;
        let passed = format!("passed in the cluster, {0} of {0}", faults.len());
        assert!(text.contains(&passed), "{text}");
        text
    }

    #[test]
    fn a_lasting_fault_of_a_majority_is_reported_as_ended() {
        for (nodes, is_ended) in [(&[1][..], false), (&[1, 2], true)] {
            let text = pass_with(&[json!({
                "when": { "kind": "settled" },
                "what": { "kind": "crash", "who": { "nodes": nodes } },
                "until": { "kind": "never" },
            })]);
            assert_eq!(text.contains("faults[0] did not last"), is_ended, "{text}");
        }
    }

    #[test]
    fn a_pass_without_a_majority_says_that_less_was_owed() {
        let wipe = |node: u64| {
            json!({
                "when": { "kind": "at", "ms": 1_000 },
                "what": { "kind": "wipe", "who": { "nodes": [node] } },
                "until": { "kind": "after", "ms": 300 },
            })
        };
        assert!(!pass_with(&[wipe(1)]).contains(MAJORITY_LOST));
        assert!(pass_with(&[wipe(1), wipe(2)]).contains(MAJORITY_LOST));
    }
}
