//! The linearizability checker for registers.
//!
//! A history is linearizable (Herlihy and Wing, 1990) if every operation can be assigned one moment between
//! its invocation and its completion such that a plain register, to which the operations are applied at those
//! moments, gives the recorded answers. Linearizability is *local*: a history is linearizable exactly if its
//! part for each key is. So each key is judged separately, by three methods that must never contradict each
//! other:
//!
//! 1. **Witness** (`witness.rs`): answers contain revisions, which give the order in which the store claims
//!    to have applied the operations. If it is valid, that is a proof, found in O(n log n). If not, nothing is proved.
//! 2. **Zones** (`zones.rs`): if every value is written once, the time in which a key held it is known. Comparing these
//!    times gives an order or a contradiction, in O(n log n) too, however many clients there are.
//! 3. **Search** (`search.rs`): it tries the possible orders (Wing and Gong), and remembers which pairs (set
//!    of placed operations, state) were in vain (Lowe). It is complete, but exponential in the worst case,
//!    and so limited (`limits.rs`). Beyond the limit the verdict is "undecided".
//!
//! The register (`model.rs`) supports put, get, delete and compare-and-set. It also checks the revisions:
//! each write has a greater one than the write before, and a read returns the revision of the write whose
//! value it returns.
//!
//! A violation is explained by a smallest set of operations that cannot all be true (`contradiction.rs`).
//!
//! # Unknown outcomes
//!
//! An operation with an unknown outcome may be placed anywhere after its invocation, or nowhere. Trying all
//! of that would double the work for each of them. But such an operation matters only where a later answer is
//! impossible without it, so it is tried only there.
//!
//! # Invariants
//!
//! * `Linearizable` is returned only with an order that was tested operation by operation (`proof.rs`), whichever
//!   method found it.
//! * `Violation` is returned only after the search has exhausted all orders of the operations that it names. (Two
//!   different sets of operations count as the same if their 128-bit fingerprints collide. With a billion remembered
//!   sets the probability is below 10⁻²⁰.)
//! * A verdict depends on the history alone, not on the machine, the time or its speed, if only steps are limited.
//!
//! # What is left out
//!
//! * Scans and transactions over several keys, which are not registers.
//! * The store revision in answers of operations that changed nothing. The witness uses it, but it is not
//!   checked.

mod contradiction;
mod demand;
mod explanation;
mod fingerprint;
mod keys;
mod limits;
mod memo;
mod model;
mod moves;
mod proof;
mod register;
mod search;
mod timeline;
mod uncertain;
mod verdict;
mod witness;
mod zone_order;
mod zones;

#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::Bytes;

pub use limits::{CheckLimits, Limit, SEARCH_STEPS_MAX};
pub use verdict::{Contradiction, Report, Undecided, Verdict};

pub(crate) use contradiction::reduce;
pub(crate) use explanation::state_after;
pub(crate) use fingerprint::Fingerprints;
pub(crate) use limits::Effort;
pub(crate) use timeline::Timeline;

use self::{
    keys::{KeyVerdict, Keys, Method},
    register::Register,
    search::{SearchResult, search},
};
use crate::history::{History, OpId};

/// Judges `history` on this thread. The search and the explanation together may try `steps_max` placements for each key.
pub fn check(history: &History, steps_max: u64) -> Report {
    let keys = Keys::of(history);
    let limits = CheckLimits::steps(steps_max);
    let verdicts = keys
        .all()
        .map(|key| keys.judge(key, Method::Fastest, limits));
    keys.report(verdicts.collect(), limits)
}

/// Does the same as [`check`] by the search alone: a second opinion on histories that the faster methods prove.
pub fn check_by_search(history: &History, steps_max: u64) -> Report {
    let keys = Keys::of(history);
    let limits = CheckLimits::steps(steps_max);
    let verdicts = keys
        .all()
        .map(|key| keys.judge(key, Method::Search, limits));
    keys.report(verdicts.collect(), limits)
}

/// Judges `history` on several threads. `progress` receives the number of operations that were judged since the last
/// call.
pub fn check_in_parallel(
    history: &History,
    limits: CheckLimits,
    threads: usize,
    progress: &(dyn Fn(usize) + Sync),
) -> Report {
    let keys = Keys::of(history);
    // Hard keys wait until all others are judged, so that the time limit affects them alone.
    let quick = CheckLimits {
        steps: limits.steps.min(QUICK_STEPS),
        memory_bytes: limits.memory_bytes / threads.max(1),
        ..limits
    };
    let mut verdicts = keys.judge_all(keys.all().collect(), quick, threads, progress);
    let is_open = |verdict: &KeyVerdict| verdict.is_undecided();
    let hard: Vec<usize> = keys.all().filter(|key| is_open(&verdicts[*key])).collect();
    let patient = CheckLimits {
        memory_bytes: limits.memory_bytes / threads.min(hard.len()).max(1),
        ..limits
    };
    let found = keys.judge_all(hard.clone(), patient, threads, &|_| {});
    for (key, verdict) in hard.into_iter().zip(found) {
        verdicts[key] = verdict;
    }
    keys.report(verdicts, limits)
}

/// Returns an order of each key that has one and a `wanted` operation, as indexes in the history.
pub(crate) fn orders(
    history: &History,
    limits: CheckLimits,
    wanted: &dyn Fn(usize) -> bool,
) -> Vec<Vec<usize>> {
    let keys = Keys::of(history);
    let is_wanted = |key: &usize| keys.operations(*key).iter().any(|at| wanted(*at as usize));
    keys.all()
        .filter(is_wanted)
        .filter_map(|key| keys.order(key, limits))
        .collect()
}

/// The number of placements for each key or partition in the first round.
pub(crate) const QUICK_STEPS: u64 = 100_000;

/// Returns for each key an order of its operations that explains the answers, by their ids. For a key with a violation,
/// it explains the answers before the violation. Keys for which the search runs out of steps are left out.
pub fn explain(history: &History, steps_max: u64) -> BTreeMap<Bytes, Vec<OpId>> {
    let keys = Keys::of(history);
    let explained = keys.all().filter_map(|key| {
        let operations = keys.operations(key);
        let register = Register::new(history, operations);
        let mut effort = Effort::new(CheckLimits::steps(steps_max));
        let order: Vec<usize> = match search(&register, &mut effort) {
            SearchResult::Order(order) => order.iter().map(|next| register.index(*next)).collect(),
            SearchResult::Impossible => contradiction::longest_order(&register, &mut effort),
            SearchResult::Stopped(_) => return None,
        };
        let id = |at: usize| history.operations[operations[at] as usize].id;
        Some((keys.name(key), order.into_iter().map(id).collect()))
    });
    explained.collect()
}
