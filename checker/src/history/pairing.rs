//! Pairing of events: each operation has one invocation and at most one completion.

use super::{
    Completion, Event, EventClock, EventHead, EventKind, History, OpId, Operation, TextSpan,
    text::TextBuffer,
};

/// The error of an event that contradicts the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PairError {
    /// The id was used before.
    #[error(
        "operation {0} is invoked a second time; if the file joins the logs of several clients, use --clock-error"
    )]
    InvokedTwice(OpId),
    /// The operation never began, or is over already.
    #[error("operation {0} completes without being in progress")]
    NotUnderWay(OpId),
    /// The process has an operation in progress, and the events have no ids that could tell them apart.
    #[error(
        "process {0} invokes an operation before its previous one has completed; give every operation an id, `op`"
    )]
    Busy(u64),
    /// The process has no operation in progress.
    #[error("process {0} completes an operation without having one in progress")]
    Idle(u64),
    /// The answer belongs to another kind of call.
    #[error("operation {op} was invoked as {invoked} and is answered as {answered}")]
    OtherCall {
        /// The operation.
        op: OpId,
        /// The name of its call.
        invoked: &'static str,
        /// The name of the answered call.
        answered: &'static str,
    },
}

/// A history of registers that is being read.
#[derive(Default)]
pub(crate) struct HistoryBuilder {
    /// The keys and values of the operations.
    pub texts: TextBuffer,
    /// The order of the events.
    pub clock: EventClock,
    /// The indexes of the deletions whose answers do not say whether the key existed.
    pub blind_deletes: Vec<usize>,
    operations: Vec<Operation<TextSpan>>,
    /// The indexes of the operations that certainly had no effect, to be left out.
    failed: Vec<usize>,
}

impl HistoryBuilder {
    /// Returns the approximate size of the history in memory.
    pub fn bytes(&self) -> usize {
        self.texts.len() + self.operations.capacity() * size_of::<Operation<TextSpan>>()
    }

    /// Returns the key of an operation.
    pub fn key(&self, operation: usize) -> &[u8] {
        self.texts.get(*self.operations[operation].call.key())
    }

    /// Adds the next event. Its texts must be in `texts`.
    pub fn add(&mut self, head: EventHead, kind: EventKind<TextSpan>) -> Result<(), PairError> {
        match kind {
            EventKind::Invoke(call) => {
                let place = self.clock.invoke(head)?;
                self.operations.push(Operation {
                    id: head.op.unwrap_or(place.operation as OpId),
                    process: head.process,
                    call,
                    invoked: place.index,
                    invoked_us: place.time_us,
                    end: Completion::Unknown,
                });
            }
            EventKind::Ok(outcome) => {
                let place = self.clock.answer(head)?;
                let operation = &mut self.operations[place.operation];
                let (invoked, answered) = (operation.call.name(), outcome.name());
                if invoked != answered {
                    return Err(PairError::OtherCall {
                        op: operation.id,
                        invoked,
                        answered,
                    });
                }
                operation.end = Completion::Ok {
                    completed: place.index,
                    completed_us: place.time_us,
                    outcome,
                };
            }
            EventKind::Fail(_) => self.failed.push(self.clock.fail(head)?.operation),
            // The operation remains as it was invoked, without a known completion.
            EventKind::Unknown(_) => drop(self.clock.give_up(head)?),
        }
        Ok(())
    }

    /// Returns the history of all events. With `clock_error_us` they are ordered by time instead of by their lines, and
    /// the operations are numbered anew.
    pub fn finish(mut self, clock_error_us: Option<u64>) -> History {
        let mut operations = self.operations;
        let spans = clock_error_us.map(|error_us| self.clock.order_by_time(error_us));
        for (operation, (invoked, answered)) in
            operations.iter_mut().zip(spans.into_iter().flatten())
        {
            operation.invoked = invoked;
            if let Completion::Ok { completed, .. } = &mut operation.end {
                *completed = answered;
            }
        }
        let blind_deletes = self
            .blind_deletes
            .iter()
            .map(|at| operations[*at].invoked)
            .collect();
        let mut failed = self.failed;
        failed.sort_unstable();
        let (mut place, mut next_failed) = (0, failed.iter().peekable());
        operations.retain(|_| {
            let keep = next_failed.next_if_eq(&&place).is_none();
            place += 1;
            keep
        });
        if clock_error_us.is_some() {
            operations.sort_unstable_by_key(|operation| operation.invoked);
            for (id, operation) in (0..).zip(&mut operations) {
                operation.id = id;
            }
        }
        History {
            operations,
            text: self.texts.into_bytes().into(),
            blind_deletes,
            failed: failed.len(),
            ..History::default()
        }
    }
}

impl History {
    /// Pairs invocations with completions.
    pub fn pair(events: impl IntoIterator<Item = Event>) -> Result<History, PairError> {
        let events = events.into_iter();
        let mut builder = HistoryBuilder::default();
        // Each operation has two events if the history is complete.
        builder.operations.reserve(events.size_hint().0 / 2);
        for event in events {
            let head = EventHead {
                process: event.process,
                op: Some(event.op),
                time_us: Some(event.time_us),
                extra_ns: 0,
            };
            let kind = event.kind.map(|text| builder.texts.add(&text));
            builder.add(head, kind)?;
        }
        Ok(builder.finish(None))
    }
}
