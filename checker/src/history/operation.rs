//! Operations: invocations paired with their completions.

use std::fmt;

use bytes::Bytes;

use super::{Call, History, OpId, Outcome, TextSpan};

/// An operation that took effect or may have. `T` is the type of keys and values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation<T = Bytes> {
    /// Its id in the history.
    pub id: OpId,
    /// The client that sent it.
    pub process: u64,
    /// The request.
    pub call: Call<T>,
    /// The index of its invocation among the history's events.
    pub invoked: u32,
    /// The time of its invocation, in microseconds of the recorder's clock.
    pub invoked_us: u64,
    /// Its completion.
    pub end: Completion<T>,
}

/// The completion of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completion<T = Bytes> {
    /// It took effect between invocation and completion.
    Ok {
        /// The index of the completion among the history's events.
        completed: u32,
        /// The time of the completion, in microseconds of the recorder's clock.
        completed_us: u64,
        /// The answer.
        outcome: Outcome<T>,
    },
    /// It may take effect at any time after its invocation, or never.
    Unknown,
}

/// An operation in an order that explains the answers.
#[derive(Clone, Debug)]
pub(crate) struct LinearizationPoint {
    /// The index of the operation among those of the file.
    pub operation: usize,
    /// The state after it, as text.
    pub state: String,
}

impl<T> Operation<T> {
    /// Returns the index of the completion, or `None` if the operation never completed.
    pub fn completed(&self) -> Option<u32> {
        match self.end {
            Completion::Ok { completed, .. } => Some(completed),
            Completion::Unknown => None,
        }
    }

    /// Returns the time of the completion, or `None` if the operation never completed.
    pub fn completed_us(&self) -> Option<u64> {
        match self.end {
            Completion::Ok { completed_us, .. } => Some(completed_us),
            Completion::Unknown => None,
        }
    }

    /// Converts the key and the values.
    pub(crate) fn map<U>(self, mut convert: impl FnMut(T) -> U) -> Operation<U> {
        Operation {
            id: self.id,
            process: self.process,
            call: self.call.map(&mut convert),
            invoked: self.invoked,
            invoked_us: self.invoked_us,
            end: match self.end {
                Completion::Ok {
                    completed,
                    completed_us,
                    outcome,
                } => Completion::Ok {
                    completed,
                    completed_us,
                    outcome: outcome.map(convert),
                },
                Completion::Unknown => Completion::Unknown,
            },
        }
    }
}

impl Operation<TextSpan> {
    /// Returns the values that the operation reads or expects.
    pub(crate) fn mentioned(&self) -> impl Iterator<Item = TextSpan> + use<> {
        let seen = match self.end {
            Completion::Ok {
                outcome: Outcome::Get {
                    seen: Some(seen), ..
                },
                ..
            } => Some(seen.value),
            _ => None,
        };
        let expected = match self.call {
            Call::CompareAndSet { expected, .. } => expected,
            _ => None,
        };
        seen.into_iter().chain(expected)
    }
}

/// Operations refer to the text of their history, which keeps a million of them within 200 MB.
impl History {
    /// Returns the operations with their keys and values, in the order of their invocations.
    pub fn operations(&self) -> impl Iterator<Item = Operation> + '_ {
        self.operations
            .iter()
            .map(|operation| self.spelled(*operation))
    }

    /// Returns the operation at an index, in the order of the invocations.
    pub fn operation(&self, at: usize) -> Operation {
        self.spelled(self.operations[at])
    }

    /// Returns the indexes and the times of the invocations and completions.
    pub(crate) fn times(
        &self,
    ) -> impl Iterator<Item = ((u32, Option<u32>), (u64, Option<u64>))> + '_ {
        self.operations.iter().map(|operation| {
            let indexes = (operation.invoked, operation.completed());
            (indexes, (operation.invoked_us, operation.completed_us()))
        })
    }

    /// Returns the history as it was before an event. The indexes stay.
    pub(crate) fn before(&self, event: u32) -> History {
        let mut history = self.clone();
        history
            .operations
            .retain(|operation| operation.invoked < event);
        for operation in &mut history.operations {
            if operation.completed() >= Some(event) {
                operation.end = Completion::Unknown;
            }
        }
        history
    }

    /// Returns the positions of some operations in the order of the invocations.
    pub(crate) fn places(&self, ids: &[OpId]) -> Vec<u64> {
        let operations = (0..).zip(&self.operations);
        let found = operations.filter(|(_, operation)| ids.contains(&operation.id));
        found.map(|(at, _)| at).collect()
    }

    /// Returns an operation with its key and values.
    pub(crate) fn spelled(&self, operation: Operation<TextSpan>) -> Operation {
        operation.map(|span| self.text.slice(span.range()))
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Operation {
            id, process, call, ..
        } = self;
        write!(f, "op {id} of process {process}: {call}: ")?;
        match &self.end {
            Completion::Ok { outcome, .. } => write!(f, "{outcome}"),
            Completion::Unknown => write!(f, "outcome unknown"),
        }
    }
}
