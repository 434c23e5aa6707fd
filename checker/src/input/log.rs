//! Jepsen's events as columns: process, type, function, value, and sometimes an error. They fill `history.txt`, and stand
//! among other messages in `jepsen.log`.
//!
//! ```text
//! 3  :invoke  :cas  [1 4]
//! INFO  jepsen.util - 3  :invoke  :cas  [1 4]
//! 2024-01-31 12:00:00,123 INFO [jepsen worker 3] jepsen.print: 3  :ok  :cas  [1 4]
//! ```

use std::borrow::Cow;

use super::{
    datum::Datum,
    fields::{self, Fields},
    layout::BlockEnd,
    scanner::{Notation, Scanner, SyntaxError},
};

/// The loggers whose lines contain events, in current and in older versions of Jepsen.
const LOGGERS: [&str; 2] = ["jepsen.print", "jepsen.util"];

/// Returns whether a text contains a line of one of the loggers.
pub(super) fn has_logger(text: &str) -> bool {
    LOGGERS.iter().any(|logger| text.contains(logger))
}

/// Returns whether a line begins with a process and the type of an event, or with a number and any keyword.
pub(super) fn is_event(line: &str) -> bool {
    let mut words = line.split_ascii_whitespace();
    let (Some(process), Some(phase)) = (words.next(), words.next()) else {
        return false;
    };
    let is_number = process.bytes().all(|byte| byte.is_ascii_digit());
    let is_phase = |name| matches!(name, "invoke" | "ok" | "fail" | "info");
    match phase.strip_prefix(':') {
        Some(name) => is_number || is_phase(name),
        None => is_number && is_phase(phase),
    }
}

/// Passes every event to `each`. If `is_log`, events follow the name of a logger.
pub(super) fn read<'a>(
    text: &'a str,
    is_log: bool,
    mut each: impl FnMut(&mut Fields<'a>) -> Result<(), String>,
) -> Result<BlockEnd, SyntaxError> {
    let (mut block_end, mut end) = (BlockEnd::default(), 0);
    for line in text.split_inclusive('\n') {
        end += line.len();
        let message = if is_log { message(line) } else { Some(line) };
        let Some(event) = message.filter(|message| is_event(message)) else {
            block_end.other_lines += usize::from(!line.trim().is_empty());
            continue;
        };
        let mut scanner = Scanner::new(&text[..end], Notation::Edn);
        scanner.at = end - event.len();
        match columns(&mut scanner, &text[..end]) {
            Ok(mut fields) => {
                each(&mut fields).map_err(|problem| scanner.error(fields.at, problem))?
            }
            Err(_) if !line.ends_with('\n') => block_end.is_truncated = true,
            Err(error) if error.is_incomplete => {
                let problem = "the event is incomplete; expected process, type, function and value on one line";
                return Err(scanner.error(end - event.len(), problem));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(block_end)
}

/// Returns the rest of a line after the name of a logger.
fn message(line: &str) -> Option<&str> {
    let found = LOGGERS.iter().filter_map(|logger| line.split_once(logger));
    let (_, rest) = found.min_by_key(|(before, _)| before.len())?;
    let rest = rest
        .strip_prefix(':')
        .unwrap_or(rest)
        .trim_start_matches([' ', '\t']);
    Some(rest.strip_prefix("- ").unwrap_or(rest))
}

/// Reads the event with which `text` ends.
fn columns<'a>(scanner: &mut Scanner<'a>, text: &'a str) -> Result<Fields<'a>, SyntaxError> {
    let at = scanner.at;
    let process = scanner.datum()?;
    let phase = fields::phase(&scanner.datum()?).map_err(|problem| scanner.error(at, problem))?;
    let function = Some(scanner.datum()?).filter(|function| *function != Datum::Nil);
    let value = match scanner.datum() {
        Ok(value) => value,
        // The nemesis prints arbitrary objects, which no verdict depends on.
        Err(_) if matches!(&process, Datum::Keyword(name) if name == "nemesis") => Datum::Nil,
        Err(error) => return Err(error),
    };
    // The error is free text.
    let reason = text
        .get(scanner.at..)
        .map(str::trim)
        .filter(|reason| !matches!(*reason, "" | "nil"));
    Ok(Fields {
        at,
        process: Some(process),
        phase: Some(phase),
        function: function.map(Datum::into_text),
        value: Some(value),
        reason: reason.map(|reason| Datum::Text(Cow::Borrowed(reason))),
        is_jepsen: true,
        ..Fields::default()
    })
}
