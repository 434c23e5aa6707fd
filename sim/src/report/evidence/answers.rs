//! Responses that contradict the applied commands: XO, SNAP, STALE, and LIN by revision. These oracles check a
//! response at the moment when a client receives it. A compaction that comes too early contradicts those commands too.

use super::{
    FailedRun, KeyEvent, files,
    history::{self, responding_node, response, response_by_id},
    nodes, number_after, positions, sentence, written_at,
};
use crate::{
    report::{operations::ClientOperation, trace_event::TraceEvent},
    trace::EventSource,
};

/// The response that the oracle checked, the event that it contradicts, and the node that sent it.
pub(super) fn wrong_answer(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let Some(op) = checked_operation(run) else {
        return Vec::new();
    };
    let why = match run.oracle {
        "LIN" => "returns a revision older than one that was known before the request",
        "SNAP" => "matches no revision of the store",
        "STALE" => "is older than the request allows",
        _ => "differs from the result of the applied command",
    };
    let mut found = response_by_id(run, op.op, true, why);
    let before = found.len();
    found.extend(match run.oracle {
        "LIN" => newer_response(run, op),
        "SNAP" => wrong_contents(run),
        "STALE" => missed_entry(run),
        _ => applications_of(run, op),
    });
    // For XO the applications already name the node.
    if run.oracle != "XO" || found.len() == before {
        found.extend(responding_node(run, op));
    }
    found
}

/// The operation whose response the oracle checked.
fn checked_operation<'a>(run: &FailedRun<'a>) -> Option<&'a ClientOperation> {
    let us = run.events.get(run.violation_at)?.us;
    let (before, after) = run.events.split_at(run.violation_at);
    let mut near = before.iter().rev().take(1).chain(after);
    let received = near.find(|event| event.us == us && event.name == "response-received");
    let is_it = |op: &&ClientOperation| match received.map(|event| event.source) {
        Some(EventSource::Client(client)) => {
            op.client == client && op.attempts.iter().any(|attempt| attempt.to == Some(us))
        }
        // The simulator itself sends the final reads; they have no attempts.
        _ => op.to == Some(us) && op.attempts.is_empty(),
    };
    run.operations.iter().find(is_it)
}

/// An operation that completed before the checked one began, with a newer revision. Prefers a write of the same key.
fn newer_response(run: &FailedRun<'_>, op: &ClientOperation) -> Vec<KeyEvent> {
    let least = op.revision.map(|revision| revision + u64::from(!op.made));
    let is_newer = |other: &&ClientOperation| {
        let completed = other.to.is_some_and(|to| to < op.from);
        completed && least.is_some() && other.revision >= least
    };
    let rank = |other: &&ClientOperation| {
        let is_same_key = !op.key.is_empty() && other.key == op.key;
        (!is_same_key, !other.made, other.revision)
    };
    let first = run.operations.iter().filter(is_newer).min_by_key(rank);
    let why = "completed before the other operation began, with a newer revision";
    first.map_or(Vec::new(), |other| response_by_id(run, other.op, true, why))
}

/// The write of the value that was returned, and the write or delete that the response misses.
fn expected_and_returned(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let (returned, expected) = run
        .message
        .split_once(", expected ")
        .unwrap_or((run.message, ""));
    let at = number_after(run.message, "at revision ").unwrap_or(u64::MAX);
    let mut found = Vec::new();
    if let Some(origin) = written_at(returned).and_then(|revision| writer(run, revision)) {
        let why = "wrote the value that was returned";
        found.extend(response_by_id(run, origin.op, false, why));
    }
    if let Some(right) = written_at(expected).and_then(|revision| writer(run, revision)) {
        let why = "wrote the value that should be returned";
        found.extend(response_by_id(run, right.op, true, why));
    } else if let Some(key) = returned
        .rsplit(": ")
        .next()
        .and_then(|kv| kv.split(' ').next())
    {
        let deletes = |other: &&ClientOperation| {
            other.made
                && other.call.starts_with("delete")
                && other.key == key
                && other.revision.is_some_and(|revision| revision <= at)
        };
        let last = run
            .operations
            .iter()
            .filter(deletes)
            .max_by_key(|other| other.revision);
        found.extend(
            last.iter()
                .flat_map(|other| response_by_id(run, other.op, true, "had deleted the key")),
        );
    }
    found
}

/// The operation that created a revision.
fn writer<'a>(run: &FailedRun<'a>, revision: u64) -> Option<&'a ClientOperation> {
    let wrote = |op: &&ClientOperation| op.made && op.revision == Some(revision);
    run.operations.iter().find(wrote)
}

/// API without a call: the compaction that the message names, and the write that is too recent for it. The oracle checks an entry
/// before its node reports it as applied.
pub(super) fn early_compaction(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let Some(&entry) = positions(run.message).first() else {
        return Vec::new();
    };
    let is_it = |event: &TraceEvent| {
        event.position("at") == Some(entry) && event.number("compacts").is_some()
    };
    let Some(at) = run.first(run.events.len(), is_it) else {
        return Vec::from_iter(run.violation_event(run.message));
    };
    let event = &run.events[at];
    let mut found = vec![run.contradiction(at, sentence(event, "applies too early"))];
    if let Some(op) = event
        .number("compacts")
        .and_then(|first| writer(run, first))
    {
        found.extend(response_by_id(
            run,
            op.op,
            false,
            "wrote the oldest revision that is left",
        ));
    }
    found
}

