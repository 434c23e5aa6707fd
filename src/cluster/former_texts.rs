//! The texts in which peers of release 0.4 and before state the kind of an error. Later peers send a code beside the text.
//!
//! No other file of the server draws a conclusion from the words of an error, which `tests/tidy` checks.

use super::{Reason, RejectionKind};
use crate::types::ShardId;

const UNANSWERED: &str =
    "too few of the remaining voters have answered the leader: see `sicli cluster status`";
const UNCONFIRMED: &str = ", or its leader has not confirmed the replica on this node yet";

/// Returns the kind of a permanent rejection.
pub fn rejection_kind(reason: &str) -> RejectionKind {
    if reason.starts_with("another process runs") {
        RejectionKind::SecondProcess
    } else if reason.starts_with("the cluster was replaced") {
        RejectionKind::Replaced
    } else {
        RejectionKind::Dismissed
    }
}

/// Returns the reason why a leader has not executed a forwarded request.
pub fn leader_reason(reason: String) -> Reason {
    if reason == UNANSWERED {
        return Reason::UnansweredPoll;
    }
    let shard = reason
        .strip_prefix("shard ")
        .and_then(|it| it.split_once(" is unavailable"));
    match shard.map(|(number, rest)| (number.parse().map(ShardId), rest)) {
        Some((Ok(shard), "")) => Reason::ShardUnavailable(shard),
        Some((Ok(shard), UNCONFIRMED)) => Reason::ShardUnconfirmed(shard),
        _ => Reason::Other(reason),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reasons_of_a_leader_of_release_0_4_are_recognised_and_keep_their_texts() {
        for (text, reason) in [
            (
                "too few of the remaining voters have answered the leader: see `sicli cluster status`",
                Reason::UnansweredPoll,
            ),
            (
                "shard 12 is unavailable",
                Reason::ShardUnavailable(ShardId(12)),
            ),
            (
                "shard 3 is unavailable, or its leader has not confirmed the replica on this node yet",
                Reason::ShardUnconfirmed(ShardId(3)),
            ),
            ("shard x is unavailable", "shard x is unavailable".into()),
            ("there is no leader", "there is no leader".into()),
        ] {
            assert_eq!(leader_reason(text.to_owned()), reason);
            assert_eq!(reason.to_string(), text);
        }
    }
}
