//! `cargo sim gather`: the results of a campaign on many machines.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::ExitCode,
};

use super::{jobs_or_cpus, shrink::shrink_failure};
use crate::{
    files,
    findings::{RangeFindings, by_cause},
};

/// The beginning of the ledger.
const LEDGER: &str = "\
<!-- Written by `cargo sim gather --ledger`. -->
# Seeds that have run

Each row is a campaign of fresh seeds with one commit. Failures are fixed, and their plans are regression tests, unless the row
says otherwise.

| commit | seeds | number | failed |
|---|---|---|---|
";

/// The arguments of `cargo sim gather`.
#[derive(Debug, clap::Args)]
pub(super) struct GatherArgs {
    /// Directory with the findings.
    dir: PathBuf,
    /// Ledger to which the ranges are added, for example sim/LEDGER.md.
    #[arg(long, value_name = "FILE")]
    ledger: Option<PathBuf>,
    /// Do not shrink a failure of each cause.
    #[arg(long)]
    no_shrink: bool,
    /// Number of parallel runs while shrinking. Default: the number of CPUs.
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
}

/// Prints the totals and the causes. The exit code names the most severe failure.
pub(super) fn execute(args: &GatherArgs) -> Result<ExitCode, String> {
    let all = RangeFindings::load_all(&args.dir)?;
    let seeds: u64 = all.iter().map(|range| range.end - range.first).sum();
    let causes = by_cause(&all);
    let failures: u64 = causes.values().map(|(_, count)| count).sum();
    println!(
        "{seeds} seeds, {failures} failed with {} causes",
        causes.len()
    );
    for (first, count) in causes.values() {
        let line = first.message.lines().next().unwrap_or_default();
        println!(
            "\n{count} × {}: {line}\nfirst seed: {}",
            first.oracle, first.seed
        );
        if !args.no_shrink {
            let shrunk = shrink_failure(&first.seed.to_string(), jobs_or_cpus(args.jobs));
            // A failure that depends on another commit does not stop the others.
            println!("{}", shrunk.unwrap_or_else(|error| error));
        }
    }
    if let Some(path) = &args.ledger {
        add_to_ledger(path, &all)?;
    }
    let oracles = causes.values().map(|(first, _)| first.oracle.as_str());
    Ok(super::exit_code(oracles))
}

/// Adds one row per commit.
fn add_to_ledger(path: &Path, all: &[RangeFindings]) -> Result<(), String> {
    let before = files::read(path).unwrap_or_else(|_| LEDGER.to_owned());
    let mut commits: BTreeMap<&str, Vec<&RangeFindings>> = BTreeMap::new();
    for findings in all {
        commits.entry(&findings.commit).or_default().push(findings);
    }
    let rows = commits
        .into_iter()
        .map(|(commit, ranges)| row(commit, &ranges));
    files::write(path, with_rows(&before, rows).as_bytes())
}

/// Returns the row of a commit. Adjacent ranges are joined.
fn row(commit: &str, ranges: &[&RangeFindings]) -> String {
    let mut joined: Vec<(u64, u64)> = Vec::new();
    for range in ranges.iter().filter(|range| range.end > range.first) {
        match joined.last_mut() {
            Some((_, end)) if *end == range.first => *end = range.end,
            _ => joined.push((range.first, range.end)),
        }
    }
    let seeds: u64 = joined.iter().map(|(first, end)| end - first).sum();
    let failed: usize = ranges.iter().map(|range| range.failed.len()).sum();
    let joined: Vec<String> = joined
        .iter()
        .map(|(first, end)| format!("{first}..{end}"))
        .collect();
    format!(
        "| {commit} | {} | {seeds} | {failed} |\n",
        joined.join(", ")
    )
}

/// Returns the ledger with further rows and a new total.
fn with_rows(ledger: &str, rows: impl Iterator<Item = String>) -> String {
    let (table, _) = ledger.split_once("\n**Total").unwrap_or((ledger, ""));
    let mut table = table.to_owned();
    table.extend(rows);
    let column = |number: usize| -> u64 {
        let cells = table.lines().filter_map(|line| line.split('|').nth(number));
        cells
            .filter_map(|cell| cell.trim().parse::<u64>().ok())
            .sum()
    };
    let (seeds, failed) = (column(3), column(4));
    format!("{table}\n**Total: {seeds} seeds, {failed} failed.**\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ledger_grows_by_a_row_and_adds_up() {
        let range = |first, end| RangeFindings {
            commit: "abc".to_owned(),
            first,
            end,
            failed: Vec::new(),
        };
        let (one, two, three) = (range(0, 10), range(10, 15), range(20, 30));
        let rows = || std::iter::once(row("abc", &[&one, &two, &three]));
        let once = with_rows(LEDGER, rows());
        assert!(
            once.contains("| abc | 0..15, 20..30 | 25 | 0 |\n"),
            "{once}"
        );
        let twice = with_rows(&once, rows());
        assert!(
            twice.ends_with("\n\n**Total: 50 seeds, 0 failed.**\n"),
            "{twice}"
        );
    }
}
