//! Operations of systems that are no registers: the function, its argument and the answer as they were written.

use super::{
    HistoryFile, ReadError, ReadOptions,
    batch::{self, FileFacts, Mismatch, OperationSink},
    datum::Datum,
    fields::{EventPhase, Fields},
    layout::Layout,
    packed::{Unpacker, pack, pack_name},
    table::{ActionRow, ActionTable, returns_value},
};
use crate::history::{EventClock, EventHead, FaultMark, TextBuffer};

/// The room for the packed texts of an event, which suffices for most.
const PACKED_BYTES: usize = 56;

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
    /// Reads the history of a system that is no register.
    pub(crate) fn actions_with_facts(
        self,
        options: &ReadOptions,
    ) -> Result<(ActionTable, FileFacts), ReadError> {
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
        for (row, (invoked, answered)) in reader.rows.iter_mut().zip(spans.into_iter().flatten()) {
            row.invoked = invoked;
            row.completed = row.completed.and(Some(answered));
        }
        Ok((ActionTable::new(reader.rows, reader.packed), facts))
    }
}

#[derive(Default)]
struct ActionReader {
    clock: EventClock,
    /// The operations in the order of their lines.
    rows: Vec<ActionRow>,
    packed: String,
}

/// An event of an operation.
struct ActionEvent {
    phase: Option<EventPhase>,
    /// The function, the key and the value.
    packed: String,
    has_value: bool,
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
        let key = fields.key.as_ref().filter(|key| **key != Datum::Nil);
        let mut packed = String::with_capacity(PACKED_BYTES);
        pack_name(fields.function.as_deref(), &mut packed);
        pack_name(key.map(Datum::canonical).as_deref(), &mut packed);
        pack(fields.value.as_ref().unwrap_or(&Datum::Nil), &mut packed);
        Ok(ActionEvent {
            phase: fields.phase,
            packed,
            has_value: fields.value.is_some(),
            revision: fields.revision,
        })
    }

    fn begin_block(&mut self, _: &TextBuffer, block_bytes: usize) -> usize {
        size_of_val(&self.rows[..]) + self.packed.len() + block_bytes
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
                if Unpacker(&event.packed).name().is_none() {
                    return Err(Mismatch::Other("field `f`: is missing".to_owned()));
                }
                self.rows.push(ActionRow {
                    process: head.process,
                    invoked: place.index,
                    completed: None,
                    invoked_us: place.time_us,
                    completed_us: None,
                    revision: None,
                    line: line(),
                    failed: None,
                    request: self.packed.len(),
                    answer: None,
                });
                self.packed += &event.packed;
            }
            Some(EventPhase::Ok) => {
                let place = self.clock.answer(head)?;
                let row = &mut self.rows[place.operation];
                let answer = event.answer(&self.packed[row.request..], row.line);
                row.completed = Some(place.index);
                row.completed_us = head.time_us;
                row.revision = event.revision;
                row.answer = Some(self.packed.len());
                self.packed += answer.map_err(Mismatch::Other)?;
            }
            Some(EventPhase::Fail) => {
                let place = self.clock.fail(head)?;
                let row = &mut self.rows[place.operation];
                (row.failed, row.completed_us) = (Some(place.index), head.time_us);
            }
            _ => {
                if let Some(place) = self.clock.give_up(head)? {
                    self.rows[place.operation].completed_us = head.time_us;
                }
            }
        }
        Ok(())
    }

    fn clock(&mut self) -> &mut EventClock {
        &mut self.clock
    }
}

impl ActionEvent {
    /// Returns the packed answer to the request on a line. Errors: it belongs to another one, or lacks the value that was read.
    fn answer(&self, request: &str, line: usize) -> Result<&str, String> {
        let (mut request, mut answer) = (Unpacker(request), Unpacker(&self.packed));
        let (function, key) = (request.name().unwrap_or_default(), request.name());
        if let Some(other) = answer.name().filter(|other| *other != function) {
            return Err(format!(
                "the operation of line {line} was invoked as {function} and is answered as {other}"
            ));
        }
        if let Some(other) = answer.name().filter(|other| Some(*other) != key) {
            return Err(format!(
                "the answer has the key `{other}`, but its invocation on line {line} does not"
            ));
        }
        if !self.has_value && returns_value(function) {
            return Err("field `value`: is missing".to_owned());
        }
        Ok(answer.0)
    }
}
