//! The verdict on a history.

use std::fmt;

use bytes::Bytes;
use sisyphus_input::count_of;

use super::{
    explanation::{headline, latest, milliseconds, reason},
    limits::Limit,
};
use crate::history::{Escaped, Operation, Shown};

/// The number of operations and keys that are shown. The value contains all.
const SHOWN_MAX: usize = 12;

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The verdict on the whole history.
    pub verdict: Verdict,
    /// The number of keys.
    pub keys: usize,
    /// The number of operations on those keys.
    pub operations: usize,
    /// The number of keys that were proved by their revisions.
    pub by_witness: usize,
    /// The number of keys that were proved by their zones.
    pub by_zones: usize,
    /// The number of placements that the search tried.
    pub steps: u64,
    /// The keys that violate linearizability, in order.
    pub violated: Vec<Bytes>,
    /// The keys for which the search reached a limit, in order.
    pub undecided: Vec<Bytes>,
}

/// The verdict on a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Verdict {
    /// Every key has an order of its operations that explains all answers.
    #[default]
    Linearizable,
    /// At least one key has no such order.
    Violation(Box<Contradiction>),
    /// The search reached a limit for at least one key, and no other key has a violation.
    Undecided(Undecided),
}

/// The reason for a missing verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undecided {
    /// The first undecided key.
    pub key: Bytes,
    /// The limit that was reached.
    pub limit: Limit,
    /// The greatest number of operations on the key that were in progress at once.
    pub concurrent: usize,
    /// The number of writes to the key.
    pub writes: usize,
    /// The number of different values that they stored.
    pub values: usize,
}

/// The explanation of a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contradiction {
    /// The key.
    pub key: Bytes,
    /// Operations that cannot all be true, in the order of their invocations. Without any one of them, the rest is
    /// possible, unless the effort ended before the set was reduced.
    pub operations: Vec<Operation>,
    /// The contradiction as a sentence.
    pub reason: String,
}

impl Contradiction {
    pub(super) fn new(key: Bytes, operations: Vec<Operation>) -> Contradiction {
        Contradiction {
            reason: reason(&operations),
            key,
            operations,
        }
    }

    /// Returns the operation whose completion makes the history impossible.
    pub fn last(&self) -> &Operation {
        latest(&self.operations).1
    }

    /// Returns what has happened to the key, in a few words.
    pub(crate) fn headline(&self) -> String {
        headline(&self.key, &self.operations)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report {
            keys, operations, ..
        } = self;
        let keys = count_of(keys, "key");
        match &self.verdict {
            Verdict::Linearizable => {
                let operations = count_of(operations, "operation");
                write!(f, "linearizable: {operations} on {keys}")?;
            }
            Verdict::Violation(violation) => {
                let violated = self.violated.len();
                writeln!(f, "NOT linearizable: {}", violation.headline())?;
                write!(f, "{violated} of {keys}; {violation}")?;
                if violated > 1 {
                    write!(f, "\nviolated keys: {}", names(&self.violated))?;
                }
            }
            Verdict::Undecided(undecided) => write!(f, "undecided: {undecided}")?,
        }
        match &self.undecided[..] {
            [] | [_] => Ok(()),
            keys => write!(f, "\nundecided keys: {}", names(keys)),
        }
    }
}

/// Lists the first keys, and the number of the others.
fn names(keys: &[Bytes]) -> String {
    let names = keys
        .iter()
        .take(SHOWN_MAX)
        .map(|key| Shown(key).to_string());
    let names = names.collect::<Vec<_>>().join(" ");
    match keys.len().saturating_sub(SHOWN_MAX) {
        0 => names,
        hidden => format!("{names} and {hidden} more"),
    }
}

impl fmt::Display for Contradiction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = Escaped(&self.key);
        if !self.key.is_empty() {
            write!(f, "key \"{key}\": ")?;
        }
        writeln!(f, "these operations cannot all be true:")?;
        let hidden = self.operations.len().saturating_sub(SHOWN_MAX);
        if hidden > 0 {
            writeln!(f, "  ({} before)", count_of(hidden, "operation"))?;
        }
        for (number, operation) in (1..).zip(&self.operations).skip(hidden) {
            write!(f, "  {number}. ")?;
            let (from, to) = (operation.invoked_us, operation.completed_us());
            // Not every history has timestamps.
            if from > 0 || to > Some(0) {
                let to = to.map_or("…".to_owned(), milliseconds);
                write!(f, "{} to {to} ms: ", milliseconds(from))?;
            }
            writeln!(f, "{operation}")?;
        }
        write!(f, "{}", self.reason)
    }
}

impl fmt::Display for Undecided {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let limit = match self.limit {
            Limit::Steps => "steps",
            Limit::Time => "time",
            Limit::Memory => "memory",
        };
        let Undecided {
            concurrent,
            writes,
            values,
            ..
        } = self;
        let key = Escaped(&self.key);
        write!(
            f,
            "the search over the operations on key \"{key}\" ran out of {limit}. "
        )?;
        write!(
            f,
            "Up to {concurrent} of them were in progress at once, and {} stored {}",
            count_of(writes, "write"),
            count_of(values, "different value")
        )?;
        match values < writes {
            true => write!(
                f,
                ", so a read has many explanations. Write every value once"
            ),
            false => write!(f, ". Use fewer clients for each key"),
        }
    }
}
