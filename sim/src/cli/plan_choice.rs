//! The plans that a command line names: those of a seed, or the one in a file.

use std::path::Path;

use super::side::SideArgs;
use crate::{plan::Plan, seed::AnyPlan};

/// A seed or a file, and the flags that select a side run.
#[derive(Debug, clap::Args)]
pub(super) struct PlanChoice {
    /// Seed, or path of a saved plan of any kind.
    #[arg(value_name = "PLAN")]
    pub name: String,
    #[command(flatten)]
    side: SideArgs,
}

impl PlanChoice {
    /// Chooses all runs of a seed.
    pub fn of_seed(seed: u64) -> PlanChoice {
        PlanChoice {
            name: seed.to_string(),
            side: SideArgs::default(),
        }
    }

    /// Returns at least one plan, in the order of their runs. Errors: the file is no plan, or one of another kind than the flag.
    pub fn load(&self) -> Result<Vec<AnyPlan>, String> {
        let Some(kind) = self.side.kind() else {
            return load_plans(&self.name);
        };
        if let Ok(seed) = self.name.parse() {
            return Ok(vec![kind.draw(seed).into()]);
        }
        let plans = load_plans(&self.name)?;
        match &plans[..] {
            [AnyPlan::Side(plan)] if plan.kind() == kind => Ok(plans),
            _ => Err(format!(
                "{} is no plan of {}: leave out --{}",
                self.name,
                kind.subject(),
                kind.name()
            )),
        }
    }
}

/// Returns the plans of a seed in the order of their runs, or the plan in a file.
fn load_plans(seed_or_path: &str) -> Result<Vec<AnyPlan>, String> {
    if let Ok(seed) = seed_or_path.parse() {
        return Ok(AnyPlan::of_seed(seed));
    }
    match AnyPlan::load_with_remark(Path::new(seed_or_path)) {
        Ok((plan, remark)) => {
            if let Some(remark) = remark {
                eprintln!("note: {remark}");
            }
            Ok(vec![plan])
        }
        Err(error) if seed_or_path.ends_with(".json") => Err(error),
        Err(error) => Err(format!(
            "{error}\nexpected a seed or the path of a plan, such as target/sim/7/plan.json"
        )),
    }
}

/// Loads the plan of a cluster, given as a seed or as the path of a file.
pub(super) fn load_plan(seed_or_path: &str) -> Result<Plan, String> {
    match load_plans(seed_or_path)?.swap_remove(0) {
        AnyPlan::Cluster(plan) => Ok(*plan),
        AnyPlan::Side(plan) => Err(format!(
            "{seed_or_path} is a plan of {}, not of a cluster: use `show` on each",
            plan.kind().subject()
        )),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::side_run::SideKind;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        choice: PlanChoice,
    }

    #[test]
    fn a_plan_is_loaded_by_seed_and_a_missing_file_is_explained() {
        assert_eq!(load_plan("7"), Ok(Plan::draw(7)));
        let error = load_plan("no/such/plan").unwrap_err();
        assert!(error.contains("path of a plan"), "{error}");
    }

    #[test]
    fn a_flag_selects_a_side_run_of_a_seed_and_must_match_a_file() {
        let load = |name| Line::parse_from(["", "--engine", name]).choice.load();
        assert_eq!(load("7"), Ok(vec![SideKind::Engine.draw(7).into()]));
        let error = load("plans/a-forced-cluster-takes-a-new-member.json").unwrap_err();
        assert!(error.ends_with("leave out --engine"), "{error}");
    }
}
