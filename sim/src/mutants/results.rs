//! The results of mutation testing. They are stored between scores, so that single mutants can be tested again.

use std::{collections::BTreeMap, path::Path};

use serde::{Deserialize, Serialize};

use super::{
    Class, Mutant, WitnessState, files,
    hunt::{HuntResult, SeedResult},
    statistics,
};
use crate::seed::AnyPlan;

/// The file with the results of the repository's mutants, from which the score is generated.
pub(super) const RESULTS: &str = "sim/mutants/results.json";

/// The last result of each mutant, by id.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Results(pub BTreeMap<String, MutantResult>);

/// The result of one mutant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MutantResult {
    /// The mutant's id.
    pub id: String,
    /// The mutant's title.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub title: String,
    /// The mutant's class.
    pub class: Class,
    /// The tested commit; a trailing `+` marks uncommitted changes.
    pub commit: String,
    /// The day of that commit, such as `2026-12-31`; empty if it is unknown.
    #[serde(default)]
    pub day: String,
    /// The hunts: (number of seeds, true if the mutant was found).
    pub hunts: Vec<(u64, bool)>,
    /// The first failing run.
    pub first_find: Option<SeedResult>,
    /// The oracles that found the mutant, with the number of hunts.
    pub oracles: BTreeMap<String, u64>,
    /// The size of the smallest known plan that detects the mutant.
    #[serde(default)]
    pub size: Option<PlanSize>,
    /// The state of the saved witness; `None` if there is none, or it was not run.
    #[serde(default)]
    pub witness: Option<WitnessState>,
    /// True if the mutant was also hunted without single oracles and faults.
    #[serde(default)]
    pub is_ablated: bool,
    /// The oracle without which the mutant was not found.
    pub needed_oracle: Option<String>,
    /// The kinds of faults without which the mutant was not found.
    pub needed_faults: Vec<String>,
    /// The reason why the mutant could not be tested.
    pub error: Option<String>,
    /// The wall times. They are not stored, because they differ between machines.
    #[serde(flatten)]
    pub times: Option<WallTimes>,
}

/// The wall times of the evaluation of a mutant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WallTimes {
    /// The total, in seconds.
    pub seconds: f64,
    /// The time of the hunts, in seconds.
    pub hunt_seconds: f64,
}

/// The size of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanSize {
    /// The kind of side run; `None` for the plan of a cluster, which alone has faults and operations.
    #[serde(default)]
    pub side: Option<String>,
    /// The number of faults.
    pub faults: u64,
    /// The kinds and varieties of the faults, sorted and distinct.
    pub kinds: Vec<String>,
    /// The number of operations.
    pub operations: u64,
}

impl PlanSize {
    /// Returns the size of this plan.
    pub(super) fn of(plan: &AnyPlan) -> PlanSize {
        match plan {
            AnyPlan::Cluster(plan) => PlanSize {
                side: None,
                faults: plan.faults.len() as u64,
                kinds: plan.fault_kinds(),
                operations: plan.operations_max(),
            },
            AnyPlan::Side(plan) => PlanSize {
                side: Some(plan.kind().name().to_owned()),
                ..PlanSize::default()
            },
        }
    }
}

impl MutantResult {
    /// An empty result.
    pub(super) fn new(mutant: &Mutant, commit: &str) -> MutantResult {
        MutantResult {
            id: mutant.id.clone(),
            title: mutant.title.clone(),
            class: mutant.class,
            commit: commit.to_owned(),
            day: String::new(),
            hunts: Vec::new(),
            first_find: None,
            oracles: BTreeMap::new(),
            size: None,
            witness: None,
            is_ablated: false,
            needed_oracle: None,
            needed_faults: Vec::new(),
            error: None,
            times: None,
        }
    }

    /// Adds the result of a hunt.
    pub(super) fn add(&mut self, hunt: HuntResult) {
        self.hunts.push((hunt.seeds, hunt.failure.is_some()));
        let Some(failure) = hunt.failure else {
            return;
        };
        if let Some(oracle) = &failure.oracle {
            *self.oracles.entry(oracle.clone()).or_default() += 1;
        }
        self.first_find.get_or_insert(failure);
    }

    /// True if at least one hunt found the mutant.
    pub fn is_found(&self) -> bool {
        self.first_find.is_some()
    }

    /// The number of seeds in all hunts.
    pub fn seeds(&self) -> u64 {
        self.hunts.iter().map(|(seeds, _)| seeds).sum()
    }

    /// The median number of seeds over the hunts that found the mutant. `None` if there are none.
    pub fn median(&self) -> Option<u64> {
        let finds = self.hunts.iter().filter(|(_, is_found)| *is_found);
        statistics::median(finds.map(|(seeds, _)| *seeds).collect())
    }

