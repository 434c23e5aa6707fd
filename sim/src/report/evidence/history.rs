//! Contradictions between the responses that clients received.

use bytes::Bytes;
use sisyphus_checker::history::{Call, Completion, OpId, Operation, Outcome};

use super::{FailedRun, KeyEvent, number_after, positions, sentence};
use crate::report::{
    lanes::LaneState,
    operations::ClientOperation,
    trace_event::{TraceEvent, readable},
};

/// LIN: the response that fits into no linearization, the operation that it contradicts, and the node that sent it.
pub(super) fn not_linearizable(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let Some(violation) = run.not_linearizable else {
        return Vec::new();
    };
    let stuck = violation.last();
    let others = violation.operations.iter();
    let others: Vec<&Operation> = others.filter(|other| other.id != stuck.id).collect();
    let mut found = response_by_id(
        run,
        stuck.id,
        true,
        "no linearization explains this response",
    );
    found.extend(match is_read(stuck) {
        true => missed_write(run, stuck, &others),
        false => conflicting_read(run, stuck, &others),
    });
    if let Some(op) = find(run, stuck.id) {
        found.extend(responding_node(run, op));
        found.extend(repeated_applications(run, op, stuck));
    }
    found
}

/// The write that a stale read should have returned, and the write whose value it returned.
fn missed_write(run: &FailedRun<'_>, stuck: &Operation, others: &[&Operation]) -> Vec<KeyEvent> {
    let seen = revision(stuck);
    let mut completed = others
        .iter()
        .filter(|other| completed_before(other, stuck.invoked));
    let newer = completed.clone().filter(|other| revision(other) > seen);
    let newer = newer.min_by_key(|other| (revision(other), is_read(other)));
    let newer = newer.or(completed.rfind(|other| !is_read(other)));
    let mut found = Vec::new();
    if let Some(other) = newer {
        let why = "completed before the other operation began";
        found.extend(response_by_id(run, other.id, true, why));
    }
    let wrote = |other: &&&Operation| !is_read(other) && seen.is_some() && revision(other) == seen;
    if let Some(origin) = others.iter().find(wrote) {
        let why = "wrote the value that was returned";
        found.extend(response_by_id(run, origin.id, false, why));
    }
    found
}

/// The read that returned the value of a write at a different revision than the write reported.
fn conflicting_read(
    run: &FailedRun<'_>,
    stuck: &Operation,
    others: &[&Operation],
) -> Vec<KeyEvent> {
    let (Some(value), own) = (value_of(stuck), revision(stuck)) else {
        return Vec::new();
    };
    let conflicts = |other: &&&Operation| {
        value_of(other) == Some(value) && revision(other) != own && revision(other).is_some()
    };
    let Some(other) = others.iter().find(conflicts) else {
        return Vec::new();
    };
    let why = "returned the same write at another revision";
    response_by_id(run, other.id, true, why)
}

/// DUR: the acknowledged write, and the entry or the read that contradicts it.
pub(super) fn lost_write(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    if let Some(id) = number_after(run.message, "op ") {
        return write_missing_at_end(run, id);
    }
    let Some(at) = positions(run.message).first().copied() else {
        return Vec::new();
    };
    let acknowledged = run.first(run.violation_at, |event| {
        event.name == "acknowledged" && event.position("at") == Some(at)
    });
    let other = run.first(run.violation_at, |event| {
        event.name == "applied"
            && event
                .position("at")
                .is_some_and(|(index, term)| index == at.0 && term != at.1)
    });
    let mut found = Vec::new();
    found.extend(acknowledged.map(|event| {
        let text = sentence(&run.events[event], "acknowledges the write");
        run.contradiction(event, text)
    }));
    found.extend(other.map(|event| {
        let text = sentence(&run.events[event], "applies another entry at this index");
        run.contradiction(event, text)
    }));
    found
}

/// An acknowledged write, and the last read of its key, which does not return it.
fn write_missing_at_end(run: &FailedRun<'_>, id: OpId) -> Vec<KeyEvent> {
    let mut found = response_by_id(run, id, true, "acknowledged");
    let key = find(run, id).map(|op| op.key.clone());
    let last = run
        .operations
        .iter()
        .rev()
        .find(|other| Some(&other.key) == key.as_ref() && !other.writes);
    found.extend(last.map(|op| response(op, op.to.unwrap_or(op.from), true, "missing at the end")));
    found
}

fn find<'a>(run: &FailedRun<'a>, id: OpId) -> Option<&'a ClientOperation> {
    let at = run.operations.binary_search_by_key(&id, |op| op.op).ok()?;
    Some(&run.operations[at])
}

