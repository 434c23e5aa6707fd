//! The operation records of etcd's robustness tests, `client-N/operations.json`.
//!
//! Each record is a JSON object with `ClientId`, the request `Input`, the response `Output`, and the times `Call` and
//! `Return` in nanoseconds of one clock. It becomes two events of the function `etcd`, which are ordered by time.
//!
//! Reads of a past revision, compactions and defragmentations neither change nor show the present keys. They count as
//! operations without effect.

use std::borrow::Cow;

use super::{
    datum::Datum,
    fields::{EventPhase, Fields},
    layout::BlockEnd,
    scanner::{Notation, Scanner, SyntaxError},
};

/// Returns whether a text begins with a record.
pub(super) fn begins_with_record(text: &str) -> bool {
    let first = text
        .starts_with('{')
        .then(|| Scanner::new(text, Notation::Json).datum().ok())
        .flatten();
    first.is_some_and(|first| {
        ["Input", "Output", "Call"]
            .iter()
            .all(|name| first.field(name).is_some())
    })
}

/// Passes both events of every record to `each`.
pub(super) fn read<'a>(
    text: &'a str,
    mut each: impl FnMut(&mut Fields<'a>) -> Result<(), String>,
) -> Result<BlockEnd, SyntaxError> {
    let mut scanner = Scanner::new(text, Notation::Json);
    loop {
        scanner.skip_space()?;
        if scanner.peek().is_none() {
            return Ok(BlockEnd::default());
        }
        let at = scanner.at;
        let passed = events(&scanner.datum()?, at)
            .and_then(|mut events| events.iter_mut().try_for_each(&mut each));
        passed.map_err(|problem| scanner.error(at, problem))?;
    }
}

fn events<'a>(record: &Datum<'a>, at: usize) -> Result<[Fields<'a>; 2], String> {
    let field = |name| {
        record
            .field(name)
            .ok_or_else(|| format!("field `{name}`: is missing"))
    };
    let event = |phase, value, time| {
        let mut fields = Fields {
            at,
            process: Some(field("ClientId").or_else(|_| field("ClientID"))?.clone()),
            phase: Some(phase),
            function: Some(Cow::Borrowed("etcd")),
            value: Some(value),
            ..Fields::default()
        };
        fields
            .set("time", field(time)?.clone())
            .map_err(|problem| format!("field `{time}`: {problem}"))?;
        Ok::<_, String>(fields)
    };
    let [request, response] = [field("Input")?, field("Output")?]
        .map(|value| without_defaults(value).unwrap_or(Datum::Nil));
    let kind = request
        .field("Type")
        .map(Datum::canonical)
        .unwrap_or_default();
    let is_past = request
        .field("Range")
        .is_some_and(|range| range.field("Revision").is_some());
    let is_moot = is_past
        || kind == "compact"
        || kind == "defragment"
        || response.field("ClientError").is_some();
    let phase = match response.field("Error").is_some() || response.field("Revision").is_none() {
        _ if is_moot => EventPhase::Fail,
        true => EventPhase::Unknown,
        false => EventPhase::Ok,
    };
    let revision = response.field("Revision").and_then(Datum::number);
    Ok([
        event(EventPhase::Invoke, request, "Call")?,
        Fields {
            revision,
            ..event(phase, response, "Return")?
        },
    ])
}

/// Returns a value without the fields that have Go's default value; `None` if nothing remains.
fn without_defaults<'a>(value: &Datum<'a>) -> Option<Datum<'a>> {
    match value {
        Datum::Nil | Datum::Flag(false) => None,
        Datum::Number(text) if text == "0" => None,
        Datum::Text(text) if text.is_empty() => None,
        Datum::List(elements) => {
            let elements: Vec<_> = elements
                .iter()
                .map(|element| without_defaults(element).unwrap_or(Datum::Nil))
                .collect();
            (!elements.is_empty()).then_some(Datum::List(elements))
        }
        Datum::Map(entries) => {
            let entries = entries
                .iter()
                .filter_map(|(name, value)| Some((name.clone(), without_defaults(value)?)));
            let entries: Vec<_> = entries.collect();
            (!entries.is_empty()).then_some(Datum::Map(entries))
        }
        other => Some(other.clone()),
    }
}
