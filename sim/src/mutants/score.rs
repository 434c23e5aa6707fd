//! The mutation score: builds programs with planted mutants, evaluates every mutant and saves the results.

use std::{
    collections::{BTreeMap, BTreeSet},
    num::NonZero,
    path::{Path, PathBuf},
    sync::mpsc::{self, SyncSender},
    thread,
};

use parking_lot::Mutex;

use super::{
    Mutant, MutantResult, WitnessMode,
    evaluation::{Evaluation, hunt_together},
    files,
    first_sight::FirstSight,
    planting::{self, COMBINED_PROGRAM, Combined},
    results::{RESULTS, Results},
    score_page,
    scratch_tree::{Build, ScratchTree, commit},
};
use crate::campaign::campaign;

/// The options of a score.
#[derive(Clone, Debug)]
pub struct ScoreOptions {
    /// The repository.
    pub root: PathBuf,
    /// The directory for the scratch tree, programs and results.
    pub work_dir: PathBuf,
    /// The way in which the scratch tree is built.
    pub build: Build,
    /// The directory of the mutants.
    pub mutants: PathBuf,
    /// The ids of the mutants to evaluate; all if it is empty.
    pub only: Vec<String>,
    /// The maximum number of seeds per hunt.
    pub seeds: u64,
    /// The number of hunts per mutant that the first hunt finds.
    pub hunts: u64,
    /// The number of mutants that share a hunt; `None` if each has its own.
    pub pool_size: Option<NonZero<usize>>,
    /// The first seed.
    pub first_seed: u64,
    /// The number of parallel hunts.
    pub jobs: usize,
    /// True if mutants with a result for the current commit are skipped.
    pub resume: bool,
    /// The number of selected mutants that are evaluated, those with the oldest results; `None` for all.
    pub oldest: Option<usize>,
    /// True if mutants are also hunted without single oracles and faults.
    pub ablation: bool,
    /// The treatment of the smallest plan that detects each mutant.
    pub witnesses: WitnessMode,
    /// True if the score and the witnesses in the repository are updated.
    pub updates_repository: bool,
    /// True if the combined program of an earlier score is used.
    pub skips_build: bool,
}

/// A mutant and the program that contains it.
struct EvaluationJob {
    mutant: Mutant,
    program: Result<PathBuf, String>,
}

impl ScoreOptions {
    /// The selected mutants. Errors: an id does not exist, or a mutant does not apply.
    pub(super) fn selected(&self, all: &[Mutant]) -> Result<Vec<Mutant>, String> {
        let ids: BTreeSet<&str> = all.iter().map(|mutant| mutant.id.as_str()).collect();
        if let Some(unknown) = self.only.iter().find(|id| !ids.contains(id.as_str())) {
            return Err(format!(
                "{}: there is no mutant {unknown}",
                self.mutants.display()
            ));
        }
        let is_selected = |mutant: &&Mutant| self.only.is_empty() || self.only.contains(&mutant.id);
        let selected = all.iter().filter(is_selected);
        selected
            .map(|mutant| planting::plant_one(&self.root, mutant).map(|_| mutant.clone()))
            .collect()
    }

