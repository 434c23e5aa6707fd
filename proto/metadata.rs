//! Headers and gRPC metadata that extend etcd's protocol: request identity, staleness, and the outcome of a
//! failed request.

use tonic::{Status, metadata::MetadataValue};

/// Key of the client id: a decimal number that the client draws at random.
pub const CLIENT_ID: &str = "sisyphus-client-id";

/// Key of the request's sequence number within its client: decimal, from 1.
pub const SEQUENCE: &str = "sisyphus-sequence";

/// Key of the start of the client's session: the index of a committed log entry, decimal. A client asks for it
/// before its first write (`raft_index` of etcd's status response), and sends it with all writes of the session.
pub const SESSION_START: &str = "sisyphus-session-start";

/// Key of the minimum revision of a read: decimal. The node answers from its own state as soon as it has
/// reached that revision, without contacting the leader.
pub const MIN_REVISION: &str = "sisyphus-min-revision";

/// Key of a mark on a read whose client does not need the number of keys behind the page. Any value.
pub const SKIP_COUNT: &str = "sisyphus-skip-count";

/// Key of the number of committed entries that the node knew of but had not applied when it served a
/// stale read.
pub const BEHIND_ENTRIES: &str = "sisyphus-behind-entries";

/// Key of the time in milliseconds since the node last received a message from its leader, on the
/// response to a stale read. Absent if the node knows no leader.
pub const LEADER_HEARD_MS: &str = "sisyphus-leader-heard-ms";

/// Key of the responding machine's time in milliseconds since 1970, on the response to a status request.
pub const WALL_MS: &str = "sisyphus-wall-ms";

/// Key of the reason why a request failed, for people. The message is always one that etcd defines.
const REASON: &str = "sisyphus-reason";

/// The message with which etcd refuses a request because of its load.
#[doc(hidden)]
pub const TOO_MANY_REQUESTS: &str = "etcdserver: too many requests";

/// Key of a failed request's outcome.
const OUTCOME: &str = "sisyphus-outcome";

/// The outcome of a request that certainly had no effect. Without this value the outcome is unknown.
const NOT_DONE: &str = "not-done";

/// Marks an error status: the request had no effect, so it is safe to retry.
pub fn not_done(mut status: Status) -> Status {
    status
        .metadata_mut()
        .insert(OUTCOME, MetadataValue::from_static(NOT_DONE));
    status
}

/// Adds the reason of a failure to its status.
pub fn with_reason(mut status: Status, reason: &str) -> Status {
    // A header takes only printable ASCII.
    let mut printable = String::with_capacity(reason.len());
    for character in reason.chars() {
        match character {
            ' '..='~' => printable.push(character),
            _ => printable.extend(character.escape_default()),
        }
    }
    if let Ok(reason) = printable.parse() {
        status.metadata_mut().insert(REASON, reason);
    }
    status
}

/// Returns the reason in a status, if the server has stated one.
pub fn reason_of(status: &Status) -> Option<&str> {
    status.metadata().get(REASON)?.to_str().ok()
}

/// Returns true if the server has marked the request as having had no effect. Errors of the connection
/// carry no mark, whatever their code, because the request may have arrived.
pub fn is_not_done(status: &Status) -> bool {
    status
        .metadata()
        .get(OUTCOME)
        .is_some_and(|outcome| outcome == NOT_DONE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_keeps_its_quotes_and_has_only_unprintable_text_escaped() {
        let status = with_reason(Status::unavailable(""), "the node's \"ä\"\n");
        assert_eq!(reason_of(&status), Some(r#"the node's "\u{e4}"\n"#));
    }
}
