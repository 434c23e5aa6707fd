//! Tests of the forwarder.

use super::*;
use crate::{
    cluster::AdminCommand,
    machine::{Command, Refusal, Request},
    types::LogPosition,
};

fn register(
    forwards: &mut Forwarder,
    term: Term,
    waiter: oneshot::Sender<LeaderResult>,
) -> Forward {
    let request = LeaderRequest::Write("command".into());
    forwards.register(NodeId(2), term, request, waiter, 0)
}

#[test]
fn a_request_without_an_answer_is_repeated_less_and_less_often() {
    let mut forwards = Forwarder::new(9);
    let (waiter, _result) = oneshot::channel();
    let sent = register(&mut forwards, 1, waiter);
    assert_eq!(forwards.repeat(1, REPEAT_US - 1), []);
    let again = vec![(NodeId(2), sent)];
    assert_eq!(forwards.repeat(1, REPEAT_US), again);
    assert_eq!(forwards.repeat(1, 2 * REPEAT_US), []);
    assert_eq!(forwards.repeat(1, 3 * REPEAT_US), again);
    assert_eq!(forwards.repeat(2, u64::MAX / 2), [], "that leader is gone");
}

#[test]
fn clients_leave_room_for_the_commands_of_the_node() {
    let mut forwards = Forwarder::new(9);
    let mut accepted = |request: LeaderRequest| {
        let register = || {
            let waiter = oneshot::channel().0;
            let has_room = forwards.has_room_for(&request);
            has_room.then(|| forwards.register(NodeId(2), 1, request.clone(), waiter, 0))
        };
        std::iter::from_fn(register).count()
    };
    assert_eq!(accepted(LeaderRequest::Write("command".into())), SENT_MAX);
    let command = AdminCommand::Lead(None);
    let of_client = LeaderRequest::ClientAdmin(None, command.clone());
    assert_eq!(accepted(of_client), 0);
    assert_eq!(accepted(LeaderRequest::Admin(command)), ADMIN_RESERVE);
}

#[test]
fn a_result_waits_until_its_entry_is_applied_but_not_for_long() {
    let mut forwards = Forwarder::new(9);
    let ask = |forwards: &mut Forwarder, index| {
        let (waiter, result) = oneshot::channel();
        let Forward { number, origin, .. } = register(forwards, 1, waiter);
        let at = LogPosition { term: 1, index };
        let outcome = Err(Refusal::LeaseNotFound(1));
        let result_of = LeaderResult::Applied { at, outcome };
        let reply = ForwardReply {
            number,
            origin,
            result: result_of,
        };
        forwards.replied(reply, None, 5, 0);
        result
    };
    let [mut old, mut new, mut late] = [5, 6, 7].map(|index| ask(&mut forwards, index));
    assert!(old.try_recv().is_ok() && new.try_recv().is_err());
    forwards.applied(6);
    assert!(new.try_recv().is_ok() && late.try_recv().is_err());
    forwards.sweep(HELD_US_MAX);
    assert!(late.try_recv().is_ok());
}

#[test]
fn the_orphans_of_a_leader_are_those_that_asked_it() {
    let mut forwards = Forwarder::new(9);
    let (old, _old) = oneshot::channel();
    let (new, _new) = oneshot::channel();
    register(&mut forwards, 1, old);
    register(&mut forwards, 2, new);
    assert_eq!(forwards.orphans(2).len(), 1);
    assert_eq!(forwards.orphans(2).len(), 0);
}

/// Forwards a write with a tag in term 1. Returns its entry as a leader of `term` would append it, and its result.
fn forward_tagged(
    forwards: &mut Forwarder,
    number: u64,
    term: Term,
) -> (Entry, oneshot::Receiver<LeaderResult>) {
    let tag = CommandTag { origin: 5, number };
    let data = Command::anonymous(Request::Compact(2)).encode_tagged(Some(tag));
    let (waiter, result) = oneshot::channel();
    let request = LeaderRequest::Write(data.clone());
    forwards.register(NodeId(2), 1, request, waiter, 0);
    let at = LogPosition {
        term,
        index: number,
    };
    (
        Entry {
            at,
            payload: Payload::of_command(1, data),
        },
        result,
    )
}

#[test]
fn the_log_decides_about_a_write_whose_leader_was_deposed() {
    let mut forwards = Forwarder::new(9);
    let (committed, _first) = forward_tagged(&mut forwards, 1, 1);
    let (_lost, _second) = forward_tagged(&mut forwards, 2, 1);
    let unknown = LeaderResult::Unknown("restarted".into());
    forwards.replied(
        ForwardReply {
            number: 2,
            origin: 9,
            result: unknown,
        },
        Some(NodeId(2)),
        0,
        0,
    );
    assert!(forwards.orphans(2).is_empty() && forwards.overtaken(1).is_empty());
    assert!(forwards.take(&committed).is_some() && forwards.take(&committed).is_none());
    assert_eq!(forwards.overtaken(2).len(), 1);
    assert_eq!(forwards.waiting(), 0);
}

#[test]
fn a_write_whose_entry_may_be_in_a_snapshot_stays_unknown() {
    let mut forwards = Forwarder::new(9);
    let _sent = forward_tagged(&mut forwards, 1, 1);
    forwards.stop_tracing();
    assert!(forwards.overtaken(2).is_empty());
    assert_eq!(forwards.orphans(2).len(), 1);
}

#[test]
fn a_write_that_the_present_leader_repeatedly_does_not_know_is_unknown() {
    let mut forwards = Forwarder::new(9);
    let (_entry, mut result) = forward_tagged(&mut forwards, 1, 1);
    let present = Some(NodeId(2));
    for (leader, is_settled) in [(present, false), (None, false), (present, true)] {
        let reply = ForwardReply {
            number: 1,
            origin: 9,
            result: LeaderResult::Unknown("not kept".into()),
        };
        forwards.replied(reply, leader, 0, 0);
        assert_eq!(result.try_recv().is_ok(), is_settled);
    }
    assert_eq!(forwards.waiting(), 0);
}
