//! The way to a verdict: the method of the workload first, then the search, and a replay of every order.

use super::{
    Model, ModelVerdict,
    finding::{MethodEnd, MethodResult, Partition, Refutation},
    replay,
    search::{ModelSearch, SearchEnd},
};
use crate::check::{CheckLimits, Effort, Limit, QUICK_STEPS, reduce};

/// The greatest partition that the search may use all time and memory for, after a method has found no anomaly.
const SMALL_MAX: usize = 10_000;

/// The placements and the memory of the search for each operation of a larger one. This decides it if few operations overlap.
const LARGE_STEPS: u64 = 10;
const LARGE_BYTES: usize = 1_000;

/// The verdict on a history, with its explanation.
#[derive(Clone, Debug)]
pub(crate) enum Judgement {
    /// Every partition has an order that was replayed.
    Linearizable,
    /// This partition has none.
    Violation(String, Refutation),
    /// The search reached a limit for this partition. The text says in which respect a method has found no anomaly.
    Undecided(String, Limit, Option<&'static str>),
}

impl From<Judgement> for ModelVerdict {
    fn from(judgement: Judgement) -> ModelVerdict {
        match judgement {
            Judgement::Linearizable => ModelVerdict::Linearizable,
            Judgement::Violation(partition, Refutation { mut operations, .. }) => {
                operations.sort_unstable();
                ModelVerdict::Violation {
                    partition,
                    operations,
                }
            }
            Judgement::Undecided(partition, limit, _) => {
                ModelVerdict::Undecided { partition, limit }
            }
        }
    }
}

/// A partition for a model.
pub(super) type PartitionOf<'a, M> = Partition<'a, <M as Model>::Call, <M as Model>::Answer>;

/// Judges all partitions. `explained` receives the order of each that has one.
pub(super) fn judge<'a, M: Model<Call: 'a, Answer: 'a>>(
    model: &M,
    partitions: impl Iterator<Item = PartitionOf<'a, M>>,
    whole: CheckLimits,
    method: impl Fn(&PartitionOf<'a, M>) -> MethodResult,
    mut explained: impl FnMut(&PartitionOf<'a, M>, &[usize]),
) -> Judgement {
    let mut open = Vec::new();
    for partition in partitions {
        match method(&partition) {
            Err(refutation) => return Judgement::Violation(partition.name.to_owned(), refutation),
            Ok(MethodEnd::Order(order)) if replay::holds(model, &partition.operations, &order) => {
                explained(&partition, &order);
            }
            Ok(MethodEnd::NoAnomaly(checked)) => open.push((partition, Some(checked))),
            Ok(MethodEnd::Order(_) | MethodEnd::Unsuited) => open.push((partition, None)),
        }
    }
    // Hard partitions wait until all others are judged, so that the time limit affects them alone.
    let mut undecided = None;
    for steps in [whole.steps.min(QUICK_STEPS), whole.steps] {
        undecided = None;
        for (partition, checked) in std::mem::take(&mut open) {
            let mut limits = CheckLimits { steps, ..whole };
            let count = partition.operations.len();
            let is_brief = checked.is_some() && count > SMALL_MAX;
            if is_brief {
                limits.steps = limits.steps.min(LARGE_STEPS * count as u64);
                limits.memory_bytes = limits.memory_bytes.min(LARGE_BYTES * count);
            }
            let (name, mut effort) = (partition.name.to_owned(), Effort::new(limits));
            match ModelSearch::new(model, &partition, &vec![true; count]).run(&mut effort) {
                SearchEnd::Possible(order) => {
                    let holds = replay::holds(model, &partition.operations, &order);
                    assert!(holds, "the search found a wrong order");
                    explained(&partition, &order);
                }
                SearchEnd::Impossible => {
                    let effort = Effort::of_reduction(whole, effort.steps);
                    return Judgement::Violation(name, smallest(model, &partition, effort));
                }
                SearchEnd::Stopped(limit) => {
                    // More memory would not prolong a brief search.
                    let limit = if is_brief && limit == Limit::Memory {
                        Limit::Steps
                    } else {
                        limit
                    };
                    undecided = undecided.or(Some(Judgement::Undecided(name, limit, checked)));
                    open.push((partition, checked));
                }
            }
        }
    }
    undecided.unwrap_or(Judgement::Linearizable)
}

/// Reduces an impossible partition to the answers that contradict each other.
fn smallest<M: Model>(model: &M, partition: &PartitionOf<'_, M>, mut effort: Effort) -> Refutation {
    let facts = reduce(&partition.by_completion(), &mut effort, |facts, effort| {
        let mut is_fact = vec![false; partition.operations.len()];
        facts.for_each(|at| is_fact[at] = true);
        let end = ModelSearch::new(model, partition, &is_fact).run(effort);
        matches!(end, SearchEnd::Impossible)
    });
    let mut operations: Vec<usize> = facts.iter().map(|at| partition.origins[*at]).collect();
    operations.dedup();
    Refutation {
        reason: "No order explains these answers, whichever of the other operations took effect."
            .to_owned(),
        operations,
        ..Refutation::default()
    }
}
