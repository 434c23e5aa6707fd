//! Witnesses: for each mutant the smallest known plan that fails with it and passes without it.
//!
//! A plan depends on exact times, so a change of the server or the simulator may make it pass with its mutant, too. Such a
//! stale plan proves nothing. Its faults usually still suit the mutant, so it is first tried with other random decisions. Failing
//! that, it is replaced by the shrunk plan of a new find, or deleted.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    Mutant, MutantResult, ScoreOptions,
    evaluation::{Evaluation, run_hunt},
    files,
    hunt::{Hunt, HuntTask},
    results::PlanSize,
};
use crate::{plan::Reseed, seed::AnyPlan};

/// The directory of the witnesses, beside the mutants.
const WITNESSES: &str = "witness";

/// The most runs of a stale plan with other random decisions.
const RESEEDS_MAX: u64 = 200;

/// The treatment of witnesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WitnessMode {
    /// They are not run.
    Skip,
    /// They are run, and no file changes.
    Check,
    /// Stale and missing ones are made from a find. Stale ones are deleted if there is none.
    Repair,
}

/// The state of a witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WitnessState {
    /// It fails with its mutant.
    Detects,
    /// It passes with its mutant, also fails without it, cannot be read, or has no mutant.
    Stale,
    /// It was stale or missing, and was reseeded or made from a find.
    Regenerated,
    /// It was stale, and nothing replaces it.
    Deleted,
}

/// The result of checking one witness: the id, and its state or the reason why it could not be checked.
pub(super) type WitnessResult = (String, Result<WitnessState, String>);

impl fmt::Display for WitnessState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            WitnessState::Detects => "detects its mutant",
            WitnessState::Stale => "is STALE",
            WitnessState::Regenerated => "was regenerated",
            WitnessState::Deleted => "was stale and is deleted",
        })
    }
}

impl ScoreOptions {
    /// Checks or repairs the witnesses of the selected mutants, and calls `each` for each result as soon as it is known.
    /// Only a mutant with a stale witness is hunted, and no score is written. Errors: a mutant does not apply, or the
    /// scratch tree cannot be built.
    pub(super) fn check_witnesses(
        &self,
        each: impl Fn(&WitnessResult) + Sync,
    ) -> Result<Vec<WitnessResult>, String> {
        let all = Mutant::load_all(&self.mutants)?;
        let mut selected = self.selected(&all)?;
        selected.retain(|mutant| self.witness_path(&mutant.id).exists());
        let results = Mutex::new(Vec::new());
        let add = |result: WitnessResult| {
            each(&result);
            results.lock().push(result);
        };
        for path in files::with_extension(&self.mutants.join(WITNESSES), "json")? {
            let id = path.file_stem().unwrap_or_default().to_string_lossy();
            if self.only.is_empty() && all.iter().all(|mutant| mutant.id != id) {
                add((id.into_owned(), self.discard(&path)));
            }
        }
        if !selected.is_empty() {
            self.run_jobs(&all, selected, |evaluation, program| {
                let state = program.and_then(|program| evaluation.witness_alone(&program));
                add((evaluation.mutant.id, state));
                Ok(())
            })?;
        }
        Ok(results.into_inner())
    }

    fn witness_path(&self, id: &str) -> PathBuf {
        self.mutants.join(format!("{WITNESSES}/{id}.json"))
    }

    fn changes_witnesses(&self) -> bool {
        self.witnesses == WitnessMode::Repair && self.updates_repository
    }

    /// Deletes a stale witness if files may change.
    fn discard(&self, path: &Path) -> Result<WitnessState, String> {
        match self.changes_witnesses() {
            true => files::remove(path).map(|()| WitnessState::Deleted),
            false => Ok(WitnessState::Stale),
        }
    }
}

