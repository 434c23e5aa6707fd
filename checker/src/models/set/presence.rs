//! The check of an element that is added and removed. It can only refute.
//!
//! After an add has ended, reads have the element until a remove may have taken effect, and the other way round.

use super::{SetCall, SetPartition, lost};
use crate::models::finding::Refutation;

/// The operations on one element, each list in the order of the invocations.
#[derive(Default)]
pub(super) struct ElementHistory {
    /// Its adds and removes.
    pub changes: Vec<usize>,
    /// The reads that have it.
    pub holders: Vec<usize>,
}

impl ElementHistory {
    /// Checks the element against all `reads`. `initially` says whether the set had it at the beginning, if that is known.
    pub fn check(
        &self,
        partition: &SetPartition<'_>,
        reads: &[usize],
        initially: Option<bool>,
        name: impl Fn() -> String,
    ) -> Result<(), Refutation> {
        for is_present in [true, false] {
            let is_add = |at: &usize| matches!(partition.operations[*at].call, SetCall::Add(_));
            let (mut same, opposite): (Vec<usize>, Vec<usize>) =
                self.changes.iter().partition(|at| is_add(at) == is_present);
            same.sort_by_key(|at| partition.completed(*at));
            let beginning = (initially == Some(is_present)).then_some(None);
            let answered = same.iter().filter(|at| partition.answer(**at).is_some());
            let causes: Vec<Option<usize>> = (beginning.into_iter())
                .chain(answered.map(|at| Some(*at)))
                .collect();
            // The greatest completion so far finds the first operation that ends after a moment.
            let ends = opposite.iter().scan(0, |end, at| {
                *end = partition.completed(*at).max(*end);
                Some(*end)
            });
            let ends: Vec<u32> = ends.collect();
            let suspects = if is_present { reads } else { &self.holders };
            for (at, cause) in causes.iter().enumerate() {
                let (began, ended) = cause.map_or((0, 0), |at| {
                    (partition.invoked(at), partition.completed(at))
                });
                let undoing = opposite.get(ends.partition_point(|end| *end < began));
                let until = undoing.map_or(u32::MAX, |at| partition.invoked(*at));
                // Later reads are compared with the next cause.
                let next = causes.get(at + 1).copied().flatten();
                let last = next.map_or(until, |at| until.min(partition.completed(at)));
                let first = suspects.partition_point(|read| partition.invoked(*read) < ended);
                let wrong = suspects[first..]
                    .iter()
                    .take_while(|read| partition.invoked(**read) < last)
                    .filter(|read| partition.completed(**read) < until)
                    .find(|read| self.holders.binary_search(read).is_ok() != is_present);
                if let Some(read) = wrong {
                    return Err(explain(partition, *cause, *read, is_present, &name()));
                }
            }
        }
        Ok(())
    }
}

fn explain(
    partition: &SetPartition<'_>,
    cause: Option<usize>,
    read: usize,
    is_present: bool,
    element: &str,
) -> Refutation {
    match (cause, is_present) {
        (Some(add), true) => lost(partition, add, read, element),
        (None, true) => partition.refutation("lost element", |cite| {
            let read = cite.of(read);
            format!("{read} lacks the element {element}, which nobody had begun to remove.")
        }),
        (Some(remove), false) => partition.refutation("revived element", |cite| {
            let (remove, read) = (cite.of(remove), cite.of(read));
            format!("{remove} had removed the element {element} before {read} began, which has it; nobody added it in between.")
        }),
        (None, false) => partition.refutation("unexpected element", |cite| {
            let read = cite.of(read);
            format!("{read} returned the element {element}, which nobody had begun to add.")
        }),
    }
}
