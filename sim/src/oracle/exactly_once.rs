//! XO, exactly once (Raft §8; thesis §6.3): an acknowledged write is in the history once, at the revision and
//! with the result that the client received, however often it was sent. A write that was reported as not done
//! is not in the history. No write is there twice, and no command has a later start of its session than the client sent.
//!
//! The history is the [`ReferenceStore`]: the applied commands under the rules of sessions. AUD checks that the
//! stores equal it.

use std::collections::BTreeSet;

use bytes::Bytes;
use sisyphus::{
    machine::{Op, Reply, Txn},
    types::RequestId,
};
use sisyphus_sim_core::{
    oracle::{OracleResult, Violation, exchange::Exchange},
    trace::{describe_difference, describe_reply, describe_txn, request_name},
};

use super::reference::ReferenceStore;

/// The oracle with the writes that were reported as not done.
#[derive(Debug, Default)]
pub(super) struct ExactlyOnce {
    /// Those with an identity.
    requests: BTreeSet<RequestId>,
    /// The values of the others.
    values: BTreeSet<Bytes>,
}

impl ExactlyOnce {
    /// Checks the reply to a write.
    pub fn check_reply(
        reference: &ReferenceStore,
        exchange: &Exchange<'_>,
        txn: &Txn,
        reply: &Reply,
    ) -> OracleResult {
        check_start(reference, exchange)?;
        let came_to = match expected(reference, exchange.id, txn, reply) {
            Ok(expected) if expected == *reply => return Ok(()),
            Ok(expected) => format!(
                "but the result is `{}`\n{}",
                describe_reply(&expected),
                describe_difference(reply, &expected)
            ),
            Err(what) => what,
        };
        let request = exchange.id.map(request_name);
        let request = request.map_or(String::new(), |name| format!(" (request {name})"));
        Err(violation(format!(
            "{} responds `{}` to `{}`{request}, {came_to}",
            exchange.node,
            describe_reply(reply),
            describe_txn(txn)
        )))
    }

    /// Records that a client was told that `txn` has no effect and never will have.
    pub fn rejected(&mut self, txn: &Txn, request: Option<RequestId>) {
        match request {
            Some(request) => drop(self.requests.insert(request)),
            None => self.values.extend(values(txn).cloned()),
        }
    }

    /// Checks that no rejected write took effect. The history must be complete.
    pub fn check_rejected(&self, reference: &ReferenceStore) -> OracleResult {
        let is_there = |request: &&RequestId| matches!(reference.request(**request), Some(Some(_)));
        if let Some(request) = self.requests.iter().find(is_there) {
            return Err(violation(format!(
                "request {} was reported as not done, but was applied",
                request_name(*request)
            )));
        }
        let written = |value: &&Bytes| reference.written(value).is_some();
        match self.values.iter().find(written) {
            Some(value) => Err(violation(format!(
                "\"{}\" was reported as not written, but was written",
                value.escape_ascii()
            ))),
            None => Ok(()),
        }
    }
}

/// Checks that no server has moved the start of a session. That would let a late retry pass as a new request, which
/// needs an eviction between two attempts and is too rare to wait for.
fn check_start(reference: &ReferenceStore, exchange: &Exchange<'_>) -> OracleResult {
    let Some(request) = exchange.id else {
        return Ok(());
    };
    let (sent, logged) = (
        exchange.session_start,
        reference.session_start(request.client),
    );
    match logged <= sent {
        true => Ok(()),
        false => Err(violation(format!(
            "the session of request {} starts at {sent}, but one of its commands says {logged}",
            request_name(request)
        ))),
    }
}

/// Returns the correct reply to a write. A write without identity is found by the revision in the reply. If
/// another write created that revision, this one must have changed nothing.
fn expected(
    reference: &ReferenceStore,
    request: Option<RequestId>,
    txn: &Txn,
    reply: &Reply,
) -> Result<Reply, String> {
    // A transaction that only reads may be executed without an entry in the log.
    if let Some(request) = request.filter(|_| txn.writes()) {
        return match reference.request(request) {
            Some(Some(expected)) => Ok(expected.clone()),
            Some(None) => Err("but the command was rejected".to_owned()),
            None => Err("but it was never applied".to_owned()),
        };
    }
    let made = reference.change(reply.revision);
    if made.is_some_and(|change| change.is(txn, None, reply)) {
        return Ok(reply.clone());
    }
    let (changes, expected) = reference
        .evaluate(txn, reply.revision)
        .map_err(|refusal| format!("but it is refused: {refusal}"))?;
    match changes.is_empty() {
        true => Ok(expected),
        false => Err(format!("but it did not create revision {}", reply.revision)),
    }
}

