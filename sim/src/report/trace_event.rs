//! The events of a trace, parsed from its lines.

use std::str::FromStr;

use serde_json::Value;

use crate::trace::EventSource;

/// One event of a run.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct TraceEvent {
    /// The time in microseconds since the start of the run.
    pub us: u64,
    /// The node, client or simulator component that the event belongs to.
    pub source: EventSource,
    /// The kind of event, such as `persisted`.
    pub name: String,
    /// The event's data.
    pub detail: Value,
}

/// A log position: (index, term).
pub(super) type EntryPosition = (u64, u64);

impl TraceEvent {
    /// Returns true for an event of this Raft group, or of none.
    pub fn concerns(&self, group: u64) -> bool {
        self.number("shard").is_none_or(|shard| shard == group)
    }

    /// Parses a line of a trace. `None` if it is not one.
    pub fn parse(line: &str) -> Option<TraceEvent> {
        let mut value: Value = serde_json::from_str(line).ok()?;
        Some(TraceEvent {
            us: value["us"].as_u64()?,
            source: EventSource::from_str(value["source"].as_str()?).ok()?,
            name: value["event"].as_str()?.to_owned(),
            detail: value["detail"].take(),
        })
    }

    /// True if it is an event of this node.
    pub fn is_of(&self, node: u64) -> bool {
        matches!(self.source, EventSource::Node(id) if id.0 == node)
    }

    /// The node. `None` for events of clients and of the simulator.
    pub fn node(&self) -> Option<u64> {
        match self.source {
            EventSource::Node(node) => Some(node.0),
            _ => None,
        }
    }

    /// A numeric field of the detail.
    pub fn number(&self, field: &str) -> Option<u64> {
        self.detail[field].as_u64()
    }

    /// A boolean field of the detail.
    pub fn flag(&self, field: &str) -> Option<bool> {
        self.detail[field].as_bool()
    }

    /// A string field of the detail; empty if there is none.
    pub fn str(&self, field: &str) -> &str {
        self.detail[field].as_str().unwrap_or_default()
    }

    /// A log position in the detail.
    pub fn position(&self, field: &str) -> Option<EntryPosition> {
        position(&self.detail[field])
    }

    /// The first and the last log entry that the event concerns.
    pub fn log(&self) -> Option<(EntryPosition, EntryPosition)> {
        let log = &self.detail["log"];
        Some((position(&log[0])?, position(&log[1])?))
    }

    /// True if the event concerns the log entry at this position.
    pub fn covers(&self, (index, term): EntryPosition) -> bool {
        self.log().is_some_and(|(first, last)| {
            (first.0..=last.0).contains(&index) && (first.1..=last.1).contains(&term)
        })
    }

    /// True if a node sends a message of this kind.
    pub fn sends(&self, kind: &str) -> bool {
        self.name == "sent" && self.str("kind") == kind
    }

    /// The event's description.
    pub fn text(&self) -> String {
        match &self.detail["text"] {
            Value::String(text) => readable(text),
            _ => plain_text(&self.detail),
        }
    }
}

/// Returns the Raft group whose rule was violated, or that a complaint about shards names first. For other violations that is the
/// system group.
pub(super) fn failed_group(events: &[TraceEvent]) -> u64 {
    let Some(violation) = events.iter().find(|event| event.name == "violation") else {
        return 0;
    };
    let headline = violation.str("what").lines().next().unwrap_or_default();
    if !headline.starts_with("in s") && !matches!(violation.str("oracle"), "LIVE" | "SHRD") {
        return 0;
    }
    let mut words = headline.split([' ', ',', ':']);
    let named = words.find_map(|word| word.strip_prefix('s')?.parse().ok());
    named.unwrap_or(0)
}

fn position(value: &Value) -> Option<EntryPosition> {
    Some((value[0].as_u64()?, value[1].as_u64()?))
}

