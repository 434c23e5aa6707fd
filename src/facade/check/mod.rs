//! The linearizability checker, with the types of release 0.1. New programs use `sisyphus_checker::check`.
//!
//! The checker's package decides every verdict. It explains a violation by a smallest set of operations, whereas these
//! types hold the longest order before it, which a second search finds.

mod verdict;

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus_checker::check as checker;
pub use sisyphus_checker::check::SEARCH_STEPS_MAX;

pub use self::verdict::{
    FormerReport as Report, FormerVerdict as Verdict, FormerViolation as Violation,
};
use super::history::{History, OpId};

/// Judges `history`. The search may try `steps_max` placements for each key.
pub fn check(history: &History, steps_max: u64) -> Report {
    let report = checker::check(&history.numbered(), steps_max);
    Report::of(report, history, steps_max)
}

/// Does the same as [`check`] by the search alone: a second opinion on histories that their revisions prove.
pub fn check_by_search(history: &History, steps_max: u64) -> Report {
    let report = checker::check_by_search(&history.numbered(), steps_max);
    Report::of(report, history, steps_max)
}

/// Returns for each key an order of its operations that explains all answers, by their ids. Keys without one, and those
/// for which the search runs out of steps, are left out.
pub fn explain(history: &History, steps_max: u64) -> BTreeMap<Bytes, Vec<OpId>> {
    let numbered = history.numbered();
    let violated = checker::check_by_search(&numbered, steps_max).violated;
    let mut orders = checker::explain(&numbered, steps_max);
    orders.retain(|key, _| !violated.contains(key));
    for id in orders.values_mut().flatten() {
        *id = history.operations[*id as usize].id;
    }
    orders
}
