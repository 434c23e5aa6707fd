//! Operations of systems that are no registers: the function, its argument and the answer as they were written.

use super::{
    HistoryFile, ReadError, ReadOptions,
    batch::{self, FileFacts, Mismatch, OperationSink},
    datum::Datum,
    fields::{EventPhase, Fields},
    layout::Layout,
};
use crate::history::{EventClock, EventHead, FaultMark, TextBuffer};

/// An operation that took effect or may have.
#[derive(Clone, Debug, PartialEq)]
pub struct RecordedAction {
    /// The client.
    pub process: u64,
    /// The function.
    pub function: String,
    /// The key, if the event names one.
    pub key: Option<String>,
    /// The argument.
    pub argument: Datum<'static>,
    /// The answer. `None` if the outcome is unknown.
    pub answer: Option<Datum<'static>>,
    /// The index of the invocation among all events.
    pub invoked: u32,
    /// The index of the completion, if there is one.
    pub completed: Option<u32>,
    /// The time of the invocation in microseconds, 0 if it is unknown.
    pub invoked_us: u64,
    /// The time of the completion in microseconds.
    pub completed_us: Option<u64>,
    /// The store's revision in the answer.
    pub revision: Option<u64>,
    /// The line of the invocation, from 1.
    pub line: usize,
}

impl RecordedAction {
    /// Returns the argument as text. Errors: it is missing.
    pub fn argument_text(&self) -> Result<String, String> {
        match &self.argument {
            Datum::Nil => Err(format!("`{}` has no value", self.function)),
            argument => Ok(argument.clone().into_text().into_owned()),
        }
    }
}

/// The operations of a file.
#[derive(Clone, Debug, Default)]
pub struct Actions {
    /// The operations in the order of their invocations.
    pub all: Vec<RecordedAction>,
    /// The faults that were injected.
    pub faults: Vec<FaultMark>,
    /// The last event was incomplete and is left out.
    pub truncated: bool,
}

impl HistoryFile<'_> {
    /// Reads the history of a system that is no register. Also returns the number of operations without effect.
    pub(crate) fn actions_with_facts(
        self,
        options: &ReadOptions,
    ) -> Result<(Actions, FileFacts, usize), ReadError> {
        // Records are in the order of their clients, and have the times of one clock.
        let clock_error_us = options
            .clock_error_us
            .or((self.layout == Layout::Records).then_some(0));
        let options = &ReadOptions {
            clock_error_us,
            ..options.clone()
        };
        let mut reader = ActionReader::default();
        let facts = batch::read(self, options, &mut reader)?;
        let spans = options
            .clock_error_us
            .map(|error_us| reader.clock.order_by_time(error_us));
        for (action, (invoked, answered)) in reader.all.iter_mut().zip(spans.into_iter().flatten())
        {
            if let Some(action) = action {
                action.invoked = invoked;
                action.completed = action.completed.and(Some(answered));
            }
        }
        let invoked = reader.all.len();
        let mut all: Vec<RecordedAction> = reader.all.into_iter().flatten().collect();
        all.sort_unstable_by_key(|action| action.invoked);
        let failed = invoked - all.len();
        let actions = Actions {
            all,
            faults: facts.faults.clone(),
            truncated: facts.truncated,
        };
        Ok((actions, facts, failed))
    }
}

#[derive(Default)]
struct ActionReader {
    clock: EventClock,
    /// The operations in the order of their lines; `None` if one certainly had no effect.
    all: Vec<Option<RecordedAction>>,
    /// The estimated memory of the operations.
    bytes: usize,
}

/// An event of an operation.
struct ActionEvent {
    phase: Option<EventPhase>,
    function: Option<String>,
    key: Option<String>,
    value: Option<Datum<'static>>,
    revision: Option<u64>,
}

impl OperationSink for ActionReader {
    type Body = ActionEvent;

    fn parse(
        fields: &mut Fields<'_>,
        _: &ReadOptions,
        _: &mut TextBuffer,
    ) -> Result<ActionEvent, String> {
        if fields.succeeded == Some(false) {
            return Err("field `succeeded`: only registers have it; write `fail` for a request without effect".to_owned());
        }
        Ok(ActionEvent {
            phase: fields.phase,
            function: fields.function.take().map(|function| function.into_owned()),
            key: fields
                .key
                .take()
                .filter(|key| *key != Datum::Nil)
                .map(|key| key.canonical().into_owned()),
            value: fields.value.take().map(Datum::into_owned),
            revision: fields.revision,
        })
    }

    fn begin_block(&mut self, _: &TextBuffer, block_bytes: usize) -> usize {
        // A value in memory takes several times the space of its text.
        self.bytes += 8 * block_bytes;
        self.bytes
    }

    fn add(
        &mut self,
        head: EventHead,
        event: ActionEvent,
        line: impl FnOnce() -> usize,
    ) -> Result<(), Mismatch> {
        match event.phase {
            Some(EventPhase::Invoke) => {
                let place = self.clock.invoke(head)?;
                let missing = || Mismatch::Other("field `f`: is missing".to_owned());
                self.all.push(Some(RecordedAction {
                    process: head.process,
                    function: event.function.ok_or_else(missing)?,
                    key: event.key,
                    argument: event.value.unwrap_or(Datum::Nil),
                    answer: None,
                    invoked: place.index,
                    completed: None,
                    invoked_us: place.time_us,
                    completed_us: None,
                    revision: None,
                    line: line(),
                }));
            }
            Some(EventPhase::Ok) => {
                let place = self.clock.answer(head)?;
                if let Some(action) = &mut self.all[place.operation] {
                    action.completed = Some(place.index);
                    action.completed_us = head.time_us;
                    action.complete(event).map_err(Mismatch::Other)?;
                }
            }
            Some(EventPhase::Fail) => self.all[self.clock.fail(head)?.operation] = None,
            _ => {
                let place = self.clock.give_up(head)?;
                if let Some(action) = place.and_then(|place| self.all[place.operation].as_mut()) {
                    action.completed_us = head.time_us;
                }
            }
        }
        Ok(())
    }

    fn clock(&mut self) -> &mut EventClock {
        &mut self.clock
    }
}

impl RecordedAction {
    /// Stores the answer. Errors: it belongs to another request, or lacks the value that was read.
    fn complete(&mut self, event: ActionEvent) -> Result<(), String> {
        let (function, line) = (&self.function, self.line);
        if let Some(other) = event.function.filter(|other| other != function) {
            return Err(format!(
                "the operation of line {line} was invoked as {function} and is answered as {other}"
            ));
        }
        if let Some(other) = event.key.filter(|other| Some(other) != self.key.as_ref()) {
            return Err(format!(
                "the answer has the key `{other}`, but its invocation on line {line} does not"
            ));
        }
        if event.value.is_none()
            && matches!(&function[..], "get" | "read" | "r" | "dequeue" | "drain")
        {
            return Err("field `value`: is missing".to_owned());
        }
        self.answer = Some(event.value.unwrap_or(Datum::Nil));
        self.revision = event.revision;
        Ok(())
    }
}
