//! Events, operations and histories of release 0.1, and their conversion from and to those of the checker.

use std::fmt;

use sisyphus_checker::history as checker;

use super::{Call, OpId, Outcome, PairError, What};

/// One line of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerEvent {
    /// The client that observed it.
    pub process: u64,
    /// The operation that it belongs to.
    pub op: OpId,
    /// The time in microseconds of the recorder's clock. The checker uses the order of the events instead.
    pub time_us: u64,
    /// The observation.
    pub what: What,
}

/// An operation that took effect or may have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerOperation {
    /// Its id in the history.
    pub id: OpId,
    /// The client that sent it.
    pub process: u64,
    /// The request.
    pub call: Call,
    /// The index of its invocation among the history's events.
    pub invoked: usize,
    /// The time of its invocation, in microseconds of the recorder's clock.
    pub invoked_us: u64,
    /// Its completion.
    pub end: FormerEnd,
}

/// The completion of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FormerEnd {
    /// It took effect between invocation and completion.
    Ok {
        /// The index of the completion among the history's events.
        completed: usize,
        /// The time of the completion, in microseconds of the recorder's clock.
        completed_us: u64,
        /// The answer.
        outcome: Outcome,
    },
    /// It may take effect at any time after its invocation, or never.
    Unknown,
}

/// All operations of a history that may have had an effect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FormerHistory {
    /// The operations, in the order of their invocations.
    pub operations: Vec<FormerOperation>,
    /// The number of other operations, which certainly had no effect.
    pub failed: usize,
}

impl FormerHistory {
    /// Pairs invocations with completions. Errors: the first event that contradicts those before it.
    pub fn pair(events: impl IntoIterator<Item = FormerEvent>) -> Result<FormerHistory, PairError> {
        let events = events.into_iter().map(|event| checker::Event {
            process: event.process,
            op: event.op,
            time_us: event.time_us,
            kind: event.what,
        });
        Ok(FormerHistory::of(&checker::History::pair(events)?))
    }

    /// Converts a history of the checker.
    pub(super) fn of(history: &checker::History) -> FormerHistory {
        FormerHistory {
            operations: history.operations().map(FormerOperation::of).collect(),
            failed: history.failed,
        }
    }

    /// Converts this history for the checker. The id of each operation there is its index here, because a program may
    /// have joined histories whose ids collide. Panics if an outcome answers another kind of call, or precedes its call.
    pub(in crate::facade) fn numbered(&self) -> checker::History {
        let mut events = Vec::new();
        for (op, operation) in (0..).zip(&self.operations) {
            let event = |time_us, kind| checker::Event {
                process: operation.process,
                op,
                time_us,
                kind,
            };
            let call = What::Invoke(operation.call.clone());
            // At the same index an invocation comes first, which makes the operations concurrent.
            events.push(((operation.invoked, 0), event(operation.invoked_us, call)));
            if let FormerEnd::Ok {
                completed,
                completed_us,
                outcome,
            } = &operation.end
            {
                let answer = What::Ok(outcome.clone());
                events.push(((*completed, 1), event(*completed_us, answer)));
            }
        }
        events.sort_by_key(|(place, _)| *place);
        let paired = checker::History::pair(events.into_iter().map(|(_, event)| event));
        paired.expect("the outcome of each operation follows its call and answers it")
    }
}

impl FormerOperation {
    fn of(operation: checker::Operation) -> FormerOperation {
        FormerOperation {
            id: operation.id,
            process: operation.process,
            call: operation.call,
            invoked: operation.invoked as usize,
            invoked_us: operation.invoked_us,
            end: match operation.end {
                checker::Completion::Ok {
                    completed,
                    completed_us,
                    outcome,
                } => FormerEnd::Ok {
                    completed: completed as usize,
                    completed_us,
                    outcome,
                },
                checker::Completion::Unknown => FormerEnd::Unknown,
            },
        }
    }

    /// The index of the completion; `None` if the operation never completed.
    pub(in crate::facade) fn completed(&self) -> Option<usize> {
        match self.end {
            FormerEnd::Ok { completed, .. } => Some(completed),
            FormerEnd::Unknown => None,
        }
    }
}

impl fmt::Display for FormerOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, process, call) = (self.id, self.process, &self.call);
        write!(f, "op {id} of process {process}: {call}: ")?;
        match &self.end {
            FormerEnd::Ok { outcome, .. } => write!(f, "{outcome}"),
            FormerEnd::Unknown => write!(f, "outcome unknown"),
        }
    }
}
