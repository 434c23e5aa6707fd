//! `cargo sim replay`: runs one seed or plan again.

use std::{io::Write, process::ExitCode};

use super::side::SideArgs;
use crate::{
    oracle::Violation,
    plan::Plan,
    report::{operations_text, side_summary, summary},
    run::run,
    seed::AnyPlan,
    side_run::SidePlan,
    world::OperationCounts,
};

/// The arguments of `cargo sim replay`.
#[derive(Debug, clap::Args)]
pub(super) struct ReplayArgs {
    /// Seed, or path of a saved plan of any kind.
    plan: String,
    /// Print every event as one line: those of the cluster, or of a side run that fails or is selected.
    #[arg(long)]
    trace: bool,
    #[command(flatten)]
    side: SideArgs,
}

/// The result of one run.
struct Replayed {
    lines: Vec<String>,
    text: String,
    violation: Option<Violation>,
}

/// Runs the plans until one fails, and prints their results.
pub(super) fn execute(args: &ReplayArgs) -> Result<ExitCode, String> {
    let plans = match (args.side.kind(), args.plan.parse()) {
        (Some(kind), Ok(seed)) => vec![kind.draw(seed).into()],
        _ => super::load_plans(&args.plan)?,
    };
    let mut out = std::io::stdout().lock();
    for (number, plan) in plans.iter().enumerate() {
        let replayed = match plan {
            AnyPlan::Cluster(plan) => replay_cluster(plan, args.trace),
            AnyPlan::Side(plan) => replay_side(plan),
        };
        // The reader may close the pipe early; the exit code still reports the result.
        if args.trace && (number == 0 || replayed.violation.is_some()) {
            let _ = (replayed.lines.iter()).try_for_each(|line| writeln!(out, "{line}"));
        }
        let _ = write!(out, "{}", replayed.text);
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
        None => format!("seed {} passed in the cluster\n", plan.seed),
    };
    let text = format!(
        "{result}client operations: {done} done, {failed} not done, {unknown} unknown\n\
         events: {}, hash {:016x}\n",
        outcome.events, outcome.hash
    );
    Replayed {
        lines: outcome.lines,
        text,
        violation: outcome.violation,
    }
}

fn replay_side(plan: &SidePlan) -> Replayed {
    let outcome = plan.run();
    let (seed, subject, hash) = (plan.seed(), plan.kind().subject(), outcome.hash);
    let text = match &outcome.violation {
        Some(violation) => side_summary(plan, violation),
        None => format!("seed {seed} passed in the run of {subject}, hash {hash:016x}\n"),
    };
    Replayed {
        lines: outcome.lines,
        text,
        violation: outcome.violation,
    }
}
