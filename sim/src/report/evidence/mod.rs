//! The key events behind a violation: the ones that contradict each other, and those that explain how the
//! contradiction arose.
//!
//! An oracle that checks every event reports a violation immediately, so the second of two contradicting events
//! is the one just before the violation. The first is searched backwards, guided by the oracle and its message:
//! for a double vote the earlier vote, for a promise without persisted state the last state on disk, for a
//! stale read the write that it missed. For an unknown oracle only the second event is shown.
//!
//! * [`protocol`]: contradictions between events of nodes; [`quorum`]: an event that a majority does not support.
//! * [`history`]: contradictions between responses to clients; [`answers`]: responses that contradict the
//!   applied commands.
//! * [`calls`]: the call of the whole API, or the Redis command, that a message names.
//! * [`files`]: the last operations on a file that cannot be read.
//! * [`sequence`](mod@sequence): the key events among the faults, restarts and elections around them.

mod answers;
mod calls;
mod files;
mod history;
mod protocol;
mod quorum;
mod sequence;
#[cfg(test)]
mod tests;

use serde::Serialize;
use sisyphus_checker::{check::Contradiction, history::OpId};

use super::{
    lanes::NodeLane,
    operations::ClientOperation,
    trace_event::{EntryPosition, TraceEvent},
};

pub(super) use sequence::{SequenceStep, sequence};

/// All data of a run that failed.
pub(super) struct FailedRun<'a> {
    /// All events of the trace.
    pub events: &'a [TraceEvent],
    /// The index of the event that reports the violation; the number of events if there is none.
    pub violation_at: usize,
    /// The oracle's short name.
    pub oracle: &'a str,
    /// The oracle's message.
    pub message: &'a str,
    /// The nodes.
    pub lanes: &'a [NodeLane],
    /// The clients' operations.
    pub operations: &'a [ClientOperation],
    /// The result of the linearizability checker, if the clients' history is not linearizable.
    pub not_linearizable: Option<&'a Contradiction>,
}

/// An event that explains the violation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct KeyEvent {
    /// The time in microseconds.
    pub us: u64,
    /// The lane on which it is drawn: `n1`, `c1` or `world`.
    pub lane: String,
    /// The explanation.
    pub text: String,
    /// True if the event is part of the contradiction; false if it explains how the contradiction arose.
    pub contradicts: bool,
    /// The client operation, if it is one.
    pub op: Option<OpId>,
    /// The index of the trace event, if there is one.
    #[serde(skip)]
    pub event: Option<usize>,
}

/// Returns the key events of a failed run, ordered by time.
pub(super) fn key_events(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let mut found = match run.oracle {
        "ELS" => protocol::two_leaders(run),
        "LOGM" => protocol::different_entries(run),
        "SMS" => protocol::different_states(run),
        "MONO" => protocol::regression(run),
        "PROM" if run.message.contains("possible disk image") => files::lost_in_image(run),
        "PROM" => protocol::not_persisted(run),
        "QRM" => quorum::commit_without_quorum(run),
        "LC" => quorum::incomplete_leader(run),
        "LIN" => answers::not_linearizable(run),
        "XO" => exactly_once(run),
        "SNAP" | "STALE" => answers::wrong_answer(run),
        "AUD" => storage_audit(run),
        "PAN" => files::unreadable(run),
        "DUR" => history::lost_write(run),
        "LIVE" if run.method() == "Watch" => calls::wrong_watch(run),
        "LIVE" => protocol::no_progress(run),
        "API" if run.method().is_empty() => answers::early_compaction(run),
        "WAT" => calls::wrong_watch(run),
        _ => Vec::new(),
    };
    if found.is_empty() {
        found.extend(calls::wrong_call(run));
    }
    if found.is_empty() {
        found = protocol::last_event(run);
    }
    found.sort_by_key(|key_event| key_event.us);
    found.dedup();
    found
}

/// XO: a request applied twice, one that was applied although it was reported as not done, or a wrong response.
fn exactly_once(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let searches = [
        answers::applied_twice,
        answers::applied_although_not_done,
        answers::wrong_answer,
    ];
    let mut results = searches.into_iter().map(|search| search(run));
    results.find(|found| !found.is_empty()).unwrap_or_default()
}

