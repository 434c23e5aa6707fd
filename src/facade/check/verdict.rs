//! The verdict of release 0.1, derived from that of the checker.

use std::{collections::BTreeSet, fmt};

use bytes::Bytes;
use sisyphus_checker::check as checker;

use crate::facade::history::{Call, End, History, Operation, Outcome};

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FormerReport {
    /// The verdict on the whole history.
    pub verdict: FormerVerdict,
    /// The number of keys.
    pub keys: usize,
    /// The number of operations on those keys.
    pub operations: usize,
    /// The number of keys that were proved by their revisions.
    pub by_witness: usize,
    /// The number of placements that the search tried.
    pub steps: u64,
}

/// The verdict on a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum FormerVerdict {
    /// Every key has an order of its operations that explains all answers.
    #[default]
    Linearizable,
    /// At least one key has no such order.
    Violation(Box<FormerViolation>),
    /// The search ran out of steps for at least one key, and no other key has a violation.
    CannotTell {
        /// The last such key.
        key: Bytes,
    },
}

/// The explanation of a violation: the longest order that was found, and the answer that follows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerViolation {
    /// The key.
    pub key: Bytes,
    /// The longest order that the search found for the answers before the first impossible one.
    pub placed: Vec<Operation>,
    /// The operation whose answer no order explains together with those before it.
    pub stuck: Operation,
    /// The operations that were in progress then, and are not in `placed`.
    pub concurrent: Vec<Operation>,
    /// The value at the end of `placed`.
    pub value: Option<Bytes>,
}

impl FormerReport {
    /// Converts the checker's report on the numbered form of `history`.
    pub(super) fn of(mut report: checker::Report, history: &History, steps_max: u64) -> Self {
        let verdict = match report.verdict {
            checker::Verdict::Linearizable => FormerVerdict::Linearizable,
            checker::Verdict::Undecided(first) => FormerVerdict::CannotTell {
                key: report.undecided.pop().unwrap_or(first.key),
            },
            checker::Verdict::Violation(found) => {
                let violation = FormerViolation::of(&found, history, steps_max);
                FormerVerdict::Violation(Box::new(violation))
            }
        };
        FormerReport {
            verdict,
            keys: report.keys,
            operations: report.operations,
            by_witness: report.by_witness,
            steps: report.steps,
        }
    }
}

impl FormerViolation {
    fn of(found: &checker::Contradiction, history: &History, steps_max: u64) -> Self {
        let on_key = history.operations.iter();
        let on_key = on_key.filter(|operation| *operation.call.key() == found.key);
        let on_key = History {
            operations: on_key.cloned().collect(),
            failed: 0,
        };
        let stuck = &history.operations[found.last().id as usize];
        let order = checker::explain(&on_key.numbered(), steps_max).remove(&found.key);
        let order = order.unwrap_or_default();
        let placed = order.iter().map(|at| &on_key.operations[*at as usize]);
        let placed: Vec<_> = placed.filter(|other| *other != stuck).cloned().collect();
        let (order, end) = (
            BTreeSet::from_iter(order),
            stuck.completed().unwrap_or(usize::MAX),
        );
        let concurrent = (0..).zip(&on_key.operations).filter(|(at, other)| {
            let has_ended = other.completed().is_some_and(|completed| completed <= end);
            other.invoked < end && !has_ended && !order.contains(at)
        });
        FormerViolation {
            key: found.key.clone(),
            stuck: stuck.clone(),
            concurrent: concurrent.map(|(_, other)| other.clone()).collect(),
            value: placed.iter().rev().find_map(written).flatten(),
            placed,
        }
    }
}

/// Returns the state in which a placed operation leaves its key; `None` if it changes nothing.
fn written(operation: &Operation) -> Option<Option<Bytes>> {
    let is_idle = matches!(
        operation.end,
        End::Ok {
            outcome: Outcome::CompareAndSet {
                succeeded: false,
                ..
            },
            ..
        }
    );
    match &operation.call {
        Call::Get { .. } => None,
        _ if is_idle => None,
        Call::Put { value, .. } | Call::CompareAndSet { new: value, .. } => {
            Some(Some(value.clone()))
        }
        Call::Delete { .. } => Some(None),
    }
}

impl fmt::Display for FormerReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (keys, operations) = (self.keys, self.operations);
        match &self.verdict {
            FormerVerdict::Linearizable => {
                write!(f, "linearizable: {operations} operations on {keys} keys")
            }
            FormerVerdict::Violation(violation) => write!(f, "NOT linearizable: {violation}"),
            FormerVerdict::CannotTell { key } => {
                let key = key.escape_ascii();
                write!(
                    f,
                    "cannot tell: the search for key \"{key}\" ran out of steps"
                )
            }
        }
    }
}

impl fmt::Display for FormerViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, count) = (self.key.escape_ascii(), self.placed.len());
        write!(f, "after {count} operations, key \"{key}\" ")?;
        match &self.value {
            Some(value) => write!(f, "holds \"{}\"", value.escape_ascii())?,
            None => write!(f, "does not exist")?,
        }
        write!(f, ", and no order explains\n  {}", self.stuck)
    }
}
