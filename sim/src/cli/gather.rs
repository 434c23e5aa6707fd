//! `cargo sim gather`: the results of a campaign on many machines.

use std::{
    collections::BTreeMap,
    ops::Range,
    path::{Path, PathBuf},
    process::ExitCode,
};

use super::{jobs_or_cpus, plan_choice::PlanChoice, run::range, shrink::shrink_failure};
use crate::{
    files,
    findings::{RangeFindings, by_cause, missing},
    output::outln,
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

/// Prints the totals and the causes. The exit code names the most severe failure. Errors: no seed has failed, but not
/// all have run.
pub(super) fn execute(args: &GatherArgs) -> Result<ExitCode, String> {
    let all = RangeFindings::load_all(&args.dir)?;
    if all.is_empty() {
        let dir = args.dir.display();
        return Err(format!(
            "{dir} has no findings: `cargo sim campaign --dir {dir}` writes them"
        ));
    }
    let seeds: u64 = all.iter().map(|range| range.end - range.first).sum();
    let causes = by_cause(&all);
    let failures: u64 = causes.values().map(|(_, count)| count).sum();
    outln!(
        "{seeds} seeds, {failures} failed with {} causes",
        causes.len()
    );
    for (first, count) in causes.values() {
        let line = first.message.lines().next().unwrap_or_default();
        outln!(
            "\n{count} × {}: {line}\nfirst seed: {}",
            first.oracle,
            first.seed
        );
        if !args.no_shrink {
            let shrunk = shrink_failure(&PlanChoice::of_seed(first.seed), jobs_or_cpus(args.jobs));
            // A failure that depends on another commit does not stop the others.
            outln!("{}", shrunk.unwrap_or_else(|error| error));
        }
    }
    if let Some(path) = &args.ledger {
        add_to_ledger(path, &all)?;
    }
    let rests = Vec::from_iter(missing(&all).iter().map(|rest| format!("{rest:?}")));
    if !rests.is_empty() {
        let unfinished = format!(
            "seeds {} have not run: start their workers",
            rests.join(", ")
        );
        match causes.is_empty() {
            true => return Err(unfinished),
            false => eprintln!("{unfinished}"),
        }
    }
    let oracles = causes.values().map(|(first, _)| first.oracle.as_str());
    Ok(super::exit_code(oracles))
}

/// Adds one row per commit, with the seeds that the ledger lacks.
fn add_to_ledger(path: &Path, all: &[RangeFindings]) -> Result<(), String> {
    let before = files::read(path).unwrap_or_else(|_| LEDGER.to_owned());
    let mut commits: BTreeMap<&str, Vec<&RangeFindings>> = BTreeMap::new();
    for findings in all {
        commits.entry(&findings.commit).or_default().push(findings);
    }
    let rows = commits.into_iter();
    let rows = rows.filter_map(|(commit, ranges)| row(commit, &ranges, &listed(&before, commit)));
    files::write(path, with_rows(&before, rows).as_bytes())
}

/// Returns the seeds that a ledger lists for a commit, in ascending order.
fn listed(ledger: &str, commit: &str) -> Vec<Range<u64>> {
    let start = format!("| {commit} |");
    let cells = ledger
        .lines()
        .filter_map(|line| line.strip_prefix(&start)?.split('|').next());
    let texts = cells.flat_map(|cell| cell.split(','));
    let mut ranges = Vec::from_iter(texts.filter_map(|text| range(text.trim()).ok()));
    ranges.sort_by_key(|range| range.start);
    ranges
}

/// Returns the row of a commit, without the seeds that are `listed`; `None` if no other is left. Adjacent ranges are joined.
fn row(commit: &str, ranges: &[&RangeFindings], listed: &[Range<u64>]) -> Option<String> {
    let mut joined: Vec<Range<u64>> = Vec::new();
    for range in ranges {
        let mut first = range.first;
        for skipped in listed.iter().chain([&(u64::MAX..u64::MAX)]) {
            let new = first..skipped.start.min(range.end);
            first = first.max(skipped.end);
            match joined.last_mut() {
                _ if new.is_empty() => {}
                Some(last) if last.end == new.start => last.end = new.end,
                _ => joined.push(new),
            }
        }
    }
    let seeds: u64 = joined.iter().map(|range| range.end - range.start).sum();
    let failed = ranges.iter().flat_map(|range| &range.failed);
    let failed = failed
        .filter(|finding| joined.iter().any(|new| new.contains(&finding.seed)))
        .count();
    let joined = Vec::from_iter(joined.iter().map(|range| format!("{range:?}"))).join(", ");
    (seeds > 0).then(|| format!("| {commit} | {joined} | {seeds} | {failed} |\n"))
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
    fn the_ledger_grows_by_the_seeds_that_it_lacks() {
        let add = |ledger: &str, ranges: &[(u64, u64)]| {
            let ranges = ranges.iter().map(|&(first, end)| RangeFindings {
                commit: "abc".to_owned(),
                first,
                end,
                left: 0,
                campaign: first..end,
                failed: Vec::new(),
            });
            let ranges = Vec::from_iter(ranges);
            let row = row("abc", &Vec::from_iter(&ranges), &listed(ledger, "abc"));
            with_rows(ledger, row.into_iter())
        };
        let once = add(LEDGER, &[(0, 10), (10, 15), (20, 30)]);
        assert!(
            once.contains("| abc | 0..15, 20..30 | 25 | 0 |\n"),
            "{once}"
        );
        assert_eq!(add(&once, &[(5, 15), (20, 30)]), once);
        let more = add(&once, &[(5, 40)]);
        let end = "| abc | 15..20, 30..40 | 15 | 0 |\n\n**Total: 40 seeds, 0 failed.**\n";
        assert!(more.ends_with(end), "{more}");
    }
}
