//! The findings of campaigns on many machines, as plain files in one directory.
//!
//! ```text
//!   worker 0 ──► seeds-0-10000.json ─────┐
//!   worker 1 ──► seeds-10000-20000.json ─┼─► gather: totals, one shrunk plan per cause, ledger
//!   …                                    ┘
//! ```
//! A worker writes the file of its range after every few seeds, and replaces it as a whole. So a worker that dies loses
//! little and continues there, and any worker can take any range. The directory may be a shared volume, or be copied together.

use std::{
    collections::BTreeMap,
    ops::Range,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use crate::{files, oracle::Violation, shrink::Cause};

/// A failed seed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Finding {
    /// The seed.
    pub seed: u64,
    /// The oracle.
    pub oracle: String,
    /// Its message.
    pub message: String,
    /// The cause, which is the same for equal failures.
    pub cause: String,
}

/// The results of a range of seeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RangeFindings {
    /// The commit of the program, abbreviated; empty if it is unknown.
    pub commit: String,
    /// The first seed.
    pub first: u64,
    /// The seed after the last one that has run.
    pub end: u64,
    /// The number of seeds from `end` on that still have to run.
    #[serde(default)]
    pub left: u64,
    /// The seeds of all workers.
    #[serde(default)]
    pub campaign: Range<u64>,
    /// The seeds that failed.
    pub failed: Vec<Finding>,
}

impl Finding {
    /// Returns the finding of a failed seed.
    pub fn of(seed: u64, violation: &Violation) -> Finding {
        Finding {
            seed,
            oracle: violation.oracle.to_owned(),
            message: violation.what.clone(),
            cause: Cause::of(violation).to_string(),
        }
    }

    /// Returns the finding as a line of JSON.
    pub fn json(&self) -> String {
        serde_json::to_string(self).expect("a finding is plain data")
    }
}

impl RangeFindings {
    /// Returns the results that `dir` has for a range, or empty ones. Errors: they are those of another commit.
    pub fn resume(dir: &Path, commit: String, range: &Range<u64>) -> Result<RangeFindings, String> {
        let empty = RangeFindings {
            commit,
            first: range.start,
            end: range.start,
            left: range.end - range.start,
            campaign: range.clone(),
            failed: Vec::new(),
        };
        let path = empty.path(dir);
        if files::bytes(&path).is_none() {
            return Ok(empty);
        }
        let saved = RangeFindings::load(&path)?;
        if saved.commit != empty.commit || !(range.start..=range.end).contains(&saved.end) {
            let (path, commit) = (path.display(), saved.commit);
            return Err(format!(
                "{path} has results of commit {commit:?}: delete it, or use another directory"
            ));
        }
        Ok(RangeFindings {
            left: range.end - saved.end,
            ..saved
        })
    }

    /// Returns the seeds that still have to run.
    pub fn rest(&self) -> Range<u64> {
        self.end..self.end.saturating_add(self.left)
    }

    /// Writes the file of the range in `dir`, which replaces an earlier one. Errors name the file.
    pub fn save(&self, dir: &Path) -> Result<(), String> {
        let json = serde_json::to_vec_pretty(self).expect("findings are plain data");
        files::replace(&self.path(dir), &json)
    }

    fn path(&self, dir: &Path) -> PathBuf {
        dir.join(format!("seeds-{}-{}.json", self.first, self.rest().end))
    }

