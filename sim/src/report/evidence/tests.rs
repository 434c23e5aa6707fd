//! Key events of short, hand-written traces.

use serde_json::{Value, json};
use sisyphus::types::NodeId;

use super::*;
use crate::{
    report::{lanes::lanes, operations::operations, trace_event},
    trace::EventSource,
};

/// A key event: (time, lane, true if it is part of the contradiction).
type ExpectedEvent = (u64, String, bool);

fn event(us: u64, node: u64, name: &str, detail: Value) -> TraceEvent {
    trace_event::event(us, EventSource::Node(NodeId(node)), name, detail)
}

fn violation(us: u64) -> TraceEvent {
    trace_event::event(us, EventSource::World, "violation", json!({}))
}

fn vote(us: u64, voter: u64, candidate: u64, term: u64) -> TraceEvent {
    let detail = json!({
        "from": voter, "to": candidate, "term": term, "kind": "vote-reply", "granted": true, "text": "vote granted",
    });
    event(us, voter, "sent", detail)
}

/// The key events of a violation that is reported after these events.
fn found(oracle: &str, message: &str, events: &[TraceEvent]) -> Vec<ExpectedEvent> {
    let mut events = events.to_vec();
    events.push(violation(events.last().map_or(0, |event| event.us)));
    found_at(oracle, message, &events, events.len() - 1)
}

/// The key events of the violation at the index `violation_at`.
fn found_at(
    oracle: &str,
    message: &str,
    events: &[TraceEvent],
    violation_at: usize,
) -> Vec<ExpectedEvent> {
    let (operations, lanes) = (operations(events, &[]), lanes(events, 3, 1_000));
    let run = FailedRun {
        events,
        violation_at,
        oracle,
        message,
        lanes: &lanes,
        operations: &operations,
        not_linearizable: None,
    };
    let key_events = key_events(&run).into_iter();
    key_events
        .map(|found| (found.us, found.lane, found.contradicts))
        .collect()
}

fn of(us: u64, lane: &str, contradicts: bool) -> ExpectedEvent {
    (us, lane.to_owned(), contradicts)
}

#[test]
fn two_leaders_are_shown_with_the_voter_that_forgot_its_vote() {
    let events = [
        vote(10, 3, 1, 5),
        event(12, 1, "leader", json!({ "term": 5 })),
        event(20, 3, "restored", json!({ "term": 4, "vote": null })),
        vote(30, 3, 2, 5),
        event(32, 2, "leader", json!({ "term": 5 })),
    ];
    assert_eq!(
        found("ELS", "n1 and n2 both lead term 5 of s0", &events),
        [
            of(10, "n3", false),
            of(12, "n1", true),
            of(20, "n3", false),
            of(30, "n3", false),
            of(32, "n2", true)
        ]
    );
}

#[test]
fn a_second_vote_after_a_restart_is_shown_with_the_first_one() {
    let events = [
        vote(10, 3, 1, 5),
        event(20, 3, "restored", json!({ "term": 4 })),
        event(25, 2, "persisted", json!({ "term": 5, "vote": 2 })),
        vote(30, 3, 2, 5),
    ];
    assert_eq!(
        found("MONO", "n3 votes for n1 and n2 in term 5", &events),
        [of(10, "n3", true), of(20, "n3", false), of(30, "n3", true)]
    );
}

#[test]
fn a_lost_entry_is_shown_where_it_was_persisted() {
    let events = [
        event(10, 1, "persisted", json!({ "log": [[7, 2], [9, 2]] })),
        event(15, 1, "persisted", json!({ "log": [[10, 2], [10, 2]] })),
        event(20, 1, "restored", json!({ "term": 2 })),
    ];
    assert_eq!(
        found(
            "MONO",
            "n1 had persisted 8@2, but restarts without it",
            &events
        ),
        [of(10, "n1", true), of(20, "n1", true)]
    );
}

#[test]
fn a_vote_is_shown_with_the_durable_state_that_lacks_it() {
    let events = [
        event(5, 3, "persisted", json!({ "term": 4, "vote": null })),
        event(
            7,
            3,
            "persisted",
            json!({ "term": null, "log": [[1, 4], [2, 4]] }),
        ),
        event(8, 3, "syncing", json!({})),
        vote(10, 3, 1, 5),
    ];
    assert_eq!(
        found(
            "PROM",
            "n3 votes for n1 in term 5 before the vote is durable",
            &events
        ),
        [of(5, "n3", true), of(8, "n3", false), of(10, "n3", true)]
    );
}

