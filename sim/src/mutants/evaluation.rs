//! The evaluation of one mutant: hunts from several seeds, and the oracles and faults that are needed to find it.

use std::{
    ops::Range,
    path::{Path, PathBuf},
    time::Instant,
};

use super::{
    Class, Mutant, MutantResult, ScoreOptions, WitnessMode,
    hunt::{Disabled, Hunt, HuntResult, HuntTask, SeedResult},
    planting::COMBINED_PROGRAM,
    pool::PoolHunt,
};
use crate::draw::fingerprint;

/// The distance between the first seeds of two hunts.
const HUNT_GAP: u64 = 1_000_000_000;

/// The distance between the first seeds of two mutants.
const MUTANT_GAP: u64 = 10_000;

/// The length of a hunt with a mutant of the simulator, as a multiple of the seeds needed without it.
const HIDING_FACTOR: u64 = 8;

/// The minimum length of such a hunt in seeds, because the first find may have been lucky.
const HIDING_SEEDS_MIN: u64 = 150;

/// The length of a hunt without an oracle or fault, as a multiple of the median. A mutant that is found as easily as
/// before is missed by one in a thousand such hunts.
const ABLATION_FACTOR: u64 = 10;

/// The minimum length of such a hunt, in seeds.
const ABLATION_SEEDS_MIN: u64 = 50;

/// The maximum length of such a hunt, in seeds. Mutants that would need more are not ablated.
const ABLATION_SEEDS_MAX: u64 = 1_500;

/// The evaluation of one mutant.
pub(super) struct Evaluation<'a> {
    pub options: &'a ScoreOptions,
    pub mutant: Mutant,
}

impl Evaluation<'_> {
    /// Evaluates the mutant in this program.
    pub fn run(&self, program: Result<PathBuf, String>, commit: &str) -> MutantResult {
        let mut result = MutantResult::new(&self.mutant, commit);
        let started = now();
        let evaluated = program.and_then(|program| self.evaluate(&program, &mut result));
        result.error = evaluated.err();
        result.times.get_or_insert_default().seconds = started.elapsed().as_secs_f64();
        result
    }

    /// Returns true if the mutant shares its hunt in this program with others.
    pub fn is_pooled(&self, program: &Path) -> bool {
        self.options.pool_size.is_some()
            && program.ends_with(COMBINED_PROGRAM)
            && self.mutant.class != Class::Simulator
    }

    fn evaluate(&self, program: &Path, result: &mut MutantResult) -> Result<(), String> {
        if !self.mutant.blinds.is_empty() {
            let mut hidden = self.mutant.blinds.iter();
            return hidden.try_for_each(|other| self.hides(other, program, result));
        }
        let started = now();
        self.hunt_repeatedly(program, result)?;
        result.times.get_or_insert_default().hunt_seconds = started.elapsed().as_secs_f64();
        if self.mutant.class == Class::Simulator {
            return Ok(());
        }
        if self.options.witnesses != WitnessMode::Skip {
            self.update_witness(program, result)?;
        }
        match self.options.ablation && result.is_found() {
            true => self.ablate(program, result),
            false => Ok(()),
        }
    }

    fn hunt_repeatedly(&self, program: &Path, result: &mut MutantResult) -> Result<(), String> {
        for number in 0..self.options.hunts {
            let hunt = run_hunt(self.hunt(program, number))?;
            let is_found = hunt.failure.is_some();
            result.add(hunt);
            // If the first hunt finds nothing, the others are skipped.
            if !is_found && number == 0 {
                break;
            }
        }
        Ok(())
    }

    /// Each mutant has its own seeds. The results are then independent, and a score also tests the correct server widely.
    fn first_seed(&self) -> u64 {
        let place = fingerprint(self.mutant.id.as_bytes()) % (HUNT_GAP / MUTANT_GAP);
        self.options.first_seed + place * MUTANT_GAP
    }

    /// Returns the hunt with this number, counted from 0.
    pub(super) fn hunt(&self, program: &Path, number: u64) -> Hunt {
        Hunt {
            program: program.to_owned(),
            mutants: self.mutant.id.clone(),
            task: HuntTask::Seeds {
                first: self.first_seed() + number * HUNT_GAP,
                count: self.options.seeds,
            },
            twice: self.mutant.oracles.iter().any(|oracle| oracle == "DET"),
            disabled: Disabled::default(),
        }
    }

    /// Tests a mutant of the simulator: it is detected if the mutant `hidden` is found without it and missed with it.
    fn hides(&self, hidden: &str, program: &Path, result: &mut MutantResult) -> Result<(), String> {
        let mut hunt = self.hunt(program, 0);
        hunt.mutants = hidden.to_owned();
        let without = hunt.run()?;
        if without.failure.is_none() {
            return Err(format!(
                "{hidden}, which it should hide, is not found without it either"
            ));
        }
        hunt.mutants = format!("{},{hidden}", self.mutant.id);
        let first = self.first_seed();
        hunt.task = HuntTask::Seeds {
            first,
            count: (without.seeds * HIDING_FACTOR).max(HIDING_SEEDS_MIN),
        };
        let with = hunt.run()?;
        let is_hidden = with.failure.is_none();
        let failure = is_hidden.then(|| SeedResult {
            seed: first,
            oracle: Some("RED".to_owned()),
            message: format!(
                "{hidden} is found after {} seeds without it, and missed in {} seeds with it",
                without.seeds, with.seeds
            ),
            ..SeedResult::default()
        });
        let seeds = with.seeds;
        result.add(HuntResult { seeds, failure });
        Ok(())
    }

    /// Determines what is needed to find the mutant: its oracle, if every hunt ended with the same one, and each kind of
    /// fault in the smallest plan, or in the first failing plan if there is no smallest one.
    fn ablate(&self, program: &Path, result: &mut MutantResult) -> Result<(), String> {
        let median = result.median().unwrap_or(self.options.seeds);
        let count = (median * ABLATION_FACTOR).max(ABLATION_SEEDS_MIN);
        if count > ABLATION_SEEDS_MAX {
            return Ok(());
        }
        let is_missed = |disabled: Disabled| -> Result<bool, String> {
            let mut hunt = self.hunt(program, 0);
            let first = self.first_seed();
            hunt.task = HuntTask::Seeds { first, count };
            hunt.disabled = disabled;
            Ok(run_hunt(hunt)?.failure.is_none())
        };
        result.is_ablated = true;
        let mut oracles = result.oracles.keys().cloned();
        if let (Some(oracle), None) = (oracles.next(), oracles.next()) {
            let disabled = Disabled {
                oracles: vec![oracle.clone()],
                ..Disabled::default()
            };
            result.needed_oracle = is_missed(disabled)?.then_some(oracle);
        }
        let first = result.first_find.clone().unwrap_or_default();
        let smallest = result.size.as_ref().map(|size| size.kinds.clone());
        for fault in smallest.unwrap_or(first.faults) {
            // If the kind as a whole is not needed, neither is a variety of it.
            let kind = fault.split(' ').next().unwrap_or_default();
            if kind != fault && !result.needed_faults.iter().any(|needed| needed == kind) {
                continue;
            }
            let disabled = Disabled {
                faults: vec![fault.clone()],
                ..Disabled::default()
            };
            if is_missed(disabled)? {
                result.needed_faults.push(fault);
            }
        }
        Ok(())
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "hunts are timed by the real clock"
)]
fn now() -> Instant {
    Instant::now()
}