/// The response to the operation `id` as a key event; empty if the trace does not contain the operation.
pub(super) fn response_by_id(
    run: &FailedRun<'_>,
    id: OpId,
    contradicts: bool,
    why: &str,
) -> Vec<KeyEvent> {
    let op = find(run, id);
    op.map(|op| response(op, op.to.unwrap_or(op.from), contradicts, why))
        .into_iter()
        .collect()
}

/// An operation as a key event at the time `us`.
pub(super) fn response(op: &ClientOperation, us: u64, contradicts: bool, why: &str) -> KeyEvent {
    KeyEvent {
        us,
        lane: format!("c{}", op.client),
        text: format!("{why}: {}", op.text()),
        contradicts,
        op: Some(op.op),
        event: None,
    }
}

/// The node that sent the last response, with its role, and a leader of a newer term if there was one.
pub(super) fn responding_node(run: &FailedRun<'_>, op: &ClientOperation) -> Option<KeyEvent> {
    let attempt = op.attempts.last()?;
    let us = attempt.to?;
    let lane = run.lanes.iter().find(|lane| lane.node == attempt.node)?;
    // Just before the response: many states end at the moment at which the oracle stops the run.
    let now = us.saturating_sub(1);
    let own = lane.at(now)?;
    let leaders = run.lanes.iter().filter_map(|lane| {
        let span = lane
            .at(now)
            .filter(|span| span.state == LaneState::Leader)?;
        Some((span.term, lane.node, span.from))
    });
    let node = attempt.node;
    let role = match own.state {
        LaneState::Leader => "was leader",
        LaneState::Candidate => "was candidate",
        _ => "was follower",
    };
    let newer_leader = leaders
        .max()
        .filter(|(term, leader, _)| *term > own.term && *leader != node);
    let (us, lane, text) = match newer_leader {
        Some((term, leader, since)) => (
            since,
            leader,
            format!(
                "n{leader} becomes leader of term {term}; n{node}, which sent the response, {role} in term {}",
                own.term
            ),
        ),
        None => (
            us,
            node,
            format!("n{node} sent the response; it {role} in term {}", own.term),
        ),
    };
    Some(KeyEvent {
        us,
        lane: format!("n{lane}"),
        text,
        contradicts: false,
        op: None,
        event: None,
    })
}

/// The applications of the write behind the value, if the responding node applied it more than once.
fn repeated_applications(
    run: &FailedRun<'_>,
    op: &ClientOperation,
    stuck: &Operation,
) -> Vec<KeyEvent> {
    let value = value_of(stuck).map(|value| {
        let text = value.escape_ascii().to_string();
        format!("\"{}\"", readable(&text))
    });
    let wrote = |other: &&ClientOperation| {
        let has_value = value
            .as_ref()
            .is_some_and(|value| other.call.contains(value));
        has_value && other.writes && other.attempts.len() > 1
    };
    let writer = run.operations.iter().find(wrote);
    let (Some(first), Some(last)) = (
        writer.and_then(|op| op.attempts.first()),
        op.attempts.last(),
    ) else {
        return Vec::new();
    };
    let applies = |event: &TraceEvent| {
        event.is_of(last.node)
            && event.name == "applied"
            && !first.request.is_empty()
            && event.str("request") == first.request
    };
    let events = run.events.iter().take(run.violation_at).enumerate();
    let applied: Vec<usize> = events
        .filter(|(_, event)| applies(event))
        .map(|(at, _)| at)
        .collect();
    if applied.len() < 2 {
        return Vec::new();
    }
    let verb = format!("applies request {}", first.request);
    let describe = |at: usize| run.context(at, sentence(&run.events[at], &verb));
    applied.into_iter().map(describe).collect()
}

/// The value that an operation wrote or returned.
fn value_of(operation: &Operation) -> Option<&Bytes> {
    match (&operation.call, &operation.end) {
        (Call::Put { value, .. } | Call::CompareAndSet { new: value, .. }, _) => Some(value),
        (
            _,
            Completion::Ok {
                outcome: Outcome::Get {
                    seen: Some(seen), ..
                },
                ..
            },
        ) => Some(&seen.value),
        _ => None,
    }
}

fn completed_before(other: &Operation, before: u32) -> bool {
    matches!(other.end, Completion::Ok { completed, .. } if completed < before)
}

fn is_read(operation: &Operation) -> bool {
    matches!(operation.call, Call::Get { .. })
}

/// The revision of the value that an operation wrote or returned.
fn revision(operation: &Operation) -> Option<u64> {
    let Completion::Ok { outcome, .. } = &operation.end else {
        return None;
    };
    match outcome {
        Outcome::Get { seen, .. } => seen.as_ref().and_then(|seen| seen.mod_revision),
        other => other.revision(),
    }
}
