//! The results of the methods that fit one workload each.

use std::fmt;

use super::{
    TimedOperation,
    values::{ValueNumber, ValueTable},
};
use crate::input::ActionTable;

/// The operations of one key, or of a whole system without keys.
pub(super) struct Partition<'a, C, A> {
    pub name: &'a str,
    /// The operations in the order of their invocations.
    pub operations: Vec<&'a TimedOperation<C, A>>,
    /// The index of each operation among those of the file.
    pub origins: Vec<usize>,
}

/// The result of a method.
pub(super) enum MethodEnd {
    /// An order of the operations. It proves nothing before it is replayed.
    Order(Vec<usize>),
    /// The method found neither an anomaly nor an order. The text says what it has checked.
    NoAnomaly(&'static str),
    /// The history is not of the kind that the method needs.
    Unsuited,
}

/// The result of a method, or the proof that no order exists.
pub(super) type MethodResult = Result<MethodEnd, Refutation>;

/// The proof that no order exists.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refutation {
    /// The name of the anomaly. The search names none.
    pub anomaly: Option<String>,
    /// The contradiction as a sentence, which calls the operations 1, 2 and so on.
    pub reason: String,
    /// The indexes of these operations among those of the file.
    pub operations: Vec<usize>,
    /// The dependencies between the first operations, if they form a cycle: from each to the next, and from the last to the first.
    pub cycle: Vec<Dependency>,
}

/// The reason why one transaction must precede another one.
#[derive(Clone, Debug)]
pub(crate) struct Dependency {
    /// `ww`, `wr`, `rw` or `rt`.
    pub kind: &'static str,
    /// The reason as a clause.
    pub reason: String,
}

/// The places where an element may come from.
#[derive(Clone, Copy)]
pub(super) struct ElementSources<'a> {
    /// All operations of the file, also those that failed.
    pub actions: &'a ActionTable,
    pub values: &'a ValueTable,
    /// The function that puts an element in.
    pub function: &'static str,
}

/// The operations that a sentence mentions.
pub(super) struct Citations<'a> {
    origins: &'a [usize],
    cited: Vec<usize>,
}

impl Citations<'_> {
    /// Returns the number by which the sentence calls an operation of the partition.
    pub fn of(&mut self, operation: usize) -> usize {
        self.of_file(self.origins[operation])
    }

    /// Does the same for an operation of the file.
    pub fn of_file(&mut self, action: usize) -> usize {
        let known = self.cited.iter().position(|cited| *cited == action);
        1 + known.unwrap_or_else(|| {
            self.cited.push(action);
            self.cited.len() - 1
        })
    }
}

impl<'a, C, A> Partition<'a, C, A> {
    /// Collects some of the operations of a history. `origin` returns the index of one among those of the file.
    pub fn new(
        name: &'a str,
        all: &'a [TimedOperation<C, A>],
        indexes: &[usize],
        origin: impl Fn(usize) -> usize,
    ) -> Partition<'a, C, A> {
        let mut indexes = indexes.to_vec();
        indexes.sort_by_key(|at| all[*at].invoked);
        Partition {
            name,
            operations: indexes.iter().map(|at| &all[*at]).collect(),
            origins: indexes.into_iter().map(origin).collect(),
        }
    }

    /// Returns the index of an operation's invocation.
    pub fn invoked(&self, operation: usize) -> u32 {
        self.operations[operation].invoked
    }

    /// Returns the index of an operation's completion; the greatest number if its outcome is unknown.
    pub fn completed(&self, operation: usize) -> u32 {
        let completed = self.operations[operation].completed.as_ref();
        completed.map_or(u32::MAX, |(at, _)| *at)
    }

    /// Returns the answer to an operation.
    pub fn answer(&self, operation: usize) -> Option<&A> {
        let completed = self.operations[operation].completed.as_ref();
        completed.map(|(_, answer)| answer)
    }

    /// Returns whether one operation ended before another one began.
    pub fn precedes(&self, first: usize, second: usize) -> bool {
        self.completed(first) < self.invoked(second)
    }

    /// Returns the indexes of all operations.
    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.operations.len()
    }

    /// Returns the indexes of the operations with an answer, in the order of their completions.
    pub fn by_completion(&self) -> Vec<usize> {
        let mut answered: Vec<usize> = self.all().filter(|at| self.answer(*at).is_some()).collect();
        answered.sort_unstable_by_key(|at| self.completed(*at));
        answered
    }

    /// Explains a read of an element that no operation with an effect put in.
    pub fn unexpected(
        &self,
        read: usize,
        element: ValueNumber,
        sources: ElementSources<'_>,
    ) -> Refutation {
        let ElementSources {
            actions,
            values,
            function,
        } = sources;
        let is_source = |at: &usize| {
            let action = actions.get(*at);
            (action.function, action.key.unwrap_or_default()) == (function, self.name)
                && values.find(&action.argument) == Some(element)
        };
        let failed = (actions.effective()..actions.rows().len()).find(is_source);
        self.refutation("unexpected element", |cite| {
            let (read, element) = (cite.of(read), values.name(element));
            match failed.map(|failed| cite.of_file(failed)) {
                Some(failed) => format!("{read} returned the element {element}, although its {function}, {failed}, failed."),
                None => format!("{read} returned the element {element}, which has no {function}."),
            }
        })
    }

    /// Describes an anomaly. `reason` writes the sentence, and cites its operations.
    pub fn refutation(
        &self,
        anomaly: impl fmt::Display,
        reason: impl FnOnce(&mut Citations<'_>) -> String,
    ) -> Refutation {
        let mut citations = Citations {
            origins: &self.origins,
            cited: Vec::new(),
        };
        Refutation {
            anomaly: Some(anomaly.to_string()),
            reason: reason(&mut citations),
            operations: citations.cited,
            cycle: Vec::new(),
        }
    }
}
