//! Reports of short, hand-written traces: a deposed leader returns a stale read, and a request is applied twice.

use serde_json::{Value, json};
use sisyphus_checker::history::{Call, Event, Outcome, Recorder, Seen};

use super::{
    data::{FinishedRun, ReportData, ReportedPlan, collect},
    evidence::KeyEvent,
    html::render,
    lanes::LaneState,
};
use crate::plan::Plan;

/// The lines of a trace.
#[derive(Default)]
struct Trace {
    lines: Vec<String>,
}

impl Trace {
    fn add(&mut self, us: u64, source: &str, event: &str, detail: Value) {
        let line = json!({ "us": us, "source": source, "event": event, "detail": detail });
        self.lines.push(line.to_string());
    }

    fn heartbeat(&mut self, us: u64, from: u64, to: u64, arrives: Option<u64>) {
        let text = format!("n{from}→n{to} term 1: heartbeat {us} commit 1");
        let message =
            json!({ "from": from, "to": to, "term": 1, "kind": "heartbeat", "text": text });
        self.add(us, &format!("n{from}"), "sent", message.clone());
        if let Some(us) = arrives {
            self.add(us, &format!("n{to}"), "received", message);
        }
    }
}

/// n1 leads term 1 and is partitioned, n2 becomes leader of term 2 and accepts a write, and n1 returns a read without it.
fn deposed_leader() -> (Vec<String>, Vec<Event>) {
    let mut trace = Trace::default();
    let recorder = Recorder::in_memory();
    for node in ["n1", "n2", "n3"] {
        let empty = json!({ "term": 0, "vote": null, "last": [0, 0], "at": [0, 0], "hash": "0", "text": "nothing" });
        trace.add(100, node, "restored", empty);
    }
    trace.add(
        1_000,
        "n1",
        "leader",
        json!({ "term": 1, "text": "leads term 1" }),
    );
    trace.heartbeat(1_100, 1, 2, Some(2_000));
    put(&mut trace, &recorder, 1, (2_000, 4_000), "old", 2);
    let cut = json!({ "kind": "partition", "cut": { "shape": "split", "side": "leader" } });
    trace.add(
        5_000,
        "world",
        "fault",
        json!({ "place": 0, "nodes": [1], "what": cut.clone() }),
    );
    trace.heartbeat(5_500, 1, 2, None);
    trace.add(
        8_000,
        "n2",
        "leader",
        json!({ "term": 2, "text": "leads term 2" }),
    );
    put(&mut trace, &recorder, 2, (9_000, 12_000), "new", 3);
    stale_read(&mut trace, &recorder);
    trace.add(
        16_000,
        "world",
        "fault-ended",
        json!({ "place": 0, "nodes": [1], "what": cut }),
    );
    trace.add(
        20_000,
        "world",
        "violation",
        json!({ "oracle": "LIN", "what": "NOT linearizable" }),
    );
    (trace.lines, recorder.events())
}

fn put(
    trace: &mut Trace,
    recorder: &Recorder,
    node: u64,
    (from, to): (u64, u64),
    value: &str,
    revision: u64,
) {
    let call = Call::Put {
        key: "k".into(),
        value: value.to_owned().into(),
    };
    let text = call.to_string();
    let op = recorder.invoke(1, from, call);
    trace.add(from, "c1", "invoked", json!({ "op": op, "text": text }));
    trace.add(
        from,
        "c1",
        "request-sent",
        json!({ "node": node, "request": "ab#1", "text": "to it" }),
    );
    let revision = Some(revision);
    recorder.ok(1, op, to, Outcome::Put { revision });
    trace.add(
        to,
        "c1",
        "response-received",
        json!({ "node": node, "text": "from it: done" }),
    );
    trace.add(to, "c1", "done", json!({ "op": op, "text": "done" }));
}

fn stale_read(trace: &mut Trace, recorder: &Recorder) {
    let op = recorder.invoke(2, 13_000, Call::Get { key: "k".into() });
    trace.add(
        13_000,
        "c2",
        "invoked",
        json!({ "op": op, "text": "get \"k\"" }),
    );
    trace.add(
        13_000,
        "c2",
        "request-sent",
        json!({ "node": 1, "request": null, "text": "to n1" }),
    );
    let seen = Some(Seen {
        value: "old".into(),
        mod_revision: Some(2),
    });
    let revision = Some(2);
    recorder.ok(2, op, 15_000, Outcome::Get { seen, revision });
    trace.add(
        15_000,
        "c2",
        "response-received",
        json!({ "node": 1, "text": "from n1: \"old\"" }),
    );
    trace.add(
        15_000,
        "c2",
        "done",
        json!({ "op": op, "text": "\"old\" </script>" }),
    );
}

fn report() -> ReportData {
    let (lines, history) = deposed_leader();
    let plan = Plan {
        nodes: 3,
        ..Plan::draw(1)
    };
    let run = FinishedRun {
        plan: ReportedPlan::Cluster(&plan),
        lines: &lines,
        history: &history,
        violation: Some(("LIN", "NOT linearizable")),
        name: "1",
    };
    collect(&run)
}

#[test]
fn the_two_contradicting_responses_are_named_with_the_node_that_sent_the_wrong_one() {
    let page = report();
    let contradicting: Vec<&KeyEvent> = page
        .result
        .key_events
        .iter()
        .filter(|event| event.contradicts)
        .collect();
    assert_eq!(contradicting.len(), 2);
    assert!(contradicting[0].text.contains("\"new\"") && contradicting[0].us == 12_000);
    assert!(
        contradicting[1].text.contains("no linearization explains")
            && contradicting[1].us == 15_000
    );
    let why = page
        .result
        .key_events
        .iter()
        .find(|event| event.lane == "n2");
    let why = &why.expect("the new leader is shown").text;
    assert!(
        why.contains("n2 becomes leader of term 2")
            && why.contains("n1, which sent the response, was leader in term 1")
    );
    assert_eq!(page.result.us, 15_000);
}