/// The entry that the node had applied and whose effect its response lacks.
fn missed_entry(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let node = nodes(run.message).first().copied();
    let index = number_after(run.message, "had applied ");
    let is_it = |event: &TraceEvent| {
        event.name == "applied"
            && event.node() == node
            && event.position("at").map(|at| at.0) == index
    };
    let applied = index.and_then(|_| run.last(run.violation_at, is_it));
    let found = applied.map(|at| {
        let text = sentence(&run.events[at], "had already applied");
        run.contradiction(at, text)
    });
    found.into_iter().collect()
}

/// Each time that the responding node applied the request, and each time that the client sent it.
fn applications_of(run: &FailedRun<'_>, op: &ClientOperation) -> Vec<KeyEvent> {
    let Some(attempt) = op.attempts.last() else {
        return Vec::new();
    };
    let (request, node) = (attempt.request.as_str(), attempt.node);
    let applies = |event: &TraceEvent| {
        event.is_of(node) && event.name == "applied" && event.str("request") == request
    };
    let events = run.events[..run.violation_at.min(run.events.len())]
        .iter()
        .enumerate();
    let applied = events.filter(|(_, event)| !request.is_empty() && applies(event));
    let describe = |(turn, (at, event)): (usize, (usize, &TraceEvent))| match turn {
        0 => run.contradiction(at, sentence(event, "applies the request")),
        _ => run.context(at, sentence(event, "applies the request again")),
    };
    let mut found: Vec<KeyEvent> = applied.enumerate().map(describe).collect();
    if !found.is_empty() {
        found.extend(attempts(run, request, attempt.from));
    }
    found
}

/// XO for an applied entry: an earlier entry of the same request had the same effect.
pub(super) fn applied_twice(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let second = run.checked_event();
    let Some(second) = second.filter(|at| run.events[*at].name == "applied") else {
        return Vec::new();
    };
    let event = &run.events[second];
    let request = event.str("request");
    let effect = |event: &TraceEvent| {
        let text = event.text();
        text.split_once(": ").map(|(_, effect)| effect.to_owned())
    };
    let is_same = |other: &TraceEvent| {
        other.node() == event.node()
            && other.name == "applied"
            && match request {
                "" => effect(other) == effect(event),
                _ => other.str("request") == request,
            }
    };
    let text = sentence(event, "applies the request again");
    let mut found = vec![run.contradiction(second, text)];
    if let Some(first) = run.first(second, is_same) {
        let text = sentence(&run.events[first], "applies the request");
        found.push(run.contradiction(first, text));
    }
    found.extend(attempts(run, request, event.us));
    found
}

/// Each time that the client sent the request, up to the time `until`.
fn attempts(run: &FailedRun<'_>, request: &str, until: u64) -> Vec<KeyEvent> {
    let has_request = |op: &&ClientOperation| {
        let mut attempts = op.attempts.iter();
        attempts.any(|attempt| attempt.request == request)
    };
    let op = run.operations.iter().find(has_request);
    let Some(op) = op.filter(|_| !request.is_empty()) else {
        return Vec::new();
    };
    let sent = op
        .attempts
        .iter()
        .take_while(|attempt| attempt.from <= until);
    let found = sent.enumerate().map(|(turn, attempt)| {
        let action = match turn {
            0 => "sends",
            _ => "got no definite result and retries",
        };
        KeyEvent {
            text: format!(
                "c{} {action} request {request} to n{}",
                op.client, attempt.node
            ),
            ..response(op, attempt.from, false, "")
        }
    });
    found.collect()
}

/// XO at the end: an operation that was reported as not done, and the entry that applied it.
pub(super) fn applied_although_not_done(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let request = run
        .message
        .strip_prefix("request ")
        .and_then(|rest| rest.split(' ').next());
    let value = run
        .message
        .split('"')
        .nth(1)
        .map(|value| value.trim_end_matches('.'));
    let is_it = |op: &&ClientOperation| match (request, value) {
        (Some(request), _) => op.attempts.iter().any(|attempt| attempt.request == request),
        (None, Some(value)) => op.writes && op.call.contains(value),
        (None, None) => false,
    };
    let applies = |event: &TraceEvent| {
        event.name == "applied"
            && match (request, value) {
                (Some(request), _) => event.str("request") == request,
                (None, Some(value)) => event.text().contains(value),
                (None, None) => false,
            }
    };
    let Some(op) = run.operations.iter().find(is_it) else {
        return Vec::new();
    };
    let why = "was reported to the client as not done";
    let mut found = response_by_id(run, op.op, true, why);
    if let Some(event) = run.first(run.violation_at, applies) {
        let text = sentence(&run.events[event], "applies it");
        found.push(run.contradiction(event, text));
    }
    found
}

/// The writes that a store lacks or wrongly contains, and the last compaction on its node.
fn wrong_contents(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let mut found = expected_and_returned(run);
    let node = nodes(run.message).first().copied();
    let all = (0, run.violation_at);
    found.extend(node.and_then(|node| files::last_compaction(run, node, all)));
    found
}

/// AUD: the same for a store at the end of the run, and the audit's message.
pub(super) fn wrong_store(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let mut found = wrong_contents(run);
    found.extend(run.violation_event(run.message));
    found
}

/// LIN: by the result of the linearizability checker, or by revision if the checked response is another operation
/// than the one that the checker cannot place.
pub(super) fn not_linearizable(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let stuck = run.not_linearizable.map(|violation| violation.last().id);
    match checked_operation(run) {
        Some(checked) if stuck != Some(checked.op) => wrong_answer(run),
        _ => history::not_linearizable(run),
    }
}