#[test]
fn diverged_replicas_are_shown_at_the_index_where_they_differ() {
    let applied = |us, node, index, hash| {
        event(
            us,
            node,
            "applied",
            json!({ "at": [index, 1], "hash": hash }),
        )
    };
    let events = [
        applied(1, 1, 6, "a"),
        applied(2, 1, 7, "b"),
        applied(3, 2, 6, "a"),
        applied(4, 2, 7, "c"),
    ];
    assert_eq!(
        found(
            "SMS",
            "after index 7, the state hash of n1 is b (term 1), but that of n2 is c (term 1)",
            &events
        ),
        [of(2, "n1", true), of(4, "n2", true)]
    );
}

/// One client operation: call, request, response and result.
fn operation(client: u64, (from, to): (u64, u64), call: &str, revision: u64) -> [TraceEvent; 4] {
    let event =
        |us, name, detail| trace_event::event(us, EventSource::Client(client), name, detail);
    let writes = call.starts_with("put");
    [
        event(
            from,
            "invoked",
            json!({ "op": null, "writes": writes, "text": call }),
        ),
        event(
            from,
            "request-sent",
            json!({ "node": 1, "request": format!("r{client}"), "text": "to n1" }),
        ),
        event(
            to,
            "response-received",
            json!({ "node": 1, "text": "from n1" }),
        ),
        event(
            to,
            "done",
            json!({ "op": null, "revision": revision, "made": writes, "text": "done" }),
        ),
    ]
}

/// The key events if the oracle rejects the response of the last operation. Such a violation is recorded before the
/// client's own event.
fn found_for_response(
    oracle: &str,
    message: &str,
    before: &[TraceEvent],
    last: [TraceEvent; 4],
) -> Vec<ExpectedEvent> {
    let mut events = [before, &last[..2]].concat();
    let violation_at = events.len();
    events.push(violation(last[2].us));
    events.extend_from_slice(&last[2..]);
    found_at(oracle, message, &events, violation_at)
}

#[test]
fn a_wrong_scan_is_shown_with_the_write_that_it_misses() {
    let writes = [
        operation(1, (10, 20), "put a = 1", 2),
        operation(1, (30, 40), "put a = 2", 3),
    ]
    .concat();
    let message = "n1 returns for a.. at revision 3: a = 1 written at revision 2 (version 1, first at 2), \
                expected a = 2 written at revision 3 (version 2, first at 2)";
    let scan = operation(2, (50, 60), "scan a..", 3);
    assert_eq!(
        found_for_response("SNAP", message, &writes, scan),
        [
            of(20, "c1", false),
            of(40, "c1", true),
            of(60, "c2", true),
            of(60, "n1", false)
        ]
    );
}

#[test]
fn a_stale_response_is_shown_with_the_newer_one_that_preceded_it() {
    let write = operation(1, (10, 20), "put a = 1", 5);
    let scan = operation(2, (50, 60), "scan a..", 4);
    let found = found_for_response(
        "LIN",
        "n1 responds to `scan a..` with revision 4",
        &write,
        scan,
    );
    assert_eq!(
        found,
        [of(20, "c1", true), of(60, "c2", true), of(60, "n1", false)]
    );
}

#[test]
fn a_request_that_is_applied_twice_is_shown_with_each_attempt() {
    let applied = |us, index| {
        let detail =
            json!({ "at": [index, 1], "request": "r1", "text": format!("{index}@1: put a = 1") });
        event(us, 2, "applied", detail)
    };
    let client = |us, name, detail| trace_event::event(us, EventSource::Client(1), name, detail);
    let sends = |us| {
        client(
            us,
            "request-sent",
            json!({ "node": 1, "request": "r1", "text": "" }),
        )
    };
    let events = [
        client(10, "invoked", json!({ "op": 0, "text": "put a = 1" })),
        sends(10),
        applied(20, 7),
        client(
            30,
            "response-received",
            json!({ "node": 1, "text": "unknown" }),
        ),
        sends(40),
        applied(50, 8),
    ];
    assert_eq!(
        found("XO", "\"1\" is written at 2 and again at 3", &events),
        [
            of(10, "c1", false),
            of(20, "n2", true),
            of(40, "c1", false),
            of(50, "n2", true)
        ]
    );
}

#[test]
fn an_unreadable_file_is_shown_with_its_last_write_and_the_end_of_the_process() {
    let file = |us, name| event(us, 2, name, json!({ "path": "store/000000000007.table" }));
    let events = [
        file(10, "wrote"),
        file(20, "wrote"),
        event(30, 2, "stopped", json!({})),
        event(40, 2, "started", json!({})),
    ];
    assert_eq!(
        found(
            "PAN",
            "n2 refuses to start: 000000000007.table: too short",
            &events
        ),
        [of(20, "n2", true), of(30, "n2", false), of(40, "n2", true)]
    );
}

