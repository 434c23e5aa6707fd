//! The operations of clients: request, attempts and response.

use std::collections::BTreeMap;

use serde::Serialize;
use sisyphus::types::Certainty;
use sisyphus_checker::history::{Call, Event, EventKind, OpId, Outcome};

use super::trace_event::{TraceEvent, readable};
use crate::trace::EventSource;

/// The first number for operations that are not in the history: scans, transactions and stale reads.
const NOT_IN_HISTORY: OpId = 1 << 40;

/// One request to a node, and its response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct RequestAttempt {
    /// The node.
    pub node: u64,
    /// The request id; empty if the request has none.
    pub request: String,
    /// The time of sending, in microseconds.
    pub from: u64,
    /// The time at which the client knew the result of the attempt; `None` if it never did.
    pub to: Option<u64>,
    /// The response.
    pub response: String,
}

/// One operation of a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct ClientOperation {
    /// Its number in the history, or from [`NOT_IN_HISTORY`] on.
    pub op: OpId,
    /// The client.
    pub client: u64,
    /// Its number within the client, as in the script of a plan; 0 if unknown.
    pub operation: u64,
    /// The time of the call, in microseconds.
    pub from: u64,
    /// The time of the response; `None` if the run ended first.
    pub to: Option<u64>,
    /// The result that the client knows.
    pub result: Certainty,
    /// The call as text.
    pub call: String,
    /// The response as text.
    pub response: String,
    /// The key; empty if unknown.
    pub key: String,
    /// True for writes.
    pub writes: bool,
    /// True if the request accepts a stale response.
    pub may_be_stale: bool,
    /// The store's revision in the response.
    pub revision: Option<u64>,
    /// True if the operation created that revision.
    pub made: bool,
    /// The requests that were sent for it.
    pub attempts: Vec<RequestAttempt>,
    /// Its linearization point: a time at which it may have taken effect, consistent with all responses.
    pub linearization_us: Option<u64>,
    /// True if no linearization explains the response.
    pub illegal: bool,
    /// True if the script of the plan lists it.
    pub is_scripted: bool,
}

/// Returns all operations of a run, from the trace and from the history, ordered by number.
pub(super) fn operations(events: &[TraceEvent], history: &[Event]) -> Vec<ClientOperation> {
    let mut operations: BTreeMap<OpId, ClientOperation> = BTreeMap::new();
    let mut begun: BTreeMap<u64, Vec<OpId>> = BTreeMap::new();
    for event in events {
        if let EventSource::Client(client) = event.source {
            add_trace_event(
                &mut operations,
                begun.entry(client).or_default(),
                client,
                event,
            );
        }
    }
    for event in history {
        add_history_event(&mut operations, event);
    }
    operations.into_values().collect()
}

/// Adds an event of a client, which has `begun` these operations. It belongs to the one that it names, or else to the latest
/// open one.
fn add_trace_event(
    operations: &mut BTreeMap<OpId, ClientOperation>,
    begun: &mut Vec<OpId>,
    client: u64,
    event: &TraceEvent,
) {
    if event.name == "invoked" {
        let op = event
            .number("op")
            .unwrap_or(NOT_IN_HISTORY + operations.len() as u64);
        begun.push(op);
        let mut operation = invoked(op, client, event.us, event.text());
        operation.operation = event.number("operation").unwrap_or(0);
        operation.writes = event.flag("writes").unwrap_or(operation.writes);
        operation.may_be_stale = event.flag("may_be_old").unwrap_or(false);
        operations.insert(op, operation);
        return;
    }
    let is_meant = |op: &&OpId| match event.number("operation") {
        Some(number) => operations[*op].operation == number,
        None => operations[*op].to.is_none(),
    };
    let meant = begun.iter().rev().find(is_meant);
    let Some(operation) = meant.and_then(|op| operations.get_mut(op)) else {
        return;
    };
    match event.name.as_str() {
        "request-sent" => operation.attempts.push(RequestAttempt {
            node: event.number("node").unwrap_or(0),
            request: event.str("request").to_owned(),
            from: event.us,
            to: None,
            response: String::new(),
        }),
        "response-received" => {
            if let Some(attempt) = operation.attempts.last_mut() {
                (attempt.to, attempt.response) = (Some(event.us), event.text());
            }
        }
        "done" => {
            operation.complete(event.us, Certainty::Done, event.text());
            operation.revision = event.number("revision");
            operation.made = event.flag("made").unwrap_or(false);
        }
        "not-done" => operation.complete(event.us, Certainty::NotDone, event.text()),
        "unknown" => operation.complete(event.us, Certainty::Unknown, event.text()),
        _ => {}
    }
}

