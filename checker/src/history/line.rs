//! The encoding of an event as one line of JSON.

use std::io;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde::{Serialize, Serializer, ser::SerializeMap};
use serde_json::{Value, json};

use super::{Call, Event, EventKind, InitialState, ListStep, OpId, Outcome};

/// Writes `event` as a line, without the line feed.
pub(crate) fn encode(out: &mut (impl io::Write + ?Sized), event: &Event) -> io::Result<()> {
    Ok(serde_json::to_writer(out, &JsonLine(event))?)
}

/// Writes the first line of a recording, with its line feed.
pub(super) fn encode_begin(out: &mut impl io::Write, initial: &InitialState) -> io::Result<()> {
    let initial = match initial {
        InitialState::Absent => "absent",
        InitialState::Unknown | InitialState::Value(_) => "unknown",
    };
    writeln!(out, r#"{{"kind":"begin","initial":"{initial}"}}"#)
}

/// Writes the report of a fault as a line, without the line feed.
pub(super) fn encode_fault(
    out: &mut (impl io::Write + ?Sized),
    time_us: u64,
    name: &str,
    detail: &str,
) -> io::Result<()> {
    let line = json!({
        "process": "nemesis", "time_us": time_us, "kind": "unknown", "call": name, "value": detail,
    });
    write!(out, "{line}")
}

/// Writes the mark of an unrecorded write as a line, without the line feed.
pub(super) fn encode_unrecorded(
    out: &mut (impl io::Write + ?Sized),
    time_us: u64,
    [key, range_end]: [&Bytes; 2],
    reason: &str,
) -> io::Result<()> {
    let mut line =
        json!({ "time_us": time_us, "kind": "unrecorded", "key": Text(key), "reason": reason });
    if !range_end.is_empty() {
        line["range_end"] = json!(Text(range_end));
    }
    write!(out, "{line}")
}

/// Writes an event of a transaction as a line, without the line feed.
pub(super) fn encode_lists(
    out: &mut (impl io::Write + ?Sized),
    (process, op, time_us): (u64, OpId, u64),
    kind: &str,
    steps: &[ListStep],
) -> io::Result<()> {
    let steps = steps.iter().map(|step| match step {
        ListStep::Append(list, element) => json!(["append", list, element]),
        ListStep::Read(list, read) => {
            let element = |text: &String| match text.parse::<u64>() {
                Ok(number) if number.to_string() == *text => json!(number),
                _ => json!(text),
            };
            json!([
                "r",
                list,
                read.as_ref()
                    .map(|all| all.iter().map(element).collect::<Value>())
            ])
        }
    });
    let steps: Value = steps.collect();
    write!(
        out,
        r#"{{"process":{process},"op":{op},"time_us":{time_us},"kind":"{kind}","call":"txn","value":{steps}}}"#
    )
}

/// An event whose fields are written in a fixed order, the most readable ones first.
struct JsonLine<'a>(&'a Event);

impl Serialize for JsonLine<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut line = serializer.serialize_map(None)?;
        line.serialize_entry("process", &self.0.process)?;
        line.serialize_entry("op", &self.0.op)?;
        line.serialize_entry("time_us", &self.0.time_us)?;
        match &self.0.kind {
            EventKind::Invoke(call) => {
                line.serialize_entry("kind", "invoke")?;
                put_call(&mut line, call)?;
            }
            EventKind::Ok(outcome) => {
                line.serialize_entry("kind", "ok")?;
                put_outcome(&mut line, outcome)?;
            }
            EventKind::Fail(reason) => {
                line.serialize_entry("kind", "fail")?;
                line.serialize_entry("reason", reason)?;
            }
            EventKind::Unknown(reason) => {
                line.serialize_entry("kind", "unknown")?;
                line.serialize_entry("reason", reason)?;
            }
        }
        line.end()
    }
}

fn put_call<M: SerializeMap>(line: &mut M, call: &Call) -> Result<(), M::Error> {
    line.serialize_entry("call", call.name())?;
    line.serialize_entry("key", &Text(call.key()))?;
    match call {
        Call::Put { value, .. } => line.serialize_entry("value", &Text(value)),
        Call::CompareAndSet { expected, new, .. } => {
            line.serialize_entry("expected", &expected.as_ref().map(Text))?;
            line.serialize_entry("new", &Text(new))
        }
        Call::Get { .. } | Call::Delete { .. } => Ok(()),
    }
}

fn put_outcome<M: SerializeMap>(line: &mut M, outcome: &Outcome) -> Result<(), M::Error> {
    line.serialize_entry("call", outcome.name())?;
    match outcome {
        Outcome::Put { .. } => {}
        Outcome::Get { seen, .. } => {
            line.serialize_entry("value", &seen.as_ref().map(|seen| Text(&seen.value)))?;
            if let Some(revision) = seen.as_ref().and_then(|seen| seen.mod_revision) {
                line.serialize_entry("mod_revision", &revision)?;
            }
        }
        Outcome::Delete { deleted, .. } => line.serialize_entry("deleted", deleted)?,
        Outcome::CompareAndSet { succeeded, .. } => {
            line.serialize_entry("succeeded", succeeded)?;
        }
    }
    match outcome.revision() {
        Some(revision) => line.serialize_entry("revision", &revision),
        None => Ok(()),
    }
}

/// Bytes as a JSON string if they are UTF-8, otherwise as `{"base64":"…"}`.
pub(crate) struct Text<'a>(pub &'a Bytes);

impl Serialize for Text<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Ok(text) = std::str::from_utf8(self.0) {
            return serializer.serialize_str(text);
        }
        let mut map = serializer.serialize_map(Some(1))?;
        map.serialize_entry("base64", &STANDARD.encode(self.0))?;
        map.end()
    }
}
