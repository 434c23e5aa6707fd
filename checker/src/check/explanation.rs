//! A contradiction in words.

use bytes::Bytes;

use crate::history::{Call, Completion, Escaped, Operation, Outcome, Shown};

/// The number of characters after which a value in a headline is cut.
const HEADLINE_CHARACTERS_MAX: usize = 60;

/// Returns the operation that completes last, with its number from 1.
pub(super) fn latest(operations: &[Operation]) -> (usize, &Operation) {
    let latest = (1..)
        .zip(operations)
        .max_by_key(|(_, operation)| operation.completed());
    latest.expect("a contradiction has operations")
}

/// Returns the first operation that had ended with another value than `last` found later, with its number from 1.
fn replacement<'a>(
    operations: &'a [Operation],
    last: &Operation,
) -> Option<(usize, &'a Operation)> {
    let found = found(last)?;
    let before = (1..).zip(operations).filter(|(_, other)| {
        let is_over = other.completed().is_some_and(|at| at < last.invoked);
        is_over && value_after(other).is_some_and(|value| value != found)
    });
    before.min_by_key(|(_, other)| other.completed())
}

/// Names the anomaly, with the key and the value that it concerns.
pub(super) fn headline(key: &[u8], operations: &[Operation]) -> String {
    let (_, last) = latest(operations);
    let replacing = replacement(operations, last).map(|(_, other)| other);
    let is_deleted = replacing.is_some_and(|it| matches!(it.call, Call::Delete { .. }));
    let is_read = matches!(last.call, Call::Get { .. });
    let (anomaly, value) = match (found(last).flatten(), replacing.map(value_after)) {
        (Some(found), _) if operations.len() == 1 => ("A value appeared unwritten", found),
        (Some(found), _) if is_deleted => ("A deleted key came back", found),
        (Some(found), Some(_)) if is_read => ("A stale value was read", found),
        (_, Some(Some(Some(written)))) => ("A write was lost", written),
        _ => return "Answers contradict each other".to_owned(),
    };
    let mut value = Escaped(&value).to_string();
    if let Some((end, _)) = value.char_indices().nth(HEADLINE_CHARACTERS_MAX) {
        value.replace_range(end.., "…");
    }
    match key {
        [] => format!("{anomaly}: {value}"),
        key => format!("{anomaly}: {} = {value}", Escaped(key)),
    }
}

/// Describes the contradiction: the value that the last operation found, and its replacement.
pub(super) fn reason(operations: &[Operation]) -> String {
    let (number, last) = latest(operations);
    let Some(found) = found(last) else {
        return "No order of these operations explains all answers.".to_owned();
    };
    let shown = shown(&found);
    if found.is_some() && operations.len() == 1 {
        return format!("No operation had written {shown} when {number} ended.");
    }
    let Some((replacing, other)) = replacement(operations, last) else {
        return "No order of these operations explains all answers.".to_owned();
    };
    let gap_us = last
        .invoked_us
        .saturating_sub(other.completed_us().unwrap_or_default());
    let since = match gap_us {
        0 => format!("before {number} began"),
        gap_us => format!("{} ms before {number} began", milliseconds(gap_us)),
    };
    let value = value_after(other)
        .map(|value| self::shown(&value))
        .unwrap_or_default();
    match other.call {
        Call::Get { .. } => {
            format!("{replacing} had already returned {value}, {since} and returned {shown}.")
        }
        _ => format!("{replacing} had replaced {shown} by {value}, {since}."),
    }
}

/// Returns the value after an operation as text, if the operation shows it.
pub(crate) fn state_after(operation: &Operation) -> Option<String> {
    value_after(operation).map(|value| shown(&value))
}

fn shown(value: &Option<Bytes>) -> String {
    match value {
        Some(value) => Shown(value).to_string(),
        None => "(absent)".to_owned(),
    }
}

/// Formats microseconds as milliseconds.
pub(super) fn milliseconds(us: u64) -> String {
    format!("{}.{:03}", us / 1_000, us % 1_000)
}

/// Returns the value that the key held before an operation, or `None` if the answer does not tell.
fn found(operation: &Operation) -> Option<Option<Bytes>> {
    let Completion::Ok { outcome, .. } = &operation.end else {
        return None;
    };
    match (&operation.call, outcome) {
        (_, Outcome::Get { seen, .. }) => Some(seen.as_ref().map(|seen| seen.value.clone())),
        (_, Outcome::Delete { deleted: false, .. }) => Some(None),
        (
            Call::CompareAndSet { expected, .. },
            Outcome::CompareAndSet {
                succeeded: true, ..
            },
        ) => Some(expected.clone()),
        _ => None,
    }
}

/// Returns the value that the key holds after an operation, or `None` if the answer does not tell.
fn value_after(operation: &Operation) -> Option<Option<Bytes>> {
    if let Completion::Ok { outcome, .. } = &operation.end {
        match outcome {
            Outcome::Get { .. } | Outcome::Delete { deleted: false, .. } => {
                return found(operation);
            }
            Outcome::CompareAndSet {
                succeeded: false, ..
            } => return None,
            _ => {}
        }
    }
    match &operation.call {
        Call::Put { value, .. } | Call::CompareAndSet { new: value, .. } => {
            Some(Some(value.clone()))
        }
        Call::Delete { .. } => Some(None),
        Call::Get { .. } => None,
    }
}