    /// Evaluates the mutants, and calls `each` for each result as soon as it is known. Errors: a mutant does not apply,
    /// the file of results is damaged, or the scratch tree cannot be built.
    pub fn score(&self, each: impl Fn(&MutantResult) + Sync) -> Result<Vec<MutantResult>, String> {
        let all = Mutant::load_all(&self.mutants)?;
        let mut selected = self.selected(&all)?;

        let commit = self.hunted_commit()?;
        let path = self.results_path();
        // Also without `resume`: a damaged file must stop the score before its builds and hunts.
        let known = Results::load(&path)?;
        if let Some(count) = self.oldest {
            let oldest = known.oldest(&selected, count);
            selected.retain(|mutant| oldest.contains(&mutant.id));
        }
        if self.resume {
            let is_new =
                |mutant: &Mutant| known.0.get(&mutant.id).is_none_or(|r| r.commit != commit);
            selected.retain(is_new);
        }
        let count = selected.len();
        let results = Mutex::new(Vec::new());
        let day = crate::commit::day_of(&self.root, commit.trim_end_matches('+'));
        let add = |mut result: MutantResult| -> Result<(), String> {
            result.day.clone_from(&day);
            each(&result);
            let mut results = results.lock();
            results.push(result.clone());
            self.print_progress(&results, count);
            // Saved after each mutant, because the process may be ended at any time.
            let mut saved = Results::load(&path)?;
            saved.insert(result.clone());
            saved.save(&path)?;
            if !self.updates_repository {
                return Ok(());
            }
            let mut first_sight = FirstSight::load(&self.root)?;
            if let Some(mutant) = all.iter().find(|mutant| mutant.id == result.id) {
                first_sight.add(mutant, &result, self.seeds);
                first_sight.save(&self.root)?;
            }
            score_page::write(&self.root, &all, &saved, &first_sight)
        };
        let pooled = Mutex::new(BTreeMap::<PathBuf, Vec<Mutant>>::new());
        self.run_jobs(&all, selected, |evaluation, program| match program {
            Ok(program) if evaluation.is_pooled(&program) => {
                pooled
                    .lock()
                    .entry(program)
                    .or_default()
                    .push(evaluation.mutant);
                Ok(())
            }
            program => add(evaluation.run(program, &commit)),
        })?;
        self.run_pools(pooled.into_inner(), &commit, &add)?;
        let mut results = results.into_inner();
        results.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(results)
    }

    /// Hunts the mutants of each program in pools, `jobs` of them at a time.
    fn run_pools(
        &self,
        mut pooled: BTreeMap<PathBuf, Vec<Mutant>>,
        commit: &str,
        add: &(dyn Fn(MutantResult) -> Result<(), String> + Sync),
    ) -> Result<(), String> {
        let size = self.pool_size.map_or(1, NonZero::get);
        let mut pools = Vec::new();
        for (program, mutants) in &mut pooled {
            mutants.sort_by(|one, other| one.id.cmp(&other.id));
            pools.extend(mutants.chunks(size).map(|pool| (program, pool)));
        }
        let mut result = Ok(());
        let hunt = |place: &u64| {
            let (program, pool) = pools[*place as usize];
            hunt_together(self, program, pool, commit, add)
        };
        campaign(
            0..pools.len() as u64,
            self.jobs,
            |place| place,
            hunt,
            |_, hunted| {
                result = hunted;
                result.is_ok()
            },
        );
        result
    }

    /// Returns the commit of the programs that are hunted. Errors: there is no earlier build to use.
    fn hunted_commit(&self) -> Result<String, String> {
        match self.skips_build {
            true => files::bytes(&self.built_commit_path())
                .map(|commit| String::from_utf8_lossy(&commit).into_owned())
                .ok_or("no program was built: run the command without --no-build".to_owned()),
            false => Ok(commit(&self.root)),
        }
    }

    fn built_commit_path(&self) -> PathBuf {
        self.work_dir.join("bin/commit")
    }

    /// The file with the results. Those of another directory of mutants have a file of their own.
    fn results_path(&self) -> PathBuf {
        let name = self.mutants.file_name().unwrap_or_default();
        match self.updates_repository {
            true => self.root.join(RESULTS),
            false => (self.work_dir).join(format!("results-{}.json", name.to_string_lossy())),
        }
    }

    /// Prints the progress and an estimate of the remaining time.
    fn print_progress(&self, done: &[MutantResult], count: usize) {
        let times = done.iter().filter_map(|result| result.times);
        let seconds: f64 = times.map(|times| times.seconds).sum();
        let mean = seconds / done.len() as f64 / self.jobs.max(1) as f64;
        let minutes = mean * (count - done.len()) as f64 / 60.0;
        let remaining = match self.pool_size {
            Some(_) => String::new(),
            None => format!(", about {minutes:.0} min remaining"),
        };
        eprintln!("{} of {count} mutants{remaining}", done.len());
    }

