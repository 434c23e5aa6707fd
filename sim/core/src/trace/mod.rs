//! The record of a run: every event in order, as a hash chain and optionally as lines of JSON.
//!
//! All events of a run (replicas, disks, clients, faults) pass through [`Journal::note`], which adds them to a hash
//! chain. Two runs of a plan with equal hashes had the same events at the same times. Lines are written only on
//! request: a failed run is repeated with lines enabled, and because runs are deterministic, they describe the first
//! run as well.
//!
//! Each line has the form `{"us": TIME, "source": "n1", "event": "persisted", "detail": {…}}`. The detail contains a
//! description for people (`text`) and the fields that a report needs. Log positions are pairs
//! `[index, term]`.

mod commands;
mod difference;
mod messages;
mod plain_text;
mod replica_event;
mod side;
mod values;

use std::{fmt, str::FromStr, sync::Arc};

use parking_lot::Mutex;
use serde_json::{Value, json};
use sisyphus::types::NodeId;

use crate::draw::mix;

pub use commands::{
    describe_keys, describe_kv, describe_page, describe_reply, describe_txn, request_name,
};
pub use difference::first_difference;
pub use messages::describe_state;
pub use plain_text::{describe_api_message, describe_value};
pub use replica_event::ReplicaEvent;
pub use side::SideTrace;
pub use values::{describe_difference, excerpts};

/// The lines of a trace. The caller of a run shares them, so they survive a panic.
pub type Lines = Arc<Mutex<Vec<String>>>;

/// The source of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventSource {
    /// A server.
    Node(NodeId),
    /// A client, counted from 1.
    Client(u64),
    /// The simulator: faults and phases.
    World,
}

/// The record of one run.
#[derive(Debug, Default)]
pub struct Journal {
    chain: u64,
    events: u64,
    lines: Option<Lines>,
}

impl Journal {
    /// Creates a journal that computes the hash chain, and writes lines to `lines` if it is given.
    pub fn new(lines: Option<Lines>) -> Self {
        Journal {
            lines,
            ..Journal::default()
        }
    }

    /// Records an event. `kind` and `numbers` enter the hash chain; `detail` is only computed if lines are written.
    pub fn note(
        &mut self,
        at_us: u64,
        source: EventSource,
        kind: &str,
        numbers: &[u64],
        detail: impl FnOnce() -> Value,
    ) {
        self.events += 1;
        let head = [
            at_us,
            source.number(),
            crate::draw::fingerprint(kind.as_bytes()),
        ];
        for number in head.iter().chain(numbers) {
            self.chain = mix(self.chain ^ number);
        }
        if let Some(lines) = &self.lines {
            let line = json!({ "us": at_us, "source": source.to_string(), "event": kind, "detail": detail() });
            lines.lock().push(line.to_string());
        }
    }

    /// The hash of all events so far.
    pub fn hash(&self) -> u64 {
        self.chain
    }

    /// The number of events so far.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// True if lines are written.
    pub fn has_lines(&self) -> bool {
        self.lines.is_some()
    }

    /// Removes and returns the lines; empty if none were written.
    pub fn take_lines(&mut self) -> Vec<String> {
        let lines = self.lines.take();
        lines.map_or(Vec::new(), |lines| std::mem::take(&mut lines.lock()))
    }
}

impl EventSource {
    fn number(self) -> u64 {
        match self {
            EventSource::World => 0,
            EventSource::Node(node) => 1 << 32 | node.0,
            EventSource::Client(client) => 2 << 32 | client,
        }
    }
}

impl fmt::Display for EventSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EventSource::World => write!(f, "world"),
            EventSource::Node(node) => write!(f, "{node}"),
            EventSource::Client(client) => write!(f, "c{client}"),
        }
    }
}

impl FromStr for EventSource {
    type Err = String;

    /// Parses the format of [`Display`](fmt::Display). Errors: the text is not a source.
    fn from_str(text: &str) -> Result<Self, String> {
        let invalid =
            || format!("{text:?} is not `world`, a node such as n1, or a client such as c1");
        if text == "world" {
            return Ok(EventSource::World);
        }
        let (kind, number) = text.split_at_checked(1).ok_or_else(invalid)?;
        let number = number.parse().map_err(|_| invalid())?;
        match kind {
            "n" => Ok(EventSource::Node(NodeId(number))),
            "c" => Ok(EventSource::Client(number)),
            _ => Err(invalid()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn journal(lines: bool, at_us: u64, number: u64) -> Journal {
        let mut journal = Journal::new(lines.then(Lines::default));
        let source = EventSource::Client(1);
        journal.note(at_us, source, "invoked", &[number], || json!("x"));
        journal.note(at_us + 1, source, "done", &[], || json!("y"));
        journal
    }

    #[test]
    fn the_hash_depends_on_times_and_numbers_but_not_on_lines() {
        let base = journal(false, 1, 2).hash();
        assert_eq!(journal(true, 1, 2).hash(), base);
        assert_ne!(journal(false, 2, 2).hash(), base);
        assert_ne!(journal(false, 1, 3).hash(), base);
    }

    #[test]
    fn sources_are_parsed_as_they_are_printed() {
        for source in [
            EventSource::World,
            EventSource::Node(NodeId(12)),
            EventSource::Client(3),
        ] {
            assert_eq!(source.to_string().parse(), Ok(source));
        }
        for invalid in ["", "n", "x1", "world1", "é1", "n-1"] {
            assert!(invalid.parse::<EventSource>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn lines_are_json() {
        let lines = journal(true, 1, 2).take_lines();
        assert_eq!(lines.len(), 2);
        let line: Value = serde_json::from_str(&lines[0]).unwrap();
        assert_eq!(
            (&line["source"], &line["event"]),
            (&json!("c1"), &json!("invoked"))
        );
    }
}