fn values(txn: &Txn) -> impl Iterator<Item = &Bytes> {
    let ops = txn.success.iter().chain(&txn.failure);
    ops.filter_map(|op| match op {
        Op::Put { value, .. } => Some(value),
        _ => None,
    })
}

fn violation(what: String) -> Violation {
    Violation::new("XO", what)
}

#[cfg(test)]
mod tests {
    use sisyphus::{
        machine::{Command, OpResult, Request},
        types::{LogPosition, NodeId},
    };
    use sisyphus_sim_core::oracle::exchange::{ClientReply, ClientRequest, NodeProgress};

    use super::*;
    use crate::oracle::reference::tests::{all, put, request, truth};

    fn passes(truth: &ReferenceStore, request: Option<RequestId>, txn: Txn, reply: Reply) -> bool {
        let (client_request, client_reply) = (
            ClientRequest::Write(txn.clone()),
            ClientReply::Write(reply.clone()),
        );
        let exchange = Exchange {
            request: &client_request,
            id: request,
            session_start: 0,
            reply: &client_reply,
            node: NodeId(1),
            progress: NodeProgress::default(),
            floor: 0,
        };
        ExactlyOnce::check_reply(truth, &exchange, &txn, &reply).is_ok()
    }

    #[test]
    fn a_reply_that_differs_from_the_result_is_a_violation() {
        let truth = truth(&[(None, put("k", "a")), (request(1), put("k", "b"))]);
        let reply = |revision| Reply {
            revision,
            succeeded: true,
            results: vec![OpResult::Put(None)],
        };
        assert!(passes(&truth, None, put("k", "a"), reply(2)));
        assert!(!passes(&truth, None, put("k", "a"), reply(3)), "another's");
        assert!(passes(&truth, request(1), put("k", "b"), reply(3)));
        assert!(
            !passes(&truth, request(1), put("k", "b"), reply(4)),
            "again"
        );
        assert!(
            !passes(&truth, request(2), put("k", "c"), reply(4)),
            "never"
        );
    }

    #[test]
    fn a_command_with_a_later_start_than_its_client_sent_is_a_violation() {
        for (session_start, is_correct) in [(0, true), (1, false)] {
            let mut truth = truth(&[(None, put("k", "a"))]);
            let command = Command {
                id: request(1),
                session_start,
                ..Command::anonymous(Request::Txn(put("k", "b")))
            };
            let at = LogPosition { term: 1, index: 2 };
            truth.apply(at, 0, &command.encode()).unwrap();
            let reply = Reply {
                revision: 3,
                succeeded: true,
                results: vec![OpResult::Put(None)],
            };
            assert_eq!(passes(&truth, request(1), put("k", "b"), reply), is_correct);
        }
    }

    #[test]
    fn equal_requests_are_distinguished_by_their_results() {
        let mut delete = put("k", "a");
        delete.success = vec![Op::Delete {
            keys: all().keys,
            want_previous: false,
        }];
        let truth = truth(&[
            (None, put("k", "a")),
            (None, delete.clone()),
            (None, delete.clone()),
        ]);
        let reply = |deleted| Reply {
            revision: 3,
            succeeded: true,
            results: vec![OpResult::Delete {
                deleted,
                previous: Vec::new(),
            }],
        };
        assert!(passes(&truth, None, delete.clone(), reply(1)), "the first");
        assert!(passes(&truth, None, delete.clone(), reply(0)), "the second");
        assert!(!passes(&truth, None, delete, reply(2)));
    }

    #[test]
    fn a_rejected_write_that_took_effect_is_a_violation() {
        let truth = truth(&[(None, put("k", "a")), (request(1), put("k", "b"))]);
        let mut xo = ExactlyOnce::default();
        xo.rejected(&put("k", "c"), None);
        xo.rejected(&put("k", "d"), request(2));
        assert_eq!(xo.check_rejected(&truth), Ok(()));
        xo.rejected(&put("k", "a"), None);
        assert!(xo.check_rejected(&truth).is_err());
        let mut xo = ExactlyOnce::default();
        xo.rejected(&put("k", "b"), request(1));
        assert!(xo.check_rejected(&truth).is_err());
    }
}