/// AUD: wrong contents of a store, or files that cannot be read.
fn storage_audit(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    match run.message.contains(", expected ") {
        true => answers::wrong_store(run),
        false => files::unreadable(run),
    }
}

impl FailedRun<'_> {
    /// The method of the call that is at fault; empty if there is none.
    fn method(&self) -> &str {
        let violation = self.events.get(self.violation_at);
        violation.map_or("", |event| event.str("method"))
    }

    /// The index of the event that the oracle was checking when it reported the violation.
    fn checked_event(&self) -> Option<usize> {
        let before = self.violation_at.checked_sub(1)?;
        let is_same_time = self.events.get(self.violation_at)?.us == self.events[before].us;
        (is_same_time && self.events[before].node().is_some()).then_some(before)
    }

    /// The last event before the index `end` that matches.
    fn last(&self, end: usize, matches: impl Fn(&TraceEvent) -> bool) -> Option<usize> {
        let events = &self.events[..end.min(self.events.len())];
        events.iter().rposition(matches)
    }

    /// The first event before the index `end` that matches.
    fn first(&self, end: usize, matches: impl Fn(&TraceEvent) -> bool) -> Option<usize> {
        let events = &self.events[..end.min(self.events.len())];
        events.iter().position(matches)
    }

    /// The violation itself, on the lane of the first node that the message names.
    fn violation_event(&self, text: &str) -> Option<KeyEvent> {
        let event = self.events.get(self.violation_at)?;
        let node = nodes(self.message).first().copied();
        Some(KeyEvent {
            us: event.us,
            lane: node.map_or("world".to_owned(), |node| format!("n{node}")),
            text: text.lines().next().unwrap_or_default().to_owned(),
            contradicts: true,
            op: None,
            event: Some(self.violation_at),
        })
    }

    /// An event that is part of the contradiction.
    fn contradiction(&self, event: usize, text: impl Into<String>) -> KeyEvent {
        KeyEvent {
            contradicts: true,
            ..self.context(event, text)
        }
    }

    /// An event that explains how the contradiction arose.
    fn context(&self, event: usize, text: impl Into<String>) -> KeyEvent {
        let at = &self.events[event];
        KeyEvent {
            us: at.us,
            lane: at.source.to_string(),
            text: text.into(),
            contradicts: false,
            op: None,
            event: Some(event),
        }
    }
}

/// The event as a sentence: `n1 VERB: TEXT`, or `n1 TEXT` if there is no verb.
fn sentence(event: &TraceEvent, verb: &str) -> String {
    let verb = if verb.is_empty() {
        String::new()
    } else {
        format!(" {verb}:")
    };
    let text = match event.str("path") {
        "" => event.text(),
        path => path.to_owned(),
    };
    format!("{}{verb} {text}", event.source)
}

/// The first key that an applied entry changes, parsed from the entry's text.
fn key_of(text: &str) -> Option<String> {
    let (_, operations) = text.split_once(": ")?;
    let mut words = operations.split([' ', ',']);
    let verb = words.next()?;
    let key = words.next()?;
    matches!(verb, "put" | "delete").then(|| key.to_owned())
}

/// The revision at which the text says that a key was written.
fn written_at(text: &str) -> Option<u64> {
    number_after(text, "written at revision ")
}

/// All log positions in the text, such as `12@3`.
fn positions(text: &str) -> Vec<EntryPosition> {
    let words = text.split(|c: char| !(c.is_ascii_digit() || c == '@'));
    words
        .filter_map(|word| {
            let (index, term) = word.split_once('@')?;
            Some((index.parse().ok()?, term.parse().ok()?))
        })
        .collect()
}

/// All nodes in the text, such as `n3`.
fn nodes(text: &str) -> Vec<u64> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric());
    words
        .filter_map(|word| word.strip_prefix('n')?.parse().ok())
        .collect()
}

/// The number that follows `phrase` in the text.
fn number_after(text: &str, phrase: &str) -> Option<u64> {
    let rest = &text[text.find(phrase)? + phrase.len()..];
    let end = rest
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(rest.len());
    rest[..end].parse().ok()
}
