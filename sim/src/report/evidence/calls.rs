//! The call of the whole API, or the Redis command, that the message of a violation names.

use super::{FailedRun, KeyEvent, history::response, nodes, sentence};
use crate::{
    oracle::REQUEST_LINE,
    report::{
        operations::ClientOperation,
        trace_event::{TraceEvent, readable},
    },
};

/// Returns the end of the call that the message names, or the moment of the violation if it is still open.
pub(super) fn wrong_call(run: &FailedRun<'_>) -> Option<KeyEvent> {
    let violated_us = run.events.get(run.violation_at)?.us;
    let op = named_call(run)?;
    let us = op.to.unwrap_or(violated_us).min(violated_us);
    Some(response(op, us, true, "the call with the wrong result"))
}

/// A wrong or silent watch: its request, its failure, and the last compaction that its node has applied. A node that has applied
/// none may have received one in a snapshot, so that of any node is shown.
pub(super) fn wrong_watch(run: &FailedRun<'_>) -> Vec<KeyEvent> {
    let node = nodes(run.message).first().copied();
    let compacts = |event: &TraceEvent| event.number("compacts").is_some();
    let own = run.last(run.violation_at, |event| {
        event.node() == node && compacts(event)
    });
    let compaction = own.or_else(|| run.last(run.violation_at, compacts));
    let compaction = compaction.map(|at| run.context(at, sentence(&run.events[at], "applied")));
    let request = named_call(run).map(|op| KeyEvent {
        text: format!("c{} requests {}", op.client, op.call),
        ..response(op, op.from, false, "")
    });
    let failure = wrong_call(run).or_else(|| run.violation_event(run.message));
    [request, compaction, failure]
        .into_iter()
        .flatten()
        .collect()
}

/// Returns the latest operation before the violation that its message names.
fn named_call<'a>(run: &FailedRun<'a>) -> Option<&'a ClientOperation> {
    let violated_us = run.events.get(run.violation_at)?.us;
    let headline = readable(run.message.lines().next()?);
    let earlier = run.operations.iter().filter(|op| op.from <= violated_us);
    let named =
        earlier.filter(|op| is_api_call(run.message, op) || is_redis_command(&headline, op));
    named.max_by_key(|op| op.from)
}

/// Returns true if the message names the node of an operation first, and ends with its request.
fn is_api_call(message: &str, op: &ClientOperation) -> bool {
    let request = message
        .lines()
        .last()
        .and_then(|it| it.strip_prefix(REQUEST_LINE));
    let Some((request, (_, node))) = request.zip(op.call.rsplit_once(" at ")) else {
        return false;
    };
    op.call.starts_with(&readable(request)) && nodes(message).first() == nodes(node).first()
}

/// Returns true if the headline begins with the client and the number of an operation.
fn is_redis_command(headline: &str, op: &ClientOperation) -> bool {
    headline.starts_with(&format!("c{}, operation {}:", op.client, op.operation))
}
