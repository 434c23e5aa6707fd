//! All runs of a seed: the cluster, and then its [side runs](crate::side_run).

use std::path::Path;

use serde_json::{Map, Value};

use crate::{
    draw::{Stream, draw},
    oracle::Violation,
    plan::{Plan, changed_meaning, from_json, read_plan},
    run::{run, run_twice},
    side_run::{SideOutcome, SidePlan},
    world::RunOutcome,
};

/// The seeds that run twice.
const TWICE: Stream = Stream::new("twice");

/// The scenarios that release 0.3 ran as side runs, and that are now parts of a cluster's plan.
const FORMER_DEPLOYMENTS: [&str; 8] = [
    "stateful-set",
    "initial-cluster",
    "groups",
    "shards",
    "redis",
    "rival",
    "diverged",
    "rebuilt",
];

/// The number of runs of each plan. Two runs that differ are a violation of `DET`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repetition {
    /// One run.
    Once,
    /// Two runs for one seed in fifty.
    Sampled,
    /// Two runs.
    Twice,
}

/// The outcomes of all runs of a seed.
#[derive(Clone, Debug)]
pub struct SeedOutcome {
    /// The outcome of the cluster.
    pub cluster: RunOutcome,
    /// The side runs. None follows a failure.
    pub sides: Vec<(SidePlan, SideOutcome)>,
}

/// The plan of any run.
#[derive(Clone, Debug, PartialEq)]
pub enum AnyPlan {
    /// The plan of a cluster.
    Cluster(Box<Plan>),
    /// The plan of a side run.
    Side(Box<SidePlan>),
}

/// Runs the plan of a cluster and the side runs of its seed, until one fails.
pub fn run_seed(plan: &Plan, repetition: Repetition) -> SeedOutcome {
    let is_twice = match repetition {
        Repetition::Once => false,
        Repetition::Sampled => draw(plan.seed, TWICE, 0).below(50) == 0,
        Repetition::Twice => true,
    };
    let cluster = match is_twice {
        true => run_twice(plan),
        false => run(plan, false),
    };
    let mut outcome = SeedOutcome {
        cluster,
        sides: Vec::new(),
    };
    for side in SidePlan::of_seed(plan.seed) {
        if outcome.violation().is_some() {
            break;
        }
        let mut result = match is_twice {
            true => side.run_twice(),
            false => side.run(),
        };
        result.violation.take_if(|violation| !violation.counts());
        outcome.sides.push((side, result));
    }
    outcome
}

impl SeedOutcome {
    /// Returns the violation of any run.
    pub fn violation(&self) -> Option<&Violation> {
        let of_side = self.failed_side().map(|(_, violation)| violation);
        self.cluster.violation.as_ref().or(of_side)
    }

    /// Returns the side run that failed, with its violation.
    pub fn failed_side(&self) -> Option<(&SidePlan, &Violation)> {
        let (plan, outcome) = self.sides.last()?;
        Some((plan, outcome.violation.as_ref()?))
    }

    /// Returns the CPU time of all runs in microseconds, without repetitions.
    pub fn cpu_us(&self) -> u64 {
        let sides = self.sides.iter().map(|(_, outcome)| outcome.cpu_us);
        self.cluster.cpu_us + sides.sum::<u64>()
    }
}

impl AnyPlan {
    /// Generates the plans of a seed, in the order of their runs.
    pub fn of_seed(seed: u64) -> Vec<AnyPlan> {
        let cluster = AnyPlan::Cluster(Box::new(Plan::draw(seed)));
        let sides = SidePlan::of_seed(seed).into_iter().map(AnyPlan::from);
        [cluster].into_iter().chain(sides).collect()
    }

    /// Reads a saved plan of any kind. Errors: the path, and the defect.
    pub fn load(path: &Path) -> Result<AnyPlan, String> {
        AnyPlan::load_with_remark(path).map(|(plan, _)| plan)
    }

    /// Does the same, and returns what has changed in the meaning of a plan of an earlier version.
    pub fn load_with_remark(path: &Path) -> Result<(AnyPlan, Option<&'static str>), String> {
        let json = read_plan(path)?;
        let plan = AnyPlan::parse(&json).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok((plan, changed_meaning(&json)))
    }

    /// Reads a plan of any kind from JSON. Errors: the defect.
    fn parse(json: &str) -> Result<AnyPlan, String> {
        let fields = serde_json::from_str::<Map<String, Value>>(json);
        let remedy = "a plan is a JSON object, as `cargo sim show SEED --json` prints one";
        let fields = fields.map_err(|error| format!("{error}: {remedy}"))?;
        if fields.len() != 1 || fields.contains_key("version") {
            return Ok(AnyPlan::Cluster(Box::new(Plan::parse(json)?)));
        }
        if let Some(name) = former_deployment(&fields) {
            return Err(format!(
                "this plan of the deployment `{name}` replays only in release 0.3: check out commit 4ce25c5, and run \
                 `cargo sim replay` there. Here, `cargo sim run --scenario {name}` runs seeds with that scenario"
            ));
        }
        let side: SidePlan = from_json(json)?;
        side.check()?;
        Ok(side.into())
    }

    /// Runs the plan once or twice, and returns its violation.
    pub fn violation(&self, is_twice: bool) -> Option<Violation> {
        match (self, is_twice) {
            (AnyPlan::Cluster(plan), false) => run(plan, false).violation,
            (AnyPlan::Cluster(plan), true) => run_twice(plan).violation,
            (AnyPlan::Side(plan), false) => plan.run().violation,
            (AnyPlan::Side(plan), true) => plan.run_twice().violation,
        }
    }

    /// The seed.
    pub fn seed(&self) -> u64 {
        match self {
            AnyPlan::Cluster(plan) => plan.seed,
            AnyPlan::Side(plan) => plan.seed(),
        }
    }
}

impl From<SidePlan> for AnyPlan {
    fn from(plan: SidePlan) -> AnyPlan {
        AnyPlan::Side(Box::new(plan))
    }
}

/// Returns the scenario of a saved plan if it is one of [`FORMER_DEPLOYMENTS`].
fn former_deployment(fields: &Map<String, Value>) -> Option<&'static str> {
    let scenario = fields.get("deployment")?.get("scenario")?;
    let mut names = FORMER_DEPLOYMENTS.into_iter();
    names.find(|name| scenario.get(name).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::side_run::SideKind;

    /// Returns the error for a plan of release 0.3 with this scenario.
    fn error_of(scenario: &str) -> String {
        let plan = serde_json::json!({
            "deployment": { "seed": 7, "is_unusual": false, "scenario": { scenario: {} } }
        });
        AnyPlan::parse(&plan.to_string()).unwrap_err()
    }

    #[test]
    fn the_plan_of_a_former_deployment_names_the_release_that_replays_it() {
        for name in FORMER_DEPLOYMENTS {
            let error = error_of(name);
            assert!(error.contains("commit 4ce25c5"), "{error}");
            assert!(error.contains(&format!("--scenario {name}")), "{error}");
        }
        let error = error_of("misspelt");
        assert!(error.contains("unknown variant `misspelt`"), "{error}");
    }

    #[test]
    fn a_migration_is_read_under_the_name_of_a_deployment() {
        let plan = SideKind::Migration.draw(7);
        let json = plan.to_json().replacen("migration", "deployment", 1);
        assert_eq!(AnyPlan::parse(&json), Ok(plan.into()));
    }
}