#[test]
fn roles_faults_messages_and_points_are_on_the_page() {
    let page = report();
    let roles = |node: usize| {
        page.lanes[node]
            .spans
            .iter()
            .map(|span| (span.state, span.term))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        roles(0),
        [
            (LaneState::Starting, 0),
            (LaneState::Follower, 0),
            (LaneState::Leader, 1)
        ]
    );
    assert_eq!(
        roles(1),
        [
            (LaneState::Starting, 0),
            (LaneState::Follower, 0),
            (LaneState::Follower, 1),
            (LaneState::Leader, 2)
        ]
    );
    assert_eq!(
        (page.injected[0].from, page.injected[0].to),
        (5_000, 16_000)
    );
    assert_eq!(page.injected[0].name, "partition");
    let arrivals: Vec<i64> = page.messages.iter().map(|message| message.3).collect();
    assert_eq!(arrivals, [2_000, -1]);
    let points: Vec<_> = page
        .operations
        .iter()
        .map(|op| (op.linearization_us, op.illegal))
        .collect();
    assert_eq!(
        points,
        [(Some(2_000), false), (Some(9_000), false), (None, true)]
    );
}

#[test]
fn the_sequence_is_chronological_and_contains_the_key_events() {
    let page = report();
    let sequence = &page.result.sequence;
    assert!(sequence.is_sorted_by_key(|step| step.us));
    let numbers: Vec<usize> = sequence
        .iter()
        .map(|step| step.key_event)
        .filter(|number| *number > 0)
        .collect();
    assert_eq!(
        numbers,
        (1..=page.result.key_events.len()).collect::<Vec<_>>()
    );
    assert!(
        sequence
            .iter()
            .any(|step| step.kind == "fault" && step.us == 5_000)
    );
}

#[test]
fn a_page_is_complete_and_trace_data_does_not_become_markup() {
    let html = render(&report());
    assert!(html.len() < 200_000, "{} bytes", html.len());
    assert_eq!(html.matches("</script>").count(), 2);
    assert!(!html.contains("{{"));
    for part in [
        "Seed",
        "cargo sim replay 1",
        "cargo sim shrink 1",
        "--likelihood",
    ] {
        assert!(html.contains(part), "{part}");
    }
}

#[test]
fn a_passed_run_without_a_trace_has_a_report() {
    let plan = Plan::draw(2);
    let run = FinishedRun {
        plan: ReportedPlan::Cluster(&plan),
        lines: &[],
        history: &[],
        violation: None,
        name: "2",
    };
    let page = collect(&run);
    assert!(!page.result.failed && page.result.key_events.is_empty());
    assert!(render(&page).contains("passed"));
}

/// A put is sent twice with one request id and applied twice: a read in between returns it at another revision than
/// the final response reports.
fn applied_twice() -> (Vec<String>, Vec<Event>) {
    let mut trace = Trace::default();
    let recorder = Recorder::in_memory();
    let call: Call = Call::Put {
        key: "k".into(),
        value: "v".into(),
    };
    let (key, text) = (call.key().clone(), call.to_string());
    let op = recorder.invoke(1, 1_000, call);
    let applied = |index: u64| json!({ "at": [index, 1], "hash": "0", "request": "ab#1", "text": "put k = v" });
    trace.add(1_000, "c1", "invoked", json!({ "op": op, "text": text }));
    for (from, index, response) in [(1_000, 7, "unknown"), (4_000, 8, "done")] {
        let request = json!({ "node": 1, "request": "ab#1", "text": "to n1" });
        trace.add(from, "c1", "request-sent", request);
        trace.add(from + 500, "n1", "applied", applied(index));
        trace.add(
            from + 900,
            "c1",
            "response-received",
            json!({ "node": 1, "text": response }),
        );
    }
    let read = recorder.invoke(2, 2_000, Call::Get { key });
    let seen = Some(Seen {
        value: "v".into(),
        mod_revision: Some(2),
    });
    let revision = Some(2);
    recorder.ok(2, read, 3_000, Outcome::Get { seen, revision });
    recorder.ok(1, op, 5_000, Outcome::Put { revision: Some(3) });
    trace.add(5_000, "c1", "done", json!({ "op": op, "text": "done" }));
    trace.add(
        9_000,
        "world",
        "violation",
        json!({ "oracle": "LIN", "what": "wrong" }),
    );
    (trace.lines, recorder.events())
}

#[test]
fn both_applications_of_a_request_are_shown() {
    let (lines, history) = applied_twice();
    let run = FinishedRun {
        plan: ReportedPlan::Cluster(&Plan::draw(1)),
        lines: &lines,
        history: &history,
        violation: Some(("LIN", "wrong")),
        name: "1",
    };
    let key_events = collect(&run).result.key_events;
    let contradicting: Vec<u64> = key_events
        .iter()
        .filter(|e| e.contradicts)
        .map(|e| e.us)
        .collect();
    assert_eq!(contradicting, [3_000, 5_000]);
    let twice = key_events
        .iter()
        .filter(|e| e.text.contains("n1 applies request ab#1"));
    assert_eq!(twice.map(|e| e.us).collect::<Vec<_>>(), [1_500, 4_500]);
}
