//! The fields of an event, under our names and under Jepsen's.
//!
//! | our name | Jepsen's | content |
//! |---|---|---|
//! | `process` | `process` | the client, a number or a name; `nemesis` is the source of faults |
//! | `kind` | `type` | `invoke` `ok` `fail` `unknown`, in Jepsen `info` |
//! | `call` | `f` | the function |
//! | `key` | `key` | the key; in Jepsen it may also come first in the value: `[key value]` |
//! | `value` | `value` | the argument or the answer |
//! | `time_us` | `time` | microseconds, in Jepsen nanoseconds |
//! | `op` | | the operation; if it is missing, each process has one operation at a time |
//! | `reason` | `error` | the reason of a failure |
//!
//! `expected`, `new`, `deleted`, `succeeded`, `revision` and `mod_revision` exist under our names only. Of other fields only the
//! names are kept.

use std::borrow::Cow;

use super::{
    datum::Datum,
    scanner::{Scanner, SyntaxError},
};

/// The greatest number of unknown fields whose names are kept.
pub(super) const UNREAD_MAX: usize = 16;

/// The kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EventPhase {
    /// The first line of a recording.
    Begin,
    /// The mark of a write that the file lacks.
    Unrecorded,
    Invoke,
    Ok,
    Fail,
    Unknown,
}

/// The fields of an event. Missing ones are `None`.
#[derive(Clone, Debug, Default)]
pub(super) struct Fields<'a> {
    /// The position of the event in the input.
    pub at: usize,
    pub process: Option<Datum<'a>>,
    pub phase: Option<EventPhase>,
    pub function: Option<Cow<'a, str>>,
    pub key: Option<Datum<'a>>,
    pub value: Option<Datum<'a>>,
    pub time_us: Option<u64>,
    /// The nanoseconds after `time_us`.
    pub extra_ns: u16,
    pub op: Option<u64>,
    pub reason: Option<Datum<'a>>,
    pub expected: Option<Datum<'a>>,
    pub new: Option<Datum<'a>>,
    pub deleted: Option<bool>,
    pub succeeded: Option<bool>,
    pub revision: Option<u64>,
    pub mod_revision: Option<u64>,
    pub initial: Option<Cow<'a, str>>,
    pub range_end: Option<Datum<'a>>,
    /// The names of the unknown fields of this event, and of earlier ones in its place.
    pub unread: Vec<String>,
    /// The event has Jepsen's names.
    pub is_jepsen: bool,
}

impl<'a> Fields<'a> {
    /// Reads an event, a map of its fields, in place of the previous one: the fields are large, and copying them takes time.
    pub fn read(&mut self, scanner: &mut Scanner<'a>) -> Result<(), SyntaxError> {
        scanner.skip_space()?;
        // Newer versions of Jepsen write a type before the map.
        if scanner.peek() == Some(b'#') {
            scanner.skip_tag();
            scanner.skip_space()?;
        }
        self.clear(scanner.at);
        if scanner.peek() != Some(b'{') {
            return Err(scanner.error(scanner.at, "expected an event, `{…}`"));
        }
        scanner.at += 1;
        let mut is_first = true;
        while scanner.has_element(is_first, b'}')? {
            is_first = false;
            let name = scanner.name()?;
            scanner.skip_space()?;
            let at = scanner.at;
            let value = scanner.datum()?;
            self.set(&name, value).map_err(|problem| SyntaxError {
                // The input may end within a keyword.
                is_incomplete: scanner.peek().is_none(),
                ..scanner.error(at, format!("field `{name}`: {problem}"))
            })?;
        }
        Ok(())
    }

    /// Makes room for the event at a position.
    #[inline]
    pub fn clear(&mut self, at: usize) {
        *self = Fields {
            at,
            unread: std::mem::take(&mut self.unread),
            ..Fields::default()
        };
    }

    /// Sets a field by its name. Errors: the value has the wrong type.
    pub fn set(&mut self, name: &str, value: Datum<'a>) -> Result<(), String> {
        match name {
            "process" => self.process = Some(value),
            "type" => {
                self.is_jepsen = true;
                self.phase = Some(phase(&value)?);
            }
            "kind" => self.phase = Some(phase(&value)?),
            // Jepsen writes nil for a missing function, and -1 for a missing time.
            "f" | "time" | "time_us" if matches!(value, Datum::Nil) => {}
            "time" if matches!(&value, Datum::Number(text) if text == "-1") => {}
            "f" | "call" => self.function = Some(value.into_text()),
            "key" => self.key = Some(value),
            "value" => self.value = Some(value),
            "time" => {
                let time_ns = whole(&value)?;
                (self.time_us, self.extra_ns) = (Some(time_ns / 1_000), (time_ns % 1_000) as u16);
            }
            "time_us" => self.time_us = Some(whole(&value)?),
            "op" => self.op = Some(whole(&value)?),
            "reason" | "error" => self.reason = Some(value).filter(|value| *value != Datum::Nil),
            "expected" => self.expected = Some(value),
            "new" => self.new = Some(value),
            "deleted" if value == Datum::Nil => {}
            "deleted" => self.deleted = Some(flag(&value)?),
            "succeeded" => self.succeeded = Some(flag(&value)?),
            // Not every recorder knows the revisions.
            "revision" | "mod_revision" if value == Datum::Nil => {}
            "revision" => self.revision = Some(whole(&value)?),
            "mod_revision" => self.mod_revision = Some(whole(&value)?),
            "initial" => self.initial = Some(value.into_text()),
            "range_end" => self.range_end = Some(value),
            _ => self.note_unread(name),
        }
        Ok(())
    }

    /// Keeps the name of a field that has no meaning here.
    pub fn note_unread(&mut self, name: &str) {
        if self.unread.len() < UNREAD_MAX && !self.unread.iter().any(|known| known == name) {
            self.unread.push(name.to_owned());
        }
    }
}

fn whole(value: &Datum<'_>) -> Result<u64, String> {
    let number = value.number();
    number.ok_or_else(|| format!("{value} is not a whole number from 0"))
}

fn flag(value: &Datum<'_>) -> Result<bool, String> {
    match value {
        Datum::Flag(flag) => Ok(*flag),
        _ => Err(format!("{value} is neither true nor false")),
    }
}

/// Converts the name of a kind.
pub(super) fn phase(value: &Datum<'_>) -> Result<EventPhase, String> {
    let name = match value {
        Datum::Text(name) | Datum::Keyword(name) => &name[..],
        _ => "",
    };
    Ok(match name {
        "invoke" => EventPhase::Invoke,
        "ok" => EventPhase::Ok,
        "fail" => EventPhase::Fail,
        "unknown" | "info" => EventPhase::Unknown,
        "begin" => EventPhase::Begin,
        "unrecorded" => EventPhase::Unrecorded,
        _ => {
            return Err(format!(
                "{value} is none of invoke, ok, fail, info, unknown"
            ));
        }
    })
}
