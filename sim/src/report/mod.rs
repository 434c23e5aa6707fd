//! Failure reports: a summary for the terminal, and an HTML page with a timeline of the run.
//!
//! A failed run is repeated with its trace enabled. The page shows the violated property, the events that
//! contradict each other, the actions of each node and client around them, and optionally an estimate of when the
//! failure became inevitable. It is written for readers who do not know the code.
//!
//! ```text
//!   plan ───┐
//!   trace   ├──► data ──────────────────────────────────► html ──► report.html
//!   history ┘    trace_event: the parsed trace            the page of the checker,
//!                lanes: role, term, progress and syncs    with the data as JSON
//!                messages: sent messages and arrivals
//!                operations, linearization: client operations
//!                script: the operations of a shrunk plan
//!                evidence: the events behind the violation
//!                row_limit: the events that a large page omits
//!                descriptions: oracles, faults and plans as text
//!                likelihood: repeated runs that diverge at one moment
//! ```
//!
//! Invariants:
//! 1. The page is one file and loads nothing: no network, fonts or libraries.
//! 2. It depends on the plan, the trace and the history only. Two reports of a plan are equal.
//! 3. It is smaller than 5 MB and lists what it omits.
//! 4. Trace data cannot become markup: it is embedded as JSON without `<`, and the script inserts text only.
//! 5. Unknown faults and oracles are shown by name, not omitted.
//! 6. Every operation of a shrunk plan has a bar in its client's lane, even if it never began or never ended.
//!
//! A failed side run has the same page, with a lane for each of its disks ([`side`]).
//!
//! Left out: arrows for snapshot chunks (their arrival is not an event); the reason why a message was lost; the
//! moment at which a leader steps down without contact to a newer one.

mod data;
mod deployments;
mod descriptions;
mod disasters;
mod evidence;
mod html;
mod lanes;
mod likelihood;
mod linearization;
mod messages;
mod operations;
mod row_limit;
mod script;
mod side;
mod terminal;
mod trace_event;

#[cfg(test)]
mod tests;

use std::{io, path::PathBuf};

pub use likelihood::{Likelihood, LikelihoodPoint, likelihood};
pub use script::operations_text;
pub use side::{save_side_report, show_side, side_html, side_report, side_summary};
pub use terminal::{report, seed_report, seed_summary, summary};

use crate::{files, plan::Plan, run::run, world::RunOutcome};
use data::{FinishedRun, ReportData, ReportedPlan};

/// The report of a run. After shrinking it is that of the small plan, and [`ORIGINAL_PAGE`] that of the original one.
const PAGE: &str = "report.html";
const ORIGINAL_PAGE: &str = "original.html";

/// The shrunk plan.
const SHRUNK_PLAN: &str = "min.json";

/// The directory for failures, with one subdirectory per seed, relative to the repository or the current directory.
const DIR: &str = "target/sim";

/// A file that marks a repository.
const MARK: &str = "Cargo.lock";

/// Renders the HTML report of a run that recorded its trace.
pub fn html(plan: &Plan, outcome: &RunOutcome) -> String {
    html::render(&report_data(plan, outcome, &name_of(plan)))
}

/// Runs `plan` and saves its HTML report. Returns the path of the report and the outcome of the run.
///
/// `name` is the seed or path that denotes the plan on the command line. With `jobs`, the likelihood of the failure
/// is estimated on that many threads.
pub fn create_report(
    plan: &Plan,
    name: &str,
    jobs: Option<usize>,
) -> io::Result<(PathBuf, RunOutcome)> {
    let outcome = run(plan, true);
    let mut data = report_data(plan, &outcome, name);
    let failed = jobs.zip(outcome.violation.as_ref());
    data.likelihood = failed.map(|(jobs, violation)| {
        let end_ms = data.result.us.div_ceil(1_000);
        likelihood(plan, violation.oracle, end_ms, jobs)
    });
    let dir = save(plan, &[(PAGE, &html::render(&data))])?;
    Ok((dir.join(PAGE), outcome))
}

/// Saves a shrunk plan, its report, and the report of the original plan; the reports link to each other. Returns the
/// directory. `name` is the seed or path that denotes the original plan on the command line.
pub fn save_shrunk(plan: &Plan, name: &str, shrunk: &Plan) -> io::Result<PathBuf> {
    let page = |plan: &Plan, name: &str, text, file| {
        let mut data = report_data(plan, &run(plan, true), name);
        data.other_page = Some((text, file));
        html::render(&data)
    };
    let shrunk_name = format!("{DIR}/{}/{SHRUNK_PLAN}", plan.seed);
    let shrunk_page = page(
        shrunk,
        &shrunk_name,
        "Report of the original run, before shrinking",
        ORIGINAL_PAGE,
    );
    let original_page = page(plan, name, "Report of the shrunk run", PAGE);
    let files = [
        (SHRUNK_PLAN, &*shrunk.to_json()),
        (PAGE, &shrunk_page),
        (ORIGINAL_PAGE, &original_page),
    ];
    save(plan, &files)
}

fn report_data(plan: &Plan, outcome: &RunOutcome, name: &str) -> ReportData {
    let violation = outcome.violation.as_ref();
    data::collect(&FinishedRun {
        plan: ReportedPlan::Cluster(plan),
        lines: &outcome.lines,
        history: &outcome.history,
        violation: violation.map(|violation| (violation.oracle, violation.what.as_str())),
        name,
    })
}

/// The argument that denotes the plan on the command line: its seed if the seed draws this plan, else its file.
fn name_of(plan: &Plan) -> String {
    match *plan == Plan::draw(plan.seed) {
        true => plan.seed.to_string(),
        false => format!("{DIR}/{}/plan.json", plan.seed),
    }
}

/// Writes files into the directory of a plan. Returns the directory, relative to the repository.
fn save(plan: &Plan, files: &[(&str, &str)]) -> io::Result<PathBuf> {
    let name = plan.seed.to_string();
    for (file, text) in files {
        save_file(&name, file, text)?;
    }
    Ok(PathBuf::from(DIR).join(name))
}

/// Writes a file into a subdirectory for failures. Returns its path, relative to the repository.
fn save_file(name: &str, file: &str, text: &str) -> io::Result<PathBuf> {
    let dir = PathBuf::from(DIR).join(name);
    let here = std::env::current_dir()?;
    let repository = here.ancestors().find(|above| above.join(MARK).exists());
    let path = repository.unwrap_or(&here).join(&dir);
    files::write(&path.join(file), text.as_bytes()).map_err(io::Error::other)?;
    Ok(dir.join(file))
}