    /// The 95 % confidence interval of the median number of seeds. `None` if the mutant was not found.
    pub fn interval(&self) -> Option<(u64, u64)> {
        let finds = self.hunts.iter().filter(|(_, is_found)| *is_found);
        let finds = finds.count() as u64;
        (finds > 0).then(|| statistics::interval(finds, self.seeds()))
    }
}

impl Results {
    /// Loads the results of earlier scores; empty without a file. Errors: the file is unreadable or damaged.
    pub fn load(path: &Path) -> Result<Results, String> {
        let with_remedy = |cause: String| {
            format!("{cause}: restore the file, or delete it to begin without earlier results")
        };
        let Some(text) = files::read_if_present(path).map_err(with_remedy)? else {
            return Ok(Results::default());
        };
        serde_json::from_str(&text)
            .map_err(|error| with_remedy(format!("{} is damaged ({error})", path.display())))
    }

    /// Replaces the result of a mutant, without the texts and times that the score does not show.
    pub fn insert(&mut self, mut result: MutantResult) {
        result.title.clear();
        result.times = None;
        result.first_find = (result.first_find).map(|first| SeedResult {
            seed: first.seed,
            ..SeedResult::default()
        });
        self.0.insert(result.id.clone(), result);
    }

    /// Returns the ids of so many of these mutants whose results are the oldest. Those without a result come first.
    pub fn oldest(&self, mutants: &[Mutant], count: usize) -> Vec<String> {
        let mut ids = Vec::from_iter(mutants.iter().map(|mutant| mutant.id.clone()));
        ids.sort_by_key(|id| self.0.get(id).map(|result| &result.day));
        ids.truncate(count);
        ids
    }

    /// Saves the results, each in a line.
    pub fn save(&self, path: &Path) -> Result<(), String> {
        let lines = self.0.iter().map(|(id, result)| {
            let result = serde_json::to_string(result).expect("a result is plain data");
            format!("{}: {result}", serde_json::Value::from(id.as_str()))
        });
        let json = format!("{{\n{}\n}}\n", Vec::from_iter(lines).join(",\n"));
        files::write(path, json.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_file_is_empty_and_a_damaged_one_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("results.json");
        assert_eq!(Results::load(&path), Ok(Results::default()));
        files::write(&path, b"{\n<<<<<<< HEAD\n").unwrap();
        let error = Results::load(&path).unwrap_err();
        for part in ["results.json is damaged", "line 2", "restore the file"] {
            assert!(error.contains(part), "{error}");
        }
        assert!(Results::load(dir.path()).is_err(), "it cannot be read");
    }

    fn mutant(id: &str) -> Mutant {
        let text = format!(
            "id='{id}'\ntitle=''\nclass='easy'\nsource=''\nstory=''\noracles=[]\n\
                    [[replace]]\nfile='f'\nfind='x'\nreplace='y'"
        );
        Mutant::parse(id, &text).unwrap()
    }

    fn empty_result() -> MutantResult {
        MutantResult::new(&mutant("a"), "abc")
    }

    #[test]
    fn a_missing_result_is_older_than_all_others() {
        let mutants = ["a", "b", "c"].map(mutant);
        let mut results = Results::default();
        for (mutant, day) in mutants.iter().zip(["2027-01-02", "2026-12-31"]) {
            results.insert(MutantResult {
                day: day.to_owned(),
                ..MutantResult::new(mutant, "abc")
            });
        }
        assert_eq!(results.oldest(&mutants, 2), ["c", "b"]);
    }

    #[test]
    fn wall_times_are_printed_and_not_stored() {
        let mut result = empty_result();
        result.times = Some(WallTimes {
            seconds: 2.5,
            hunt_seconds: 1.5,
        });
        let printed = serde_json::to_value(&result).unwrap();
        assert_eq!(printed["seconds"], 2.5);
        assert_eq!(printed["hunt_seconds"], 1.5);
        let mut results = Results::default();
        results.insert(result);
        let stored = serde_json::to_string(&results).unwrap();
        assert!(!stored.contains("seconds"), "{stored}");
        assert_eq!(serde_json::from_str::<Results>(&stored).unwrap(), results);
    }

    #[test]
    fn hunts_without_a_find_add_seeds_and_no_find() {
        let mut result = empty_result();
        let hunt = |seeds, oracle: Option<&str>| HuntResult {
            seeds,
            failure: oracle.map(|oracle| SeedResult {
                oracle: Some(oracle.to_owned()),
                ..SeedResult::default()
            }),
        };
        result.add(hunt(100, None));
        assert_eq!((result.is_found(), result.interval()), (false, None));
        result.add(hunt(7, Some("LIN")));
        assert_eq!((result.seeds(), result.median()), (107, Some(7)));
        let (low, high) = result.interval().unwrap();
        assert!(low < 74 && 74 < high, "{low}..{high}");
    }
}
