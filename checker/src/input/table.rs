//! The operations of systems that are no registers, in little memory: values stay packed until a model asks for them.

use std::sync::Arc;

use super::{
    Datum, RecordedAction,
    packed::{Unpacker, pack, pack_name},
};

/// An operation without its texts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ActionRow {
    /// The client.
    pub process: u64,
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
    /// The index of the report that the operation certainly had no effect.
    pub failed: Option<u32>,
    /// The position of the packed function, key and argument.
    pub(super) request: usize,
    /// The position of the packed answer.
    pub(super) answer: Option<usize>,
}

/// An operation with its texts.
pub(crate) struct ActionView<'a> {
    pub row: &'a ActionRow,
    pub function: &'a str,
    /// The key, if the event names one.
    pub key: Option<&'a str>,
    pub argument: Datum<'a>,
    /// `None` if the outcome is unknown.
    pub answer: Option<Datum<'a>>,
}

/// The operations of a file.
pub(crate) struct ActionTable {
    /// Those that took effect or may have, and then those that failed.
    rows: Vec<ActionRow>,
    effective: usize,
    packed: Arc<String>,
}

impl ActionTable {
    /// Creates the table of rows whose texts are in `packed`, and orders them by their invocations.
    pub(super) fn new(mut rows: Vec<ActionRow>, packed: String) -> ActionTable {
        rows.sort_unstable_by_key(|row| (row.failed.is_some(), row.invoked));
        ActionTable {
            effective: rows.partition_point(|row| row.failed.is_none()),
            rows,
            packed: Arc::new(packed),
        }
    }

    /// Packs operations, and keeps their order.
    pub fn of(actions: &[RecordedAction]) -> ActionTable {
        let mut packed = String::new();
        let rows = actions.iter().map(|action| {
            let request = packed.len();
            pack_name(Some(&action.function), &mut packed);
            pack_name(action.key.as_deref(), &mut packed);
            pack(&action.argument, &mut packed);
            let answer = action.answer.as_ref().map(|answer| {
                let at = packed.len();
                pack(answer, &mut packed);
                at
            });
            ActionRow {
                process: action.process,
                invoked: action.invoked,
                completed: action.completed,
                invoked_us: action.invoked_us,
                completed_us: action.completed_us,
                revision: action.revision,
                line: action.line,
                failed: None,
                request,
                answer,
            }
        });
        ActionTable {
            rows: rows.collect(),
            effective: actions.len(),
            packed: Arc::new(packed),
        }
    }

    /// Returns the number of operations that took effect or may have. Their indexes come first.
    pub fn effective(&self) -> usize {
        self.effective
    }

    /// Returns all rows.
    pub fn rows(&self) -> &[ActionRow] {
        &self.rows
    }

    /// Unpacks an operation.
    pub fn get(&self, at: usize) -> ActionView<'_> {
        let row = &self.rows[at];
        let mut request = Unpacker(&self.packed[row.request..]);
        ActionView {
            row,
            function: request.name().unwrap_or_default(),
            key: request.name(),
            argument: request.value(),
            answer: row.answer.map(|at| Unpacker(&self.packed[at..]).value()),
        }
    }

    /// Returns the function and the key of an operation.
    pub fn head(&self, at: usize) -> (&str, Option<&str>) {
        let mut request = Unpacker(&self.packed[self.rows[at].request..]);
        (request.name().unwrap_or_default(), request.name())
    }

    /// Returns the history as it was before an event, without the operations that failed. The indexes stay.
    pub fn before(&self, event: u32) -> ActionTable {
        let begun = self.rows[..self.effective]
            .iter()
            .take_while(|row| row.invoked < event);
        let rows: Vec<ActionRow> = begun
            .map(|row| match row.completed.filter(|at| *at < event) {
                Some(_) => *row,
                None => ActionRow {
                    completed: None,
                    answer: None,
                    revision: None,
                    ..*row
                },
            })
            .collect();
        ActionTable {
            effective: rows.len(),
            rows,
            packed: self.packed.clone(),
        }
    }

    /// Unpacks the operations that took effect or may have.
    pub fn iter(&self) -> impl Iterator<Item = ActionView<'_>> {
        (0..self.effective).map(|at| self.get(at))
    }
}

impl From<ActionView<'_>> for RecordedAction {
    fn from(action: ActionView<'_>) -> RecordedAction {
        RecordedAction {
            process: action.row.process,
            function: action.function.to_owned(),
            key: action.key.map(str::to_owned),
            argument: action.argument.into_owned(),
            answer: action.answer.map(Datum::into_owned),
            invoked: action.row.invoked,
            completed: action.row.completed,
            invoked_us: action.row.invoked_us,
            completed_us: action.row.completed_us,
            revision: action.row.revision,
            line: action.row.line,
        }
    }
}

/// Returns whether the answer of a function is a value, and not just a confirmation.
pub(crate) fn returns_value(function: &str) -> bool {
    matches!(function, "get" | "read" | "r" | "dequeue" | "drain")
}
