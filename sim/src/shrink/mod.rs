//! Reduces a failing plan to a small one that fails in the same way.
//!
//! A drawn plan has dozens of faults and hundreds of operations, of which a handful cause the failure. Running reduced
//! plans finds them faster than reading a trace.
//!
//! ```text
//!   plan ──► optional parts ──► freeze ──► faults ──► clients ──► cluster ──► operations ──┐
//!   faults and operations again ◄── times ◄── settings ◄── cluster ◄── faults again ◄──────┘
//! ```
//! * **Same failure** ([`Cause`]): the same oracle reports a violation of the same key. Without this condition shrinking
//!   would end at a different or trivial bug.
//! * **Optional parts** ([`settings`]): idle hours, backups, the upgrade, the limit of the history, and zones.
//! * **Cluster** ([`cluster`]): fewer shards, nodes, and roles of API and Redis clients. It is tried again when few faults and
//!   operations are left.
//! * **Freeze** ([`freeze`]): a run records when each operation began and when each fault was injected. The plan is
//!   rewritten with these times, without the parts that never happened. Removing an element then does not move the
//!   others: an operation begins at its time, and a fault that waited for the 150th sync waits for the first sync from
//!   that millisecond on. If the failure does not survive this, it is tried again after each reduction.
//! * **Delta debugging** ([`delta_debugging`]; Zeller and Hildebrandt, "Simplifying and isolating failure-inducing
//!   input", 2002): removes one part after another, halves first, then smaller ones, until no single element can be
//!   removed. Parts that can be removed one by one are also tried together, which mostly works.
//! * **Settings** ([`settings`]): first, limits are set to their minimum, so that fewer operations fill memtables and
//!   logs. At the end, irrelevant limits return to their defaults, and disks and links become fast and reliable.
//! * **Sampled disks** ([`settings`]): oracles that examine disks only now and then examine them more often.
//! * **Redraw** ([`redraw`]): if no operation can be removed because the data layout of all later ones would change, a
//!   few operations are drawn from other seeds.
//! * **Task order**: madsim draws the order of ready tasks from one generator, so every change of a plan changes it.
//!   After large changes several orders are tried.
//!
//! Invariants:
//! 1. Every accepted plan fails in the same way, and so does the result.
//! 2. The result does not depend on the number of parallel runs: candidates are tried in blocks of a fixed size, and the
//!    next step depends on their results only.
//! 3. There are at most [`RUNS_MAX`] runs. If the limit was not reached, no single fault and no single operation of the
//!    result can be removed ([`Shrunk::is_minimal`]).
//!
//! Left out: the behaviour of single clients, and parameters of faults other than their times and nodes. A role without
//! operations stays if a later client needs its number.

mod cause;
mod cluster;
mod delta_debugging;
mod freeze;
mod redraw;
mod settings;
mod shrinker;
mod times;

#[cfg(test)]
mod tests;

pub use cause::Cause;
pub use shrinker::{Runner, ShrinkProgress};

use shrinker::Shrinker;

use crate::{plan::Plan, world::RunOutcome};

/// The maximum number of runs for one plan.
pub const RUNS_MAX: usize = 600;

/// The runs that are kept for the steps after the removal of operations, which could use up all of them.
const LAST_STEPS_RUNS: usize = 150;

/// The result of shrinking a plan.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The shrunk plan, which fails.
    pub plan: Plan,
    /// The outcome of its run.
    pub outcome: RunOutcome,
    /// The number of runs.
    pub runs: usize,
    /// True if no single fault and no single operation can be removed; false if the limit of runs was reached before this
    /// was known.
    pub is_minimal: bool,
}

/// Shrinks a failing plan with `jobs` parallel runs, and calls `on_progress` after each block of runs. Errors: the plan
/// does not fail.
pub fn shrink(
    plan: &Plan,
    jobs: usize,
    runner: &Runner<'_>,
    on_progress: &mut dyn FnMut(ShrinkProgress),
) -> Result<Shrunk, String> {
    let mut shrinker = Shrinker::new(&freeze::with_salts(plan), jobs, runner, on_progress)?;
    shrinker.reserved_runs = LAST_STEPS_RUNS;
    shrinker.remove_optional_parts();
    shrinker.freeze();
    shrinker.remove_faults();
    shrinker.freeze_again();
    shrinker.remove_clients();
    shrinker.smaller_cluster();
    shrinker.freeze_again();
    shrinker.examine_disks_often();
    shrinker.remove_later_operations();
    shrinker.tiny_limits();
    shrinker.freeze_again();
    shrinker.remove_later_operations();
    shrinker.remove_operation_groups();
    shrinker.redraw_operations();
    shrinker.remove_operations();
    shrinker.reserved_runs = 0;
    shrinker.remove_faults_in_other_orders();
    shrinker.smaller_cluster();
    shrinker.default_settings();
    shrinker.simplify_times();
    // Later steps may have made further elements removable.
    while !shrinker.is_exhausted()
        && (shrinker.remove_single_elements() || shrinker.simplify_times())
    {}
    Ok(shrinker.shrunk())
}
