//! Linearizability of systems other than registers.
//!
//! A [`Model`] describes a system by a function from a state and an operation to the next state. [`check_model`] decides
//! whether a history is possible for it, by the same search as for registers, without the shortcuts that need a register
//! (`search.rs`). These models exist:
//!
//! | model | functions |
//! |---|---|
//! | `text` | `get`, `put`, `append` on strings, each with a key |
//! | `transactions` | `txn`: lists of reads, writes and appends on several keys |
//! | `set` | `add`, `remove`, `read` |
//! | `counter` | `add`, `read` |
//! | `queue`, `fifo-queue` | `enqueue`, `dequeue`, `drain` |
//! | `mutex` | `acquire`, `release` |
//! | `bank` | `transfer`, `read` |
//! | `etcd` | the requests in the records of etcd's robustness tests |
//!
//! Each of them converts the operations of a file to typed ones (`typed.rs`), and compares values exactly.
//!
//! Texts and lists that only grow are judged quickly as well: the longest answer shows the order of all appends.
//!
//! An order by revision is tried first. So a history whose answers contain the revisions of a correct store is judged in
//! linear time, however many clients there are.
//!
//! # Invariants
//!
//! * `Linearizable` is returned only with an order that was replayed operation by operation (`replay.rs`).
//!
//! # What is left out
//!
//! * Polynomial methods for sets and queues (Lee and Mathur, 2024). The search decides what ten clients record.

mod bank;
mod counter;
mod etcd;
mod guess;
mod mutex;
mod queue;
mod replay;
mod search;
mod sequences;
mod set;
mod standard;
mod text;
mod transactions;
mod typed;
mod values;

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, hash::Hash};

pub use standard::{ModelReport, StandardModel, check_actions};

pub(crate) use guess::guess;
pub(crate) use standard::SystemKind;
pub(crate) use typed::Premises;

use self::search::{ModelSearch, SearchEnd};
use crate::check::{CheckLimits, Effort, Limit, reduce};

/// The sequential behaviour of a system.
///
/// ```text
/// state ──step(call, answer)──► next state, or `None` if the system cannot give this answer here
/// ```
pub trait Model {
    /// A request.
    type Call;
    /// The answer to a request.
    type Answer;
    /// The state of the system, or of one of its partitions.
    type State: Clone + Eq + Hash;

    /// Returns the state at the beginning.
    fn init(&self) -> Self::State;

    /// Returns the state after an operation, or `None` if the answer is impossible in `state`. `answer` is `None` if the
    /// client received none; then the operation takes effect as it would have.
    fn step(
        &self,
        state: &Self::State,
        call: &Self::Call,
        answer: Option<&Self::Answer>,
    ) -> Option<Self::State>;

    /// Returns whether a request never changes the state. The search places such operations without alternatives, which
    /// makes it much faster.
    fn is_read(&self, call: &Self::Call) -> bool {
        let _ = call;
        false
    }

    /// Returns the name of the part of the system that a request concerns. Parts that share no state are judged
    /// separately, which is much faster.
    fn partition(&self, call: &Self::Call) -> String {
        let _ = call;
        String::new()
    }
}

/// An operation with its place in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimedOperation<C, A> {
    /// The request.
    pub call: C,
    /// The index of the invocation among all events.
    pub invoked: u32,
    /// The index of the completion among all events, and the answer. `None` if the outcome is unknown.
    pub completed: Option<(u32, A)>,
    /// The store's revision in the answer, if it has one.
    pub revision: Option<u64>,
}

/// The verdict on a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModelVerdict {
    /// Every partition has an order of its operations that explains all answers.
    Linearizable,
    /// One partition has no such order.
    Violation {
        /// The partition.
        partition: String,
        /// The indexes of operations that cannot all be true.
        operations: Vec<usize>,
    },
    /// The search reached a limit, and no other partition has a violation.
    Undecided {
        /// The partition.
        partition: String,
        /// The limit.
        limit: Limit,
    },
}

/// Judges the history of a system that `model` describes.
pub fn check_model<M: Model>(
    model: &M,
    operations: &[TimedOperation<M::Call, M::Answer>],
    limits: CheckLimits,
) -> ModelVerdict {
    let mut partitions: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (at, operation) in operations.iter().enumerate() {
        let partition = model.partition(&operation.call);
        partitions.entry(partition).or_default().push(at);
    }
    check_partitions(model, operations, &partitions, limits)
}

/// Judges the partitions, each of which is given by the indexes of its operations.
fn check_partitions<M: Model>(
    model: &M,
    operations: &[TimedOperation<M::Call, M::Answer>],
    partitions: &BTreeMap<String, Vec<usize>>,
    limits: CheckLimits,
) -> ModelVerdict {
    // Hard partitions wait until all others are judged, so that the time limit affects them alone.
    let quick = CheckLimits {
        steps: limits.steps.min(QUICK_STEPS),
        ..limits
    };
    let mut hard = Vec::new();
    for (partition, indexes) in partitions {
        match judge(model, operations, partition, indexes, quick) {
            ModelVerdict::Linearizable => {}
            ModelVerdict::Undecided { .. } => hard.push((partition, indexes)),
            violation => return violation,
        }
    }
    let verdicts = hard.iter();
    let verdicts =
        verdicts.map(|(partition, indexes)| judge(model, operations, partition, indexes, limits));
    let mut undecided = None;
    for verdict in verdicts {
        match verdict {
            ModelVerdict::Linearizable => {}
            ModelVerdict::Undecided { .. } => undecided = undecided.or(Some(verdict)),
            violation => return violation,
        }
    }
    undecided.unwrap_or(ModelVerdict::Linearizable)
}

/// The number of placements for each partition in the first round.
const QUICK_STEPS: u64 = 100_000;

/// Judges one partition.
fn judge<M: Model>(
    model: &M,
    operations: &[TimedOperation<M::Call, M::Answer>],
    partition: &str,
    indexes: &[usize],
    limits: CheckLimits,
) -> ModelVerdict {
    let partition = partition.to_owned();
    let of_partition: Vec<_> = indexes.iter().map(|at| &operations[*at]).collect();
    let mut effort = Effort::new(limits);
    let all = vec![true; of_partition.len()];
    match ModelSearch::new(model, &of_partition, &all).run(&mut effort) {
        SearchEnd::Possible(order) => {
            assert!(
                replay::holds(model, &of_partition, &order),
                "the search found a wrong order"
            );
            ModelVerdict::Linearizable
        }
        SearchEnd::Impossible => {
            let facts = smallest(model, &of_partition, &mut effort);
            let operations = facts.into_iter().map(|at| indexes[at]).collect();
            ModelVerdict::Violation {
                partition,
                operations,
            }
        }
        SearchEnd::Stopped(limit) => ModelVerdict::Undecided { partition, limit },
    }
}

/// Reduces an impossible history to the answers that contradict each other.
fn smallest<M: Model>(
    model: &M,
    operations: &[&TimedOperation<M::Call, M::Answer>],
    effort: &mut Effort,
) -> Vec<usize> {
    let completed = |at: &usize| operations[*at].completed.as_ref().map(|(at, _)| *at);
    let mut facts: Vec<usize> = (0..operations.len())
        .filter(|at| completed(at).is_some())
        .collect();
    facts.sort_unstable_by_key(completed);
    reduce(&facts, effort, |facts, effort| {
        let mut is_fact = vec![false; operations.len()];
        facts.for_each(|at| is_fact[at] = true);
        let end = ModelSearch::new(model, operations, &is_fact).run(effort);
        matches!(end, SearchEnd::Impossible)
    })
}
