//! The results of the first hunts for mutants that a model wrote from the server's code alone.
//!
//! The score of known mutants shows what the simulator was improved for. This one shows what it finds without that. So each
//! result is kept as it was, even if the mutant is found later. The mutants whose ids begin with the same letter are one list,
//! which was frozen before its first hunt.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    path::Path,
};

use serde::{Deserialize, Serialize};

use super::{Mutant, MutantResult, files};

/// The file, relative to the repository.
const FILE: &str = "sim/mutants/first-sight.json";

/// The folders of Raft with its log and snapshots, and of the storage engine.
const LOWER_LAYERS: [&str; 6] = [
    "src/raft/",
    "src/wal/",
    "src/node/log_store/",
    "src/node/replica/snapshot/",
    "src/lsm/",
    "src/store/",
];

/// The first results by the mutant's id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FirstSight(BTreeMap<String, FirstResult>);

/// The result of the first hunt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct FirstResult {
    /// True if the hunt found the mutant.
    found: bool,
    /// The number of seeds that it ran.
    seeds: u64,
    /// The number of seeds after which it would have given up.
    seeds_max: u64,
    /// The tested commit.
    commit: String,
}

impl FirstSight {
    /// Loads the results; empty without a file. Errors: the file is damaged.
    pub fn load(root: &Path) -> Result<FirstSight, String> {
        let Some(bytes) = files::bytes(&root.join(FILE)) else {
            return Ok(FirstSight::default());
        };
        serde_json::from_slice(&bytes).map_err(|error| format!("{FILE}: {error}"))
    }

    /// Saves the results.
    pub fn save(&self, root: &Path) -> Result<(), String> {
        let json = serde_json::to_string_pretty(self).map_err(|error| error.to_string())?;
        files::write(&root.join(FILE), (json + "\n").as_bytes())
    }

    /// Adds the first hunt of a mutant, which had at most `seeds_max` seeds, unless there was an earlier one or the mutant is
    /// not of this kind.
    pub fn add(&mut self, mutant: &Mutant, result: &MutantResult, seeds_max: u64) {
        let Some((seeds, found)) = result.hunts.first().copied() else {
            return;
        };
        if mutant.by_outsider {
            let first = FirstResult {
                found,
                seeds,
                seeds_max,
                commit: result.commit.clone(),
            };
            self.0.entry(mutant.id.clone()).or_insert(first);
        }
    }

    /// Returns a section with one row for each list; empty without results.
    pub fn text(&self, mutants: &[Mutant]) -> String {
        let mut lists: BTreeMap<Option<char>, Vec<&Mutant>> = BTreeMap::new();
        for mutant in mutants.iter().filter(|mutant| mutant.by_outsider) {
            let list = lists.entry(mutant.id.chars().next());
            list.or_default().push(mutant);
        }
        let rows: String = lists.values().filter_map(|list| self.row(list)).collect();
        if rows.is_empty() {
            return String::new();
        }
        format!(
            "## First sight\n\n\
             These mutants were written by a model that had read only the server's code. Each list was frozen and then hunted\n\
             once; later finds do not change its row. A mutant is *above Raft and the engine* if it changes no file in\n\
             `{}`.\n\n\
             | list | found | seeds per mutant, at most | above Raft and the engine | found of those | missed | commit |\n\
             |---|---|---|---|---|---|---|\n{rows}\n",
            LOWER_LAYERS.join("`, `")
        )
    }

    /// Returns the row of a list; `None` if none of its mutants was hunted.
    fn row(&self, list: &[&Mutant]) -> Option<String> {
        let hunted = (list.iter()).filter_map(|mutant| Some((*mutant, self.0.get(&mutant.id)?)));
        let hunted: Vec<(&Mutant, &FirstResult)> = hunted.collect();
        let limits = || hunted.iter().map(|(_, first)| first.seeds_max);
        let seeds = match (limits().min()?, limits().max()?) {
            (least, most) if least == most => most.to_string(),
            (least, most) => format!("{least} to {most}"),
        };
        let missed = hunted.iter().filter(|(_, first)| !first.found);
        let missed: Vec<&str> = missed.map(|(mutant, _)| mutant.id.as_str()).collect();
        let (all, found) = (hunted.len(), hunted.len() - missed.len());
        let above = || hunted.iter().filter(|(mutant, _)| is_above(mutant));
        let commits: BTreeSet<&str> = hunted.iter().map(|(_, first)| &*first.commit).collect();
        let mut row = format!("| {}–{}", list.first()?.id, list.last()?.id);
        if all < list.len() {
            let _ = write!(row, ", {} not hunted yet", list.len() - all);
        }
        let _ = writeln!(
            row,
            " | **{found} of {all}** ({} %) | {seeds} | {} | {} | {} | {} |",
            100 * found / all,
            above().count(),
            above().filter(|(_, first)| first.found).count(),
            missed.join(" "),
            Vec::from_iter(commits).join(", ")
        );
        Some(row)
    }
}

/// Returns true if the mutant changes neither Raft nor the storage engine.
fn is_above(mutant: &Mutant) -> bool {
    let is_lower = |file: &str| LOWER_LAYERS.iter().any(|dir| file.starts_with(dir));
    !mutant.replacements.iter().any(|one| is_lower(&one.file))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_hunt_of_a_frozen_list_counts_and_lists_are_apart() {
        let mutant = |(id, file, by_outsider): (&str, &str, bool)| {
            let text = format!(
                "id='{id}'\ntitle='t'\nclass='easy'\nsource=''\nstory=''\noracles=[]\nby_outsider={by_outsider}\n\
                 [[replace]]\nfile='{file}'\nfind='x'\nreplace='y'"
            );
            Mutant::parse(id, &text).unwrap()
        };
        let mutants = [
            ("R1", "src/raft/a.rs", false),
            ("U1", "src/raft/a.rs", true),
            ("V1", "src/gateway/a.rs", true),
            ("V2", "src/gateway/a.rs", true),
        ]
        .map(mutant);
        let mut first = FirstSight::default();
        for (at, found, seeds_max) in [(0, true, 9), (1, false, 7), (1, true, 9), (2, true, 20)] {
            let mut result = MutantResult::new(&mutants[at], "abc");
            result.hunts = vec![(7, found)];
            first.add(&mutants[at], &result, seeds_max);
        }
        assert_eq!(first.0.len(), 2);
        let text = first.text(&mutants);
        for row in [
            "| U1–U1 | **0 of 1** (0 %) | 7 | 0 | 0 | U1 | abc |",
            "| V1–V2, 1 not hunted yet | **1 of 1** (100 %) | 20 | 1 | 1 |  | abc |",
        ] {
            assert!(text.contains(row), "{text}");
        }
    }
}