impl Evaluation<'_> {
    /// Checks the saved witness, and hunts the mutant if it must be replaced.
    fn witness_alone(&self, program: &Path) -> Result<WitnessState, String> {
        let path = self.options.witness_path(&self.mutant.id);
        if self.size_if_detects(program, &path)?.is_some() {
            return Ok(WitnessState::Detects);
        }
        if self.reseed_witness(program)?.is_some() {
            return Ok(WitnessState::Regenerated);
        }
        let mut result = MutantResult::new(&self.mutant, "");
        if self.options.witnesses == WitnessMode::Repair {
            result.add(run_hunt(self.hunt(program, 0))?);
        }
        self.replace_witness(program, &mut result)?;
        Ok(result.witness.unwrap_or(WitnessState::Stale))
    }

    /// Checks the saved witness after the hunts of a score, and replaces it by their first find if necessary.
    pub(super) fn update_witness(
        &self,
        program: &Path,
        result: &mut MutantResult,
    ) -> Result<(), String> {
        let path = self.options.witness_path(&self.mutant.id);
        result.size = self.size_if_detects(program, &path)?;
        if result.size.is_some() {
            result.witness = Some(WitnessState::Detects);
            return Ok(());
        }
        result.size = self.reseed_witness(program)?;
        if result.size.is_none() {
            return self.replace_witness(program, result);
        }
        result.witness = Some(WitnessState::Regenerated);
        Ok(())
    }

    /// Gives the stale plan of a cluster other random decisions until it detects the mutant, if files may change. Returns its
    /// size then.
    fn reseed_witness(&self, program: &Path) -> Result<Option<PlanSize>, String> {
        let saved = AnyPlan::load(&self.options.witness_path(&self.mutant.id));
        let (Ok(AnyPlan::Cluster(mut plan)), true) = (saved, self.options.changes_witnesses())
        else {
            return Ok(None);
        };
        for salt in 1..=RESEEDS_MAX {
            plan.reseed = Some(Reseed { at_ms: 0, salt });
            if let Some(size) = self.save_if_detects(program, &plan.to_json())? {
                return Ok(Some(size));
            }
        }
        Ok(None)
    }

    /// Returns the size of a plan that fails because of the mutant, and saves it as the witness if files may change.
    fn save_if_detects(&self, program: &Path, json: &str) -> Result<Option<PlanSize>, String> {
        let (options, id) = (self.options, &self.mutant.id);
        let candidate = options.work_dir.join(format!("{WITNESSES}/{id}.json"));
        files::write(&candidate, json.as_bytes())?;
        let size = self.size_if_detects(program, &candidate)?;
        if size.is_some() && options.changes_witnesses() {
            files::write(&options.witness_path(id), json.as_bytes())?;
        }
        Ok(size)
    }

    /// Replaces a stale or missing witness, as far as the options allow.
    fn replace_witness(&self, program: &Path, result: &mut MutantResult) -> Result<(), String> {
        let (options, id) = (self.options, &self.mutant.id);
        let path = options.witness_path(id);
        if options.witnesses == WitnessMode::Repair
            && let Some(json) = self.shrink_first_find(program, result)?
        {
            result.size = self.save_if_detects(program, &json)?;
            if result.size.is_some() && options.updates_repository {
                result.witness = Some(WitnessState::Regenerated);
                return Ok(());
            }
        }
        if path.exists() {
            result.witness = Some(options.discard(&path)?);
        }
        Ok(())
    }

    /// Returns the size of a saved plan if it fails because of the mutant.
    fn size_if_detects(&self, program: &Path, path: &Path) -> Result<Option<PlanSize>, String> {
        let Ok(plan) = AnyPlan::load(path) else {
            return Ok(None);
        };
        let hunt = Hunt {
            task: HuntTask::Plan { path: path.into() },
            ..self.hunt(program, 0)
        };
        Ok(run_hunt(hunt)?.failure.map(|_| PlanSize::of(&plan)))
    }

    /// Returns the first failing plan, shrunk, as JSON. `None` if no hunt failed or the plan could not be shrunk.
    fn shrink_first_find(
        &self,
        program: &Path,
        result: &MutantResult,
    ) -> Result<Option<String>, String> {
        let Some(first) = &result.first_find else {
            return Ok(None);
        };
        let hunt = Hunt {
            task: HuntTask::Shrink { seed: first.seed },
            ..self.hunt(program, 0)
        };
        Ok(hunt.run()?.failure.and_then(|failure| failure.shrunk))
    }
}