/// Returns a text as reports show it: without the padding of values, and with one spelling of ids.
pub(super) fn readable(text: &str) -> String {
    let text = shorten_id(&shorten_padding(text), "node ", 'n');
    shorten_id(&text, "shard ", 's')
}

/// Replaces a word before a number by a letter. The server's errors tell clients of `shard 1`, which the lanes call `s1`.
fn shorten_id(text: &str, word: &str, letter: char) -> String {
    let mut parts = text.split(word);
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        if part.starts_with(|first: char| first.is_ascii_digit()) {
            out.push(letter);
        } else {
            out.push_str(word);
        }
        out.push_str(part);
    }
    out
}

/// Replaces three or more dots by an ellipsis: the workload pads values with dots to their length.
fn shorten_padding(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        if letter != '.' {
            out.push(letter);
            continue;
        }
        let mut dots = 1;
        while letters.next_if_eq(&'.').is_some() {
            dots += 1;
        }
        out.push_str(if dots > 2 { "…" } else { &".."[..dots] });
    }
    out
}

/// A JSON value as text: `name: value, name: value`, without null fields.
pub(super) fn plain_text(value: &Value) -> String {
    match value {
        Value::Object(fields) => {
            let fields = fields.iter().filter(|(_, value)| !value.is_null());
            let texts = fields
                .map(|(name, value)| format!("{}: {}", name.replace('_', " "), plain_text(value)));
            texts.collect::<Vec<_>>().join(", ")
        }
        Value::Array(items) => items.iter().map(plain_text).collect::<Vec<_>>().join(" "),
        Value::String(text) => readable(text),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

/// An event for tests.
#[cfg(test)]
pub(super) fn event(us: u64, source: EventSource, name: &str, detail: Value) -> TraceEvent {
    TraceEvent {
        us,
        source,
        name: name.to_owned(),
        detail,
    }
}

#[cfg(test)]
mod tests {
    use sisyphus::types::NodeId;

    use super::*;

    #[test]
    fn a_line_is_parsed_and_an_invalid_one_is_rejected() {
        let line = r#"{"us":7,"source":"n2","event":"persisted","detail":{"log":[[3,1],[5,2]],"text":"x"}}"#;
        let event = TraceEvent::parse(line).unwrap();
        assert_eq!((event.us, event.source), (7, EventSource::Node(NodeId(2))));
        assert!(event.covers((4, 1)) && !event.covers((6, 2)) && !event.covers((4, 3)));
        for invalid in [
            "",
            "{}",
            "[1]",
            r#"{"us":7,"source":"x2","event":"a","detail":1}"#,
        ] {
            assert_eq!(TraceEvent::parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn the_shard_that_a_failure_is_about_is_shown() {
        for (oracle, what, group) in [
            ("LC", "in s2, n1 leads term 3", 2),
            ("LIVE", "n2 does not write keys of s3: no leader\ns0: n1", 3),
            ("LIVE", "n2 does not respond\ns1: n1 is leader", 0),
            ("SNAP", "n1 returns for s1 nothing", 0),
        ] {
            let detail = serde_json::json!({ "oracle": oracle, "what": what });
            let violation = event(1, EventSource::World, "violation", detail);
            assert_eq!(failed_group(&[violation]), group, "{what}");
        }
    }

    #[test]
    fn ids_have_one_spelling() {
        assert_eq!(
            readable("n2 fails in s1: shard 1: node 12 is no node of that shard either"),
            "n2 fails in s1: s1: n12 is no node of that shard either"
        );
    }

    #[test]
    fn padding_is_shortened_and_ranges_are_not() {
        let padded = "put 1.7......... [1@1..2@1] a.b";
        assert_eq!(shorten_padding(padded), "put 1.7… [1@1..2@1] a.b");
        assert_eq!(
            plain_text(&serde_json::json!({"a_b": [1, 2], "c": null})),
            "a b: 1 2"
        );
    }
}
