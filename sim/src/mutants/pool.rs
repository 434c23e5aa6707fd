//! Hunts for several mutants at once (group testing). Most seeds pass, and one run then clears them all.
//!
//! A failing seed is repeated with halves of the pool, and counts only for a mutant with which it fails alone. One mutant may hide
//! another in a seed, so a pool can find a mutant later than its own hunt would, but never wrongly.

use std::ops::Range;

use super::hunt::{HuntResult, SeedResult};

/// The most seeds that fail with a pool and with none of its mutants alone. After that its halves go on separately.
const JOINT_FAILURES_MAX: u32 = 8;

/// Runs seeds with these mutants, until one fails that passes without any.
type RunSeeds<'a> = &'a dyn Fn(&[String], Range<u64>) -> Result<Option<SeedResult>, String>;

/// The hunt for one pool.
pub(super) struct PoolHunt<'a> {
    /// The seeds.
    pub seeds: Range<u64>,
    /// The means to run them.
    pub run: RunSeeds<'a>,
    /// Receives the result of each mutant.
    pub report: &'a dyn Fn(&str, HuntResult) -> Result<(), String>,
}

impl PoolHunt<'_> {
    /// Hunts for these mutants, from the seed `next` on.
    pub fn hunt(&self, mut pool: Vec<String>, mut next: u64) -> Result<(), String> {
        let mut joint_failures = 0;
        while !pool.is_empty() && next < self.seeds.end {
            let Some(failure) = (self.run)(&pool, next..self.seeds.end)? else {
                break;
            };
            next = failure.seed + 1;
            let causes = self.causes(&pool, failure)?;
            joint_failures += u32::from(causes.is_empty());
            for (id, failure) in causes {
                pool.retain(|other| *other != id);
                self.conclude(&id, next, Some(failure))?;
            }
            if joint_failures > JOINT_FAILURES_MAX {
                joint_failures = 0;
                self.hunt(pool.split_off(pool.len() / 2), next)?;
            }
        }
        (pool.iter()).try_for_each(|id| self.conclude(id, self.seeds.end, None))
    }

    /// Returns the mutants with which a failing seed of their pool fails alone, each with its own failure.
    fn causes(
        &self,
        pool: &[String],
        failure: SeedResult,
    ) -> Result<Vec<(String, SeedResult)>, String> {
        if let [id] = pool {
            return Ok(vec![(id.clone(), failure)]);
        }
        let mut causes = Vec::new();
        for half in pool.chunks(pool.len().div_ceil(2)) {
            if let Some(failure) = (self.run)(half, failure.seed..failure.seed + 1)? {
                causes.extend(self.causes(half, failure)?);
            }
        }
        Ok(causes)
    }

    fn conclude(&self, id: &str, end: u64, failure: Option<SeedResult>) -> Result<(), String> {
        let seeds = end - self.seeds.start;
        (self.report)(id, HuntResult { seeds, failure })
    }
}

#[cfg(test)]
mod tests {
    use std::{
        cell::{Cell, RefCell},
        collections::BTreeMap,
    };

    use super::*;

    /// Returns the seeds after which each of the mutants a to h is found, and the number of runs.
    fn hunt(fails: fn(&[String], u64) -> bool) -> (BTreeMap<String, Option<u64>>, u64) {
        let results = RefCell::new(BTreeMap::new());
        let runs = Cell::new(0);
        let run = |pool: &[String], mut seeds: Range<u64>| {
            let seed = seeds.find(|seed| {
                runs.set(runs.get() + 1);
                fails(pool, *seed)
            });
            Ok(seed.map(|seed| SeedResult {
                seed,
                ..SeedResult::default()
            }))
        };
        let report = |id: &str, result: HuntResult| {
            let found = result.failure.map(|_| result.seeds);
            assert!(results.borrow_mut().insert(id.to_owned(), found).is_none());
            Ok(())
        };
        let hunt = PoolHunt {
            seeds: 100..1_100,
            run: &run,
            report: &report,
        };
        hunt.hunt(('a'..='h').map(String::from).collect(), 100)
            .unwrap();
        (results.into_inner(), runs.get())
    }

    fn has(pool: &[String], id: &str) -> bool {
        pool.iter().any(|other| other == id)
    }

    #[test]
    fn each_mutant_is_found_at_its_own_seed_for_about_the_cost_of_one_hunt() {
        let (results, runs) = hunt(|pool, seed| {
            seed == 104 && (has(pool, "b") || has(pool, "g")) || seed >= 900 && has(pool, "c")
        });
        let found = results
            .iter()
            .filter_map(|(id, seeds)| Some((&**id, (*seeds)?)));
        assert_eq!(Vec::from_iter(found), [("b", 5), ("c", 801), ("g", 5)]);
        assert_eq!(results.len(), 8);
        assert!(runs < 1_030, "{runs}");
    }

    #[test]
    fn two_mutants_that_fail_only_together_are_not_found_and_hide_no_other() {
        let (results, runs) =
            hunt(|pool, seed| has(pool, "a") && has(pool, "h") || seed == 500 && has(pool, "d"));
        let found = results
            .iter()
            .filter_map(|(id, seeds)| Some((&**id, (*seeds)?)));
        assert_eq!(Vec::from_iter(found), [("d", 401)]);
        assert!(runs < 2_100, "{runs}");
    }
}