    fn load(path: &Path) -> Result<RangeFindings, String> {
        let findings = serde_json::from_str(&files::read(path)?);
        findings.map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Leaves out the seeds before `first`.
    fn skip_to(&mut self, first: u64) {
        self.first = first.max(self.first).min(self.end);
        self.failed.retain(|finding| finding.seed >= first);
    }

    /// Loads all files of a directory, ordered by commit and first seed. Each seed counts once for a commit. Errors name the file.
    pub fn load_all(dir: &Path) -> Result<Vec<RangeFindings>, String> {
        let paths = files::with_extension(dir, "json")?;
        let all = paths.iter().map(|path| RangeFindings::load(path));
        let mut all = all.collect::<Result<Vec<_>, _>>()?;
        all.sort_by_key(|findings| (findings.commit.clone(), findings.first));
        let mut counted: BTreeMap<String, u64> = BTreeMap::new();
        for findings in &mut all {
            let end = counted.entry(findings.commit.clone()).or_default();
            findings.skip_to(*end);
            *end = findings.end.max(*end);
        }
        Ok(all)
    }
}

/// Returns the seeds that belong to a campaign and have not run with its commit. `all` is ordered as by
/// [`RangeFindings::load_all`].
pub fn missing(all: &[RangeFindings]) -> Vec<Range<u64>> {
    let mut missing = Vec::new();
    for files in all.chunk_by(|one, other| one.commit == other.commit) {
        let planned = files
            .iter()
            .flat_map(|file| [file.campaign.clone(), file.rest()]);
        let mut planned = Vec::from_iter(planned);
        planned.sort_by_key(|range| range.start);
        let mut next = 0;
        for range in planned {
            next = range.start.max(next);
            let done = files.iter().map(|file| file.first..file.end);
            for done in done
                .filter(|done| !done.is_empty())
                .chain(std::iter::once(range.end..range.end))
            {
                let gap = next..done.start.min(range.end);
                next = next.max(done.end.min(range.end));
                missing.extend((!gap.is_empty()).then_some(gap));
            }
        }
    }
    missing
}

/// Returns the first failed seed of each cause, with the number of failures.
pub fn by_cause(all: &[RangeFindings]) -> BTreeMap<&str, (&Finding, u64)> {
    let mut causes: BTreeMap<&str, (&Finding, u64)> = BTreeMap::new();
    for finding in all.iter().flat_map(|findings| &findings.failed) {
        causes.entry(&finding.cause).or_insert((finding, 0)).1 += 1;
    }
    causes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_failures_of_several_workers_are_one_cause() {
        let finding = |seed, what: &str| Finding::of(seed, &Violation::new("LIN", what));
        let range = |first, failed| RangeFindings {
            commit: "abc".to_owned(),
            first,
            end: first + 10,
            left: 0,
            campaign: 0..20,
            failed,
        };
        let all = [
            range(
                0,
                vec![finding(3, "key \"k1\" one"), finding(4, "key \"k2\"")],
            ),
            range(10, vec![finding(12, "key \"k1\" other")]),
        ];
        let causes: Vec<(u64, u64)> = by_cause(&all)
            .values()
            .map(|(first, count)| (first.seed, *count))
            .collect();
        assert_eq!(causes, [(3, 2), (4, 1)]);
    }

    #[test]
    fn the_seeds_of_a_worker_that_never_started_are_missing() {
        let file = |commit: &str, first, end, left| RangeFindings {
            commit: commit.to_owned(),
            first,
            end,
            left,
            campaign: 0..40,
            failed: Vec::new(),
        };
        let some = [file("a", 10, 20, 0), file("a", 20, 25, 5)];
        assert_eq!(missing(&some), [0..10, 25..40]);
        let all = [file("a", 0, 20, 0), file("a", 20, 40, 0)];
        assert_eq!(missing(&all), []);
        let two_commits = [file("a", 0, 20, 0), file("b", 20, 40, 0)];
        assert_eq!(missing(&two_commits), [20..40, 0..20]);
    }

    #[test]
    fn a_worker_continues_its_range_and_a_seed_counts_once() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("findings");
        let resume = |commit: &str, range| RangeFindings::resume(&dir, commit.to_owned(), &range);
        for (range, end) in [(0..10, 6), (2..8, 8)] {
            let mut findings = resume("abc", range.clone()).unwrap();
            assert_eq!(findings.rest(), range);
            (findings.end, findings.left) = (end, range.end - end);
            findings
                .failed
                .push(Finding::of(3, &Violation::new("LIN", "")));
            findings.save(&dir).unwrap();
            assert_eq!(resume("abc", range), Ok(findings));
        }
        assert!(resume("def", 0..10).is_err_and(|error| error.contains("commit \"abc\"")));
        let all = RangeFindings::load_all(&dir).unwrap();
        let counted = all
            .iter()
            .map(|range| (range.first..range.end, range.failed.len()));
        assert_eq!(Vec::from_iter(counted), [(0..6, 1), (6..8, 0)]);
    }
}
