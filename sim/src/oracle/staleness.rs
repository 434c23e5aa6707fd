//! STALE, staleness: a read that may be stale is no older than the node reports (thesis §6.4; the product's
//! promises are in `api/grpc` and `node/status`).
//!
//! * A read with a minimum revision shows that revision or a later one.
//! * It shows the node's own state at some time during the request, and nothing older than the node has shown to any client
//!   before, restarts included. So a client sees a write that it made through the same node, even if another node executed it.
//! * An entry that the node knew to be committed at the start of the request is in the reply, or is counted as
//!   missing.

use sisyphus::types::Revision;
use sisyphus_sim_core::oracle::{
    OracleResult, Violation,
    exchange::{Exchange, Freshness, NodeProgress, ReportedAge},
};

use super::reference::ReferenceStore;

/// Checks a read that may be stale and shows `revision`; `now` is the current progress of its node.
pub(super) fn check_age(
    reference: &ReferenceStore,
    exchange: &Exchange<'_>,
    freshness: Freshness,
    revision: Revision,
    age: Option<ReportedAge>,
    now: NodeProgress,
) -> OracleResult {
    let node = exchange.node;
    let wrong = |what: String| Err(Violation::new("STALE", format!("{node} {what}")));
    if let Freshness::AtLeast(least) = freshness
        && revision < least
    {
        return wrong(format!(
            "should return at least revision {least}, but returns {revision}"
        ));
    }
    let Some(age) = age else {
        return wrong("does not report how stale its response may be".to_owned());
    };
    let progress = exchange.progress;
    if progress.starts != now.starts {
        // The node has restarted since the start of the request.
        return Ok(());
    }
    // With shards a node shows the revision that all of them have reached, which the log of the system group does not tell.
    let is_whole = reference.now().shards().is_none();
    let least = reference
        .revision_after(progress.applied)
        .filter(|_| is_whole);
    if least.is_some_and(|least| revision < least) {
        let applied = progress.applied;
        return wrong(format!(
            "returns revision {revision}, but had applied {applied} before the request"
        ));
    }
    if revision < progress.shown {
        return wrong(format!(
            "returns revision {revision}, but had shown {} before the request",
            progress.shown
        ));
    }
    let shown = reference.last_index_at(revision);
    if is_whole && shown + age.entries < progress.commit {
        return wrong(format!(
            "returns entry {shown} and reports that {} are missing, but knew that {} was committed",
            age.entries, progress.commit
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use sisyphus::{machine::Page, types::NodeId};

    use super::*;
    use crate::oracle::reference::tests::{all, put, truth};
    use sisyphus_sim_core::oracle::exchange::{ClientReply, ClientRequest};

    fn check(freshness: Freshness, revision: Revision, entries: Option<u64>) -> bool {
        let truth = truth(&[
            (None, put("a", "1")),
            (None, put("a", "2")),
            (None, put("a", "3")),
        ]);
        let age = entries.map(|entries| ReportedAge {
            entries,
            leader_heard_ms: None,
        });
        let request = ClientRequest::Read {
            query: all(),
            freshness,
            arrangement: Default::default(),
        };
        let reply = ClientReply::Read {
            page: Page::default(),
            revision,
            age,
        };
        let progress = NodeProgress {
            starts: 1,
            applied: 1,
            commit: 3,
            shown: 0,
        };
        let exchange = Exchange {
            request: &request,
            id: None,
            session_start: 0,
            reply: &reply,
            node: NodeId(1),
            progress,
            floor: 0,
        };
        check_age(&truth, &exchange, freshness, revision, age, progress).is_ok()
    }

    #[test]
    fn a_reply_older_than_required_or_reported_is_a_violation() {
        assert!(check(Freshness::AtLeast(3), 3, Some(1)));
        assert!(!check(Freshness::AtLeast(3), 2, Some(2)), "not as asked");
        assert!(check(Freshness::Stale, 2, Some(2)));
        assert!(!check(Freshness::Stale, 2, Some(1)), "one is not counted");
        assert!(!check(Freshness::Stale, 2, None), "no age");
        assert!(!check(Freshness::Stale, 1, Some(9)), "it had come further");
    }
}