/// Hunts for several mutants of a combined program, on the seeds of the first one. `add` receives the result of each.
pub(super) fn hunt_together(
    options: &ScoreOptions,
    program: &Path,
    pool: &[Mutant],
    commit: &str,
    add: &dyn Fn(MutantResult) -> Result<(), String>,
) -> Result<(), String> {
    let mutant = pool[0].clone();
    let first = Evaluation { options, mutant };
    let run = |ids: &[String], seeds: Range<u64>| {
        let hunt = Hunt {
            mutants: ids.join(","),
            task: HuntTask::Seeds {
                first: seeds.start,
                count: seeds.end - seeds.start,
            },
            ..first.hunt(program, 0)
        };
        Ok(run_hunt(hunt)?.failure)
    };
    let report = |id: &str, hunt: HuntResult| {
        let mutant = pool.iter().find(|mutant| mutant.id == id);
        let mut result = MutantResult::new(mutant.expect("it is in the pool"), commit);
        result.add(hunt);
        add(result)
    };
    let hunt = PoolHunt {
        seeds: first.first_seed()..first.first_seed() + options.seeds,
        run: &run,
        report: &report,
    };
    let ids = pool.iter().map(|mutant| mutant.id.clone());
    hunt.hunt(ids.collect(), hunt.seeds.start)
}

/// Hunts until a seed fails because of the mutant. Seeds that also fail without it are skipped.
pub(super) fn run_hunt(mut hunt: Hunt) -> Result<HuntResult, String> {
    let mut seeds = 0;
    loop {
        let result = hunt.run()?;
        seeds += result.seeds;
        let Some(failure) = &result.failure else {
            return Ok(HuntResult { seeds, ..result });
        };
        // In a separate program the mutant is always active and the check is not possible.
        let is_combined = hunt.program.ends_with(COMBINED_PROGRAM);
        if !is_combined || hunt.without_mutants(failure.seed).run()?.failure.is_none() {
            return Ok(HuntResult { seeds, ..result });
        }
        eprintln!("seed {} fails without any mutant", failure.seed);
        if !hunt.skip_to_after(failure.seed) {
            let failure = None;
            return Ok(HuntResult { seeds, failure });
        }
    }
}