#[test]
fn a_commit_without_a_quorum_is_shown_with_the_nodes_that_lack_the_entry() {
    let log = |us, node, last| event(us, node, "persisted", json!({ "log": [[1, 1], [last, 1]] }));
    let events = [
        log(10, 1, 4),
        log(11, 2, 3),
        log(12, 3, 2),
        event(20, 1, "committed", json!({ "index": 4 })),
    ];
    let message = "n1, which leads term 1, commits 4, but no quorum of n1 n2 n3 has persisted it in one term (n1 has 4@1)";
    assert_eq!(
        found("QRM", message, &events),
        [of(11, "n2", true), of(12, "n3", true), of(20, "n1", true)]
    );
}

#[test]
fn the_event_checked_by_an_unknown_oracle_is_shown() {
    let events = [
        event(3, 2, "wrote", json!({})),
        event(4, 1, "wrote", json!({})),
    ];
    assert_eq!(
        found("NEW", "n2 did something", &events),
        [of(4, "n1", true)]
    );
}

#[test]
fn a_violation_between_events_is_not_blamed_on_an_unrelated_one() {
    let events = [vote(10, 3, 1, 5), violation(40)];
    assert_eq!(
        found_at("QUAR", "the wrong value of n3 has spread", &events, 1),
        [of(40, "n3", true)]
    );
}

#[test]
fn a_wrong_result_of_the_api_or_of_redis_is_shown_at_its_call() {
    let invoked = |us, client, text: &str| {
        let detail = json!({ "op": null, "operation": 4, "text": text });
        trace_event::event(us, EventSource::Client(client), "invoked", detail)
    };
    let events = [
        invoked(10, 111, "Range({limit: 1}) at n1"),
        invoked(20, 112, "Range({limit: 1}) at n2"),
        invoked(30, 113, "INCR a"),
        violation(40),
    ];
    for (oracle, message, lane) in [
        (
            "API",
            "`Range` on n1: wrong response\nrequest:  Range({limit: 1})",
            "c111",
        ),
        (
            "CMD",
            "c113, operation 4: the reply nil is impossible",
            "c113",
        ),
    ] {
        assert_eq!(found_at(oracle, message, &events, 3), [of(40, lane, true)]);
    }
}

#[test]
fn a_wrong_watch_is_shown_with_its_request_and_the_last_compaction_of_its_node() {
    let compacted = |us, node| {
        event(
            us,
            node,
            "applied",
            json!({ "text": "9@1: compact before revision 15", "compacts": 15 }),
        )
    };
    let call = json!({ "op": null, "operation": 4, "text": "Watch({}) at n1" });
    let events = [
        trace_event::event(10, EventSource::Client(111), "invoked", call),
        compacted(20, 1),
        compacted(30, 2),
        violation(40),
    ];
    let message =
        "`Watch` on n1: the deletion of \"m02\" at revision 15 is missing\nrequest:  Watch({})";
    assert_eq!(
        found_at("WAT", message, &events, 3),
        [
            of(10, "c111", false),
            of(20, "n1", false),
            of(40, "c111", true)
        ]
    );
}

#[test]
fn a_silent_watch_is_shown_with_its_request_and_a_compaction_that_came_in_a_snapshot() {
    let call = json!({ "text": "Watch({}) at n1" });
    let method = json!({ "method": "Watch" });
    let events = [
        event(10, 2, "applied", json!({ "compacts": 15 })),
        trace_event::event(20, EventSource::Client(111), "invoked", call),
        trace_event::event(40, EventSource::World, "violation", method),
    ];
    let message = "`Watch` on n1: no fault explains its silence\nrequest:  Watch({})";
    assert_eq!(
        found_at("LIVE", message, &events, 2),
        [
            of(10, "n2", false),
            of(20, "c111", false),
            of(40, "c111", true)
        ]
    );
}

#[test]
fn an_early_compaction_is_shown_although_its_event_follows_the_violation() {
    let events = [
        vote(40, 3, 1, 5),
        violation(40),
        event(40, 1, "applied", json!({ "at": [9, 1], "compacts": 15 })),
    ];
    let message = "entry 9@1 discards the history before revision 15 of 20";
    assert_eq!(found_at("API", message, &events, 1), [of(40, "n1", true)]);
}

#[test]
fn positions_nodes_and_numbers_are_parsed_from_messages() {
    assert_eq!(
        positions("n1 had 12@3 on its disk, and 4@1"),
        [(12, 3), (4, 1)]
    );
    assert_eq!(nodes("n1 and n12 lead; nobody in none"), [1, 12]);
    assert_eq!(number_after("was bound to term 5 and", "term "), Some(5));
    assert_eq!(number_after("in terms", "term "), None);
}
