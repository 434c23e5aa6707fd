//! Runs candidates for a smaller plan, and keeps the smallest one that fails in the same way.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

use parking_lot::Mutex;

use super::{Cause, RUNS_MAX, Shrunk};
use crate::{draw::fingerprint, plan::Plan, world::RunOutcome};

/// The number of candidates that are tried together. It is independent of the number of jobs, so the result does not
/// depend on the machine.
pub(super) const BLOCK: usize = 4;

/// Runs a plan.
pub type Runner<'a> = dyn Fn(&Plan) -> RunOutcome + Sync + 'a;

/// The progress of shrinking.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShrinkProgress {
    /// The number of runs so far.
    pub runs: usize,
    /// The number of remaining faults.
    pub faults: usize,
    /// The maximum number of remaining operations.
    pub operations: u64,
}

/// The smallest failing plan so far, and the state of the search.
pub(super) struct Shrinker<'a> {
    pub plan: Plan,
    /// The outcome of its run.
    pub outcome: RunOutcome,
    pub cause: Cause,
    /// Fingerprints of the plans that did not fail in the same way. They are not run again.
    rejected: BTreeSet<u64>,
    runs: usize,
    /// The number of runs that the present steps must leave to later ones.
    pub reserved_runs: usize,
    jobs: usize,
    runner: &'a Runner<'a>,
    on_progress: &'a mut dyn FnMut(ShrinkProgress),
    /// True if no single fault or operation could be removed since the last change.
    pub is_minimal: bool,
}

impl<'a> Shrinker<'a> {
    /// Runs the plan to determine its failure. Errors: the plan does not fail.
    pub fn new(
        plan: &Plan,
        jobs: usize,
        runner: &'a Runner<'a>,
        on_progress: &'a mut dyn FnMut(ShrinkProgress),
    ) -> Result<Self, String> {
        let outcome = runner(plan);
        let Some(violation) = &outcome.violation else {
            return Err(format!("the plan of seed {} does not fail", plan.seed));
        };
        Ok(Shrinker {
            plan: plan.clone(),
            cause: Cause::of(violation),
            outcome,
            rejected: BTreeSet::new(),
            runs: 1,
            reserved_runs: 0,
            jobs,
            runner,
            on_progress,
            is_minimal: false,
        })
    }

    /// Runs candidates in order and accepts the first one that fails in the same way. Returns its index.
    pub fn accept_first(&mut self, candidates: Vec<Plan>) -> Option<usize> {
        for (block, plans) in candidates.chunks(BLOCK).enumerate() {
            let verdicts = self.run_block(plans);
            if let Some((place, outcome)) = first(verdicts) {
                self.accept(plans[place].clone(), outcome);
                return Some(block * BLOCK + place);
            }
        }
        None
    }

    /// Runs up to one block of candidates. Returns the outcomes of those that fail in the same way; `None` for the others,
    /// for invalid plans, and for plans beyond the limit of runs.
    pub fn run_block(&mut self, plans: &[Plan]) -> Vec<Option<RunOutcome>> {
        let hashes: Vec<u64> = plans.iter().map(plan_hash).collect();
        let is_new = |place: &usize| !self.rejected.contains(&hashes[*place]);
        let mut places: Vec<usize> = (0..plans.len()).filter(is_new).collect();
        places.truncate(self.runs_left());
        self.runs += places.len();
        let fresh: Vec<Plan> = places.iter().map(|place| plans[*place].clone()).collect();
        let outcomes = run_all(&fresh, self.jobs, self.runner);
        let mut verdicts = vec![None; plans.len()];
        for (place, outcome) in places.into_iter().zip(outcomes) {
            let violation = outcome.violation.as_ref();
            match violation.is_some_and(|violation| Cause::of(violation) == self.cause) {
                true => verdicts[place] = Some(outcome),
                false => drop(self.rejected.insert(hashes[place])),
            }
        }
        self.report_progress();
        verdicts
    }

    /// Replaces the current plan by a smaller one with this outcome.
    pub fn accept(&mut self, plan: Plan, outcome: RunOutcome) {
        self.plan = plan;
        self.outcome = outcome;
        self.is_minimal = false;
        self.report_progress();
    }

    /// True if the limit of runs is reached.
    pub fn is_exhausted(&self) -> bool {
        self.runs_left() == 0
    }

    fn runs_left(&self) -> usize {
        RUNS_MAX.saturating_sub(self.runs + self.reserved_runs)
    }

    /// Returns the result.
    pub fn shrunk(self) -> Shrunk {
        Shrunk {
            plan: self.plan,
            outcome: self.outcome,
            runs: self.runs,
            is_minimal: self.is_minimal,
        }
    }

    fn report_progress(&mut self) {
        (self.on_progress)(ShrinkProgress {
            runs: self.runs,
            faults: self.plan.faults.len(),
            operations: self.plan.operations_max(),
        });
    }
}

/// The fingerprint of a plan.
fn plan_hash(plan: &Plan) -> u64 {
    fingerprint(plan.to_json().as_bytes())
}

fn first(verdicts: Vec<Option<RunOutcome>>) -> Option<(usize, RunOutcome)> {
    let mut verdicts = verdicts.into_iter().enumerate();
    verdicts.find_map(|(place, verdict)| Some((place, verdict?)))
}

/// Runs all plans on `jobs` threads. Returns the outcomes in the order of the plans.
fn run_all(plans: &[Plan], jobs: usize, runner: &Runner<'_>) -> Vec<RunOutcome> {
    let next = AtomicUsize::new(0);
    let done = Mutex::new(vec![RunOutcome::default(); plans.len()]);
    thread::scope(|scope| {
        for _ in 0..jobs.clamp(1, plans.len().max(1)) {
            scope.spawn(|| {
                while let Some((at, plan)) = take(&next, plans) {
                    if plan.check().is_ok() {
                        let outcome = runner(plan);
                        done.lock()[at] = outcome;
                    }
                }
            });
        }
    });
    done.into_inner()
}

fn take<'a>(next: &AtomicUsize, plans: &'a [Plan]) -> Option<(usize, &'a Plan)> {
    let at = next.fetch_add(1, Ordering::Relaxed);
    Some((at, plans.get(at)?))
}
