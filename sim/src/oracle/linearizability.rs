//! LIN, linearizability: the history of all clients, final reads included, is linearizable (Herlihy and Wing
//! 1990; Raft §8). Two checkers must agree:
//!
//! * **By revision**, at every reply, over all keys at once: every reply contains the store's revision. An
//!   operation that starts after the end of another one has no smaller revision, and a greater one if it
//!   created it. XO and SNAP check that the reply matches its revision. Together this is a proof, in O(1) per
//!   operation.
//! * **By search**, at the end, key by key, without relying on revisions: the product's own checker,
//!   [`sisyphus_checker::check`], with its shortcut and without.

use sisyphus_checker::{
    check::{Report, SEARCH_STEPS_MAX, Verdict, check, check_by_search},
    history::History,
};

use sisyphus_sim_core::oracle::{
    OracleResult, Violation,
    exchange::{ClientReply, Exchange},
};

/// Checks a reply by its revision; `made` says whether the operation created that.
pub fn check_revision(exchange: &Exchange<'_>, made: bool) -> OracleResult {
    let revision = exchange.reply.revision();
    if exchange.request.may_be_stale() || revision >= exchange.floor + u64::from(made) {
        return Ok(());
    }
    let what = format!(
        "{} responds to `{}` with revision {revision}, but revision {} was known before the request{}",
        exchange.node,
        exchange.request,
        exchange.floor,
        match exchange.reply {
            ClientReply::Read { .. } => "",
            ClientReply::Write(_) => " (a write)",
        }
    );
    Err(Violation::new("LIN", what))
}

/// Checks the history of a run, all of whose replies have passed the check by revision.
pub fn check_history(history: &History) -> OracleResult {
    let quick = verdict(check(history, SEARCH_STEPS_MAX))?;
    let searched = verdict(check_by_search(history, SEARCH_STEPS_MAX));
    searched.map_err(|violation| {
        let what = format!(
            "the revisions show a violation ({quick}), but the search does not: {}",
            violation.what
        );
        Violation::new("LIN", what)
    })?;
    Ok(())
}

/// Spells the processes in a text of the checker as the clients that they are: c1, c2, …
pub(super) fn with_client_names(text: &str) -> String {
    text.replace("process ", "c")
}

fn verdict(report: Report) -> Result<Report, Violation> {
    match report.verdict {
        Verdict::Linearizable => Ok(report),
        Verdict::Violation(ref contradiction) => {
            let what = format!(
                "no linearization explains {}\n{report}",
                contradiction.last()
            );
            Err(Violation::new("LIN", with_client_names(&what)))
        }
        // If the checker cannot decide, the workload must be made easier.
        Verdict::Undecided(_) => Err(Violation::new("LIN", report.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use sisyphus_checker::history::{Call, Outcome, Recorder};

    use super::*;
    use crate::oracle::reference::tests::{all, put};
    use sisyphus::{
        machine::{Page, Reply},
        types::{NodeId, Revision},
    };
    use sisyphus_sim_core::oracle::exchange::{ClientRequest, Freshness, NodeProgress};

    fn passes(freshness: Option<Freshness>, revision: Revision, floor: Revision) -> bool {
        let (request, reply) = match freshness {
            Some(freshness) => {
                let (query, page, age) = (all(), Page::default(), None);
                let reply = ClientReply::Read {
                    page,
                    revision,
                    age,
                };
                let request = ClientRequest::Read {
                    query,
                    freshness,
                    arrangement: Default::default(),
                };
                (request, reply)
            }
            None => {
                let reply = Reply {
                    revision,
                    succeeded: true,
                    results: vec![],
                };
                (
                    ClientRequest::Write(put("k", "v")),
                    ClientReply::Write(reply),
                )
            }
        };
        let exchange = Exchange {
            request: &request,
            id: None,
            session_start: 0,
            reply: &reply,
            node: NodeId(1),
            progress: NodeProgress::default(),
            floor,
        };
        let is_write = freshness.is_none();
        check_revision(&exchange, is_write).is_ok()
    }

    #[test]
    fn a_reply_older_than_one_before_the_request_is_a_violation() {
        assert!(passes(Some(Freshness::Linearizable), 5, 5));
        assert!(!passes(Some(Freshness::Linearizable), 4, 5));
        assert!(passes(Some(Freshness::Stale), 4, 5), "it may be old");
        assert!(passes(None, 6, 5));
        assert!(!passes(None, 5, 5), "a write makes a revision of its own");
    }

    #[test]
    fn a_read_that_misses_a_finished_write_is_a_violation() {
        for misses in [false, true] {
            let recorder = Recorder::in_memory();
            let (key, value) = (Bytes::from("k"), Bytes::from("v"));
            let put = Call::Put { key, value };
            let op = recorder.invoke(1, 0, put);
            if misses {
                recorder.ok(1, op, 1, Outcome::Put { revision: Some(2) });
            }
            let key = Bytes::from("k");
            let op = recorder.invoke(2, 2, Call::Get { key });
            let (seen, revision) = (None, Some(1));
            recorder.ok(2, op, 3, Outcome::Get { seen, revision });
            let verdict = check_history(&recorder.history().unwrap());
            assert_eq!(verdict.is_err(), misses);
            if let Err(Violation { what, .. }) = verdict {
                let headline = what.lines().next().unwrap();
                assert!(
                    headline.contains("c2") && headline.contains("get"),
                    "{what}"
                );
                assert!(!what.contains("process"), "{what}");
            }
        }
    }
}
