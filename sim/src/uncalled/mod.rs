//! The functions of the server that no seed calls: `cargo sim uncalled`.
//!
//! Passing seeds say nothing about code that they never run. So the simulator is built a second time, with LLVM's counters
//! in the packages of this repository, and runs a range of seeds. Each function that was compiled in and never called needs a
//! reason in `sim/uncalled.toml`.
//!
//! * [`instrumented`] builds and runs that program, and exports its counters.
//! * [`functions`] turns the counters into the functions of the source text.
//! * [`reasons`]: the file of reasons.
//! * [`compiled_out`] counts the lines that the simulator does not even contain.
//!
//! # Left out
//! Branches and lines within a function. A function also counts as called if the simulator calls it, not the server.

mod compiled_out;
mod functions;
mod instrumented;
mod reasons;

use std::{
    fmt::Write,
    ops::Range,
    path::{Path, PathBuf},
};

use crate::files;
use compiled_out::LineCounts;
use functions::SourceFunction;
use instrumented::InstrumentedSim;
use reasons::Reasons;

/// The file of reasons, relative to the repository.
const REASONS: &str = "sim/uncalled.toml";

/// The options of a measurement.
#[derive(Clone, Debug)]
pub struct UncalledOptions {
    /// The repository.
    pub root: PathBuf,
    /// The seeds.
    pub seeds: Range<u64>,
    /// The number of parallel runs.
    pub jobs: usize,
    /// True if the program of the previous measurement is used.
    pub skips_build: bool,
}

/// The result of a measurement.
#[derive(Clone, Debug)]
pub struct UncalledReport {
    /// The lists and totals, for the terminal.
    pub text: String,
    /// The number of uncalled functions without a reason.
    pub unexplained: usize,
}

impl UncalledOptions {
    /// Builds the program, runs the seeds and lists the functions. Errors: a tool is missing or fails, or the reasons cannot be
    /// read.
    pub fn measure(&self) -> Result<UncalledReport, String> {
        let reasons = Reasons::parse(&files::read(&self.root.join(REASONS))?);
        let reasons = reasons.map_err(|error| format!("{REASONS}: {error}"))?;
        let sim = InstrumentedSim::new(&self.root.join("target/uncalled"))?;
        if !self.skips_build {
            eprintln!("building the simulator with counters");
            sim.build(&self.root)?;
        }
        let counters = sim.run(&self.seeds, self.jobs)?;
        let functions = functions::parse(&counters, &sim.sources())?;
        let lines = compiled_out::count(&sim.sources(), &sim.compiled_files()?)?;
        Ok(report(&functions, &reasons, &lines, &self.seeds))
    }
}

/// Returns the path of a file of the server from the root of its `tree`, such as `src/raft/log.rs`; `None` for any other file.
fn server_file(tree: &Path, path: &Path) -> Option<String> {
    // The twin of the server names its files as `sim/product/../../src/…`.
    let path = tree.join(path).canonicalize().ok()?;
    let file = path.strip_prefix(tree.canonicalize().ok()?).ok()?;
    (file.starts_with("src")).then(|| file.to_string_lossy().into_owned())
}

fn report(
    functions: &[SourceFunction],
    reasons: &Reasons,
    lines: &LineCounts,
    seeds: &Range<u64>,
) -> UncalledReport {
    let uncalled: Vec<&SourceFunction> = functions.iter().filter(|f| !f.is_called).collect();
    let mut text = String::new();
    let mut list = |heading: &str, why: Option<&str>| {
        let listed = uncalled.iter().filter(|f| reasons.of(f) == why);
        let listed: Vec<String> = listed.map(|function| format!("  {function}\n")).collect();
        if !listed.is_empty() {
            let _ = writeln!(text, "{heading} ({})\n{}", listed.len(), listed.concat());
        }
        listed.len()
    };
    for why in reasons.texts() {
        list(&format!("Never called: {why}"), Some(why));
    }
    let unexplained = list(
        &format!("NEVER CALLED, without a reason in {REASONS}"),
        None,
    );
    for pattern in reasons.unused(&uncalled) {
        let _ = writeln!(text, "{REASONS}: `{pattern}` matches no uncalled function");
    }
    let _ = write!(
        text,
        "{lines}seeds {seeds:?}: {} of {} functions are compiled in but never called ({}), {unexplained} without a reason\n\
         (each `fn` in src/ counts once, with its instances, closures and async bodies; derived and generated code does not count)\n",
        uncalled.len(),
        functions.len(),
        share(uncalled.len(), functions.len())
    );
    UncalledReport { text, unexplained }
}

fn share(part: usize, all: usize) -> String {
    format!("{:.1} %", 100.0 * part as f64 / all.max(1) as f64)
}
