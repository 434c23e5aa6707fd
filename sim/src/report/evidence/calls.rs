//! The call of the whole API, or the Redis command, with which the message of a violation begins.

use super::{FailedRun, KeyEvent, history::response};
use crate::report::{operations::ClientOperation, trace_event::readable};

/// Returns the latest operation before the violation that its message names.
pub(super) fn wrong_call(run: &FailedRun<'_>) -> Option<KeyEvent> {
    let violated_us = run.events.get(run.violation_at)?.us;
    let headline = readable(run.message.lines().next()?);
    let earlier = run.operations.iter().filter(|op| op.from <= violated_us);
    let named = earlier.filter(|op| is_api_call(&headline, op) || is_redis_command(&headline, op));
    let op = named.max_by_key(|op| op.from)?;
    let us = op.to.unwrap_or(violated_us).min(violated_us);
    Some(response(op, us, true, "the call with the wrong result"))
}

/// Returns true if the headline begins with the request and the node of an operation: `` `Put(…)` on n1: ``.
fn is_api_call(headline: &str, op: &ClientOperation) -> bool {
    let quoted = headline.strip_prefix('`').and_then(|it| it.split_once('`'));
    let Some(((request, rest), (_, node))) = quoted.zip(op.call.rsplit_once(" at ")) else {
        return false;
    };
    op.call.starts_with(request) && rest.contains(&format!(" on {node}:"))
}

/// Returns true if the headline begins with the client and the number of an operation.
fn is_redis_command(headline: &str, op: &ClientOperation) -> bool {
    headline.starts_with(&format!("c{}, operation {}:", op.client, op.operation))
}
