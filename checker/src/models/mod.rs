//! Linearizability of systems other than registers.
//!
//! A [`Model`] describes a system by a function from a state and an operation to the next state. [`check_model`] decides
//! whether a history is possible for it, by the same search as for registers, without the shortcuts that need a register
//! (`search.rs`). The search is exponential, so most standard models first try a method that fits their workload (`judge.rs`):
//!
//! | model | functions | method |
//! |---|---|---|
//! | `transactions` | `txn`: reads, writes and appends on several keys | cycles of dependencies (`transactions/`) |
//! | `set` | `add`, `remove`, `read` | checks of each element (`set/`) |
//! | `counter` | `add`, `read` | bounds (`sums/`) |
//! | `bank` | `transfer`, `read` | the total, and bounds for each account |
//! | `queue`, `fifo-queue` | `enqueue`, `dequeue`, `drain` | the order of the elements (`queue/`) |
//! | `text` | `get`, `put`, `append` on strings, each with a key | the longest answer guides the search (`sequences.rs`) |
//! | `mutex` | `acquire`, `release` | |
//! | `etcd` | the requests in the records of etcd's robustness tests | |
//!
//! Each of them converts the operations of a file to typed ones (`typed.rs`), and compares values exactly.
//!
//! The search tries an order by revision first. So a history whose answers contain the revisions of a correct store is judged in
//! linear time, however many clients there are.
//!
//! # Invariants
//!
//! * `Linearizable` is returned only with an order that was replayed operation by operation (`replay.rs`).
//! * A method refutes only what the search refutes. If it neither refutes nor finds an order, the search decides.
//!
//! # What is left out
//!
//! * An order for a large set with removes, and methods for values that are enqueued or written twice.

mod bank;
mod counter;
mod etcd;
mod finding;
mod guess;
mod judge;
mod mutex;
mod points;
mod queue;
mod replay;
mod search;
mod sequences;
mod set;
mod standard;
mod sums;
mod text;
mod transactions;
mod typed;
mod values;

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, hash::Hash};

pub use standard::{ModelReport, StandardModel, check_actions};

pub(crate) use finding::Refutation;
pub(crate) use guess::guess;
pub(crate) use judge::Judgement;
pub(crate) use standard::SystemKind;
pub(crate) use typed::{Inquiry, Premises};

use self::finding::Partition;
use crate::check::{CheckLimits, Limit};

/// The number of entries for which the smallest `BTreeMap` has room. Its nodes are at least half full.
const TREE_MIN: usize = 11;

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

    /// Does the same as [`step`](Self::step) with a state that is no longer needed. A model with large states implements it
    /// without a copy, so that an order is replayed in linear time.
    fn advance(
        &self,
        state: Self::State,
        call: &Self::Call,
        answer: Option<&Self::Answer>,
    ) -> Option<Self::State> {
        self.step(&state, call, answer)
    }

    /// Returns the memory that a state holds apart from its own size, in bytes. It counts towards the limit of the search.
    fn heap_bytes(&self, state: &Self::State) -> usize {
        let _ = state;
        0
    }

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
    let partitions = partitions
        .iter()
        .map(|(name, indexes)| Partition::new(name, operations, indexes, |at| at));
    judge::judge(model, partitions, limits, typed::search_alone, |_, _| {}).into()
}