/// Adds the data that only the history contains: keys, and the final reads of the simulator.
fn add_history_event(operations: &mut BTreeMap<OpId, ClientOperation>, event: &Event) {
    let Event {
        process,
        op,
        time_us,
        kind,
    } = event;
    if let EventKind::Invoke(call) = kind {
        let operation = operations
            .entry(*op)
            .or_insert_with(|| invoked(*op, *process, *time_us, readable(&call.to_string())));
        operation.key = call.key().escape_ascii().to_string();
        operation.writes = !matches!(call, Call::Get { .. });
        return;
    }
    let Some(operation) = operations.get_mut(op) else {
        return;
    };
    if let EventKind::Ok(outcome) = kind
        && operation.revision.is_none()
    {
        (operation.revision, operation.made) = (outcome.revision(), made_revision(outcome));
    }
    if operation.to.is_some() {
        return;
    }
    let (result, response) = match kind {
        EventKind::Ok(outcome) => (Certainty::Done, readable(&outcome.to_string())),
        EventKind::Fail(reason) => (Certainty::NotDone, reason.clone()),
        EventKind::Unknown(reason) => (Certainty::Unknown, reason.clone()),
        EventKind::Invoke(_) => return,
    };
    operation.complete(*time_us, result, response);
}

/// True if the operation changed the store.
fn made_revision(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Put { .. } => true,
        Outcome::Get { .. } => false,
        Outcome::Delete { deleted, .. } => *deleted,
        Outcome::CompareAndSet { succeeded, .. } => *succeeded,
    }
}

/// Returns an operation that has begun and has no response.
pub(super) fn invoked(op: OpId, client: u64, from: u64, call: String) -> ClientOperation {
    ClientOperation {
        op,
        client,
        operation: 0,
        from,
        to: None,
        result: Certainty::Unknown,
        writes: !call.starts_with("get"),
        call,
        response: "no response".to_owned(),
        key: String::new(),
        may_be_stale: false,
        revision: None,
        made: false,
        attempts: Vec::new(),
        linearization_us: None,
        illegal: false,
        is_scripted: false,
    }
}

impl ClientOperation {
    fn complete(&mut self, us: u64, result: Certainty, response: String) {
        (self.to, self.result, self.response) = (Some(us), result, response);
    }

    /// Client, call and response as text.
    pub fn text(&self) -> String {
        format!("c{} · {} · {}", self.client, self.call, self.response)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::report::trace_event;

    fn event(us: u64, name: &str, detail: serde_json::Value) -> TraceEvent {
        trace_event::event(us, EventSource::Client(3), name, detail)
    }

    #[test]
    fn an_operation_is_assembled_from_the_events_of_its_client() {
        let sent = |us, node| event(us, "request-sent", json!({"node": node, "text": ""}));
        let received = |us, text| event(us, "response-received", json!({"text": text}));
        let events = [
            event(1, "invoked", json!({"op": 7, "text": "put \"k\" \"v\""})),
            sent(2, 1),
            received(9, "from n1: unknown"),
            sent(20, 2),
            received(25, "from n2: done"),
            event(26, "done", json!({"op": 7, "text": "done at revision 4"})),
            event(30, "invoked", json!({"op": 8, "text": "get \"k\""})),
        ];
        let operations = operations(&events, &[]);
        let [first, second] = &operations[..] else {
            panic!("two operations: {operations:?}");
        };
        assert_eq!(
            (first.from, first.to, first.result),
            (1, Some(26), Certainty::Done)
        );
        let attempts = first.attempts.iter();
        let attempts: Vec<_> = attempts.map(|attempt| (attempt.node, attempt.to)).collect();
        assert_eq!(attempts, [(1, Some(9)), (2, Some(25))]);
        assert_eq!(
            (second.to, second.result, second.writes),
            (None, Certainty::Unknown, false)
        );
    }

    #[test]
    fn operations_that_are_not_in_the_history_are_distinguished() {
        let invoked = |us, writes, text| {
            let detail = json!({"op": null, "writes": writes, "text": text});
            event(us, "invoked", detail)
        };
        let done = |us, revision, made| {
            let detail = json!({"op": null, "revision": revision, "made": made, "text": "done"});
            event(us, "done", detail)
        };
        let events = [
            invoked(1, false, "scan k.."),
            done(5, 7, false),
            invoked(6, true, "put r0 = 1 if no r0"),
            done(9, 8, true),
        ];
        let operations = operations(&events, &[]);
        let results: Vec<_> = operations
            .iter()
            .map(|op| (op.writes, op.revision, op.made))
            .collect();
        assert_eq!(results, [(false, Some(7), false), (true, Some(8), true)]);
    }
}