    /// Builds the programs, and evaluates mutants in parallel as soon as their program is built.
    pub(super) fn run_jobs(
        &self,
        all: &[Mutant],
        selected: Vec<Mutant>,
        evaluate: impl Fn(Evaluation<'_>, Result<PathBuf, String>) -> Result<(), String> + Sync,
    ) -> Result<(), String> {
        let (sender, jobs) = mpsc::sync_channel(selected.len());
        let jobs = Mutex::new(jobs);
        thread::scope(|scope| {
            let workers = (0..self.jobs.max(1)).map(|_| {
                scope.spawn(|| {
                    loop {
                        let job = jobs.lock().recv();
                        match job {
                            Ok(EvaluationJob { mutant, program }) => {
                                let options = self;
                                evaluate(Evaluation { options, mutant }, program)?;
                            }
                            Err(_) => return Ok(()),
                        }
                    }
                })
            });
            let workers: Vec<_> = workers.collect();
            let built = self.build(all, selected, &sender);
            drop(sender);
            let ends = workers.into_iter().map(|worker| worker.join());
            let ends: Result<Vec<()>, String> = ends
                .map(|end| end.unwrap_or(Err("a worker panicked".to_owned())))
                .collect();
            built.and(ends.map(drop))
        })
    }

    /// Builds combined programs, then one program for each of the other mutants. The first one has all mutants that fit,
    /// so that it shows whether they compile. Further ones have the selected mutants that overlap those.
    fn build(
        &self,
        all: &[Mutant],
        selected: Vec<Mutant>,
        sender: &SyncSender<EvaluationJob>,
    ) -> Result<(), String> {
        let mut tree = ScratchTree::create(&self.root, &self.work_dir, &self.build)?;
        let (mut candidates, mut others) = (all.to_vec(), selected);
        candidates.sort_by_key(|mutant| !others.iter().any(|other| other.id == mutant.id));
        if !self.skips_build {
            files::write(&self.built_commit_path(), commit(&self.root).as_bytes())?;
        }
        let (mut folder, mut number) = (self.work_dir.join("bin"), 1);
        while self.skips_build || others.len() > 1 || others.iter().any(|it| !it.blinds.is_empty())
        {
            let program = folder.join(COMBINED_PROGRAM);
            let ids = self.build_combined(&mut tree, &candidates, &program)?;
            if ids.is_empty() {
                break;
            }
            for mutant in others.extract_if(.., |mutant| ids.contains(&mutant.id)) {
                let program = Ok(program.clone());
                // If all workers have ended, one of them returned the error.
                let _ = sender.send(EvaluationJob { mutant, program });
            }
            candidates.clone_from(&others);
            number += 1;
            folder = self.work_dir.join(format!("bin/{number}"));
        }
        for mutant in others {
            let program = self.build_separately(&mut tree, &mutant);
            let _ = sender.send(EvaluationJob { mutant, program });
        }
        tree.plant(&planting::ChangedFiles::new())
    }

    /// Builds a combined program of the candidates that fit together. Returns their ids.
    fn build_combined(
        &self,
        tree: &mut ScratchTree,
        candidates: &[Mutant],
        program: &Path,
    ) -> Result<BTreeSet<String>, String> {
        let list = program.with_extension("json");
        if self.skips_build {
            let ids = files::bytes(&list).unwrap_or_default();
            return Ok(serde_json::from_slice(&ids).unwrap_or_default());
        }
        let Combined { changed_files, ids } = planting::plant_combined(&self.root, candidates)?;
        if ids.is_empty() {
            return Ok(ids);
        }
        tree.plant(&changed_files)?;
        tree.build(program).map_err(|error| {
            format!("{error}\nCorrect the mutant that these lines name, or remove its `part`.")
        })?;
        let json = serde_json::to_vec(&ids).map_err(|error| error.to_string())?;
        files::write(&list, &json)?;
        Ok(ids)
    }

    fn build_separately(&self, tree: &mut ScratchTree, mutant: &Mutant) -> Result<PathBuf, String> {
        let program = self.work_dir.join("bin").join(&mutant.id);
        tree.plant(&planting::plant_one(&self.root, mutant)?)?;
        tree.build(&program)?;
        Ok(program)
    }
}
