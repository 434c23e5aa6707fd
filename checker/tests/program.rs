//! The program's answers about a good, a bad and an undecidable history: text, JSON, picture and exit code.

use std::{
    fs,
    io::{BufRead, BufReader, BufWriter, Write},
    path::PathBuf,
    process::{Command, Stdio},
};

use serde_json::Value;
use sisyphus_checker::{
    generate::{
        HistoryShape, WorkloadKind, WorkloadShape, correct_events, make_stale, write_workload,
    },
    history::{Event, EventKind, InitialState, Recorder},
};

const SHAPE: HistoryShape = HistoryShape {
    processes: 50,
    keys: 1,
    operations: 2_000,
    unknown_per_mille: 0,
    revisions: false,
    values: 0,
};

fn path(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name)
}

fn write_history(name: &str, events: Vec<Event>) -> PathBuf {
    let path = path(name);
    let file = BufWriter::new(fs::File::create(&path).unwrap());
    let recorder = Recorder::to_writer(file, InitialState::Absent);
    for event in events {
        let (process, op, us) = (event.process, event.op, event.time_us);
        match event.kind {
            EventKind::Invoke(call) => drop(recorder.invoke(process, us, call)),
            EventKind::Ok(outcome) => recorder.ok(process, op, us, outcome),
            EventKind::Fail(reason) => recorder.fail(process, op, us, reason),
            EventKind::Unknown(reason) => recorder.unknown(process, op, us, reason),
        }
    }
    recorder.finish().unwrap();
    path
}

fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_sisyphus-check"))
}

/// Checks a history in every output format, each time within `timeout`. Returns the text and the JSON.
fn answers(name: &str, events: Vec<Event>, timeout: &str, code: i32) -> (String, Value) {
    let history = write_history(name, events);
    let page = path(&format!("{name}.html"));
    let text = program()
        .arg(&history)
        .args(["--timeout", timeout, "--html"])
        .arg(&page)
        .output()
        .unwrap();
    assert_eq!(text.status.code(), Some(code), "{text:?}");
    let page = fs::read_to_string(page).unwrap();
    assert!(page.starts_with("<!doctype html>") && page.len() < 5_000_000);
    let json = program()
        .arg(&history)
        .args(["--timeout", timeout, "--output", "json"])
        .output()
        .unwrap();
    assert_eq!(json.status.code(), Some(code), "{json:?}");
    let json = serde_json::from_slice(&json.stdout).unwrap();
    (String::from_utf8(text.stdout).unwrap(), json)
}

#[test]
fn a_good_history() {
    let (text, json) = answers("good", correct_events(SHAPE, 1), "10s", 0);
    assert!(text.starts_with("linearizable: "), "{text}");
    assert_eq!(json["verdict"], "linearizable");
}

#[test]
fn a_bad_history() {
    let mut events = correct_events(SHAPE, 2);
    let stale = make_stale(&mut events);
    let (text, json) = answers("bad", events, "10s", 1);
    assert!(text.contains("cannot all be true"), "{text}");
    assert!(text.contains("Weaker guarantees"), "{text}");
    assert_eq!(json["verdict"], "violation");
    assert_eq!(json["violation"]["op"], stale);
}

#[test]
fn an_undecidable_history() {
    let shape = HistoryShape {
        processes: 500,
        operations: 5_000,
        unknown_per_mille: 30,
        values: 100,
        ..SHAPE
    };
    // No machine is fast enough for this.
    let (text, json) = answers("undecidable", correct_events(shape, 3), "2s", 3);
    assert!(
        text.contains("ran out of time") && text.contains("Write every value once"),
        "{text}"
    );
    assert_eq!(json["verdict"], "undecided");
}

#[test]
fn standard_input_and_errors() {
    let mut child = program()
        .arg("-")
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(b"hello").unwrap();
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(
        error.contains("-: begins with `hello`, which is no known format"),
        "{error}"
    );
    assert_eq!(
        program()
            .arg("/nonexistent")
            .output()
            .unwrap()
            .status
            .code(),
        Some(2)
    );
}

#[test]
fn the_timeout_also_ends_a_check_that_waits_for_its_input() {
    let mut child = program()
        .args(["-", "--timeout", "10ms"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let _open = child.stdin.take();
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(3));
    assert_eq!(
        output.stdout,
        b"undecided: the check ran out of time; use a greater --timeout\n"
    );
}

#[test]
fn the_memory_also_bounds_a_method() {
    let shape = WorkloadShape {
        workload: WorkloadKind::ListAppend,
        operations: 100_000,
        clients: 10,
        unknown_per_mille: 50,
        has_mistake: false,
    };
    let mut history = Vec::new();
    write_workload(shape, 1, &mut history).unwrap();
    fs::write(path("large"), history).unwrap();
    let output = program()
        .arg(path("large"))
        .args(["--memory", "60M"])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert_eq!(
        output.stdout,
        b"undecided: the check ran out of memory; use a greater --memory\n"
    );
}

#[test]
fn a_violation_is_printed_before_anything_optional() {
    let mut events = correct_events(SHAPE, 2);
    make_stale(&mut events);
    // Nobody reads this pipe, so the page is never written, and the hints never come.
    let page = path("blocked.html");
    let _ = fs::remove_file(&page);
    assert!(
        Command::new("mkfifo")
            .arg(&page)
            .status()
            .unwrap()
            .success()
    );
    let mut child = program()
        .arg(write_history("prompt", events))
        .arg("--html")
        .arg(&page)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap())
        .read_line(&mut line)
        .unwrap();
    assert!(line.starts_with("NOT linearizable"), "{line}");
    assert_eq!(child.try_wait().unwrap(), None);
    child.kill().unwrap();
    child.wait().unwrap();
}

#[test]
fn the_page_never_replaces_the_history() {
    let history = write_history("own-page", correct_events(SHAPE, 1));
    let before = fs::read(&history).unwrap();
    let link = path("own-page-link");
    let _ = fs::remove_file(&link);
    fs::hard_link(&history, &link).unwrap();
    for page in [path("../tmp/own-page"), link] {
        let output = program().arg(&history).arg("--html").arg(page).output();
        let output = output.unwrap();
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("name another file"));
        assert_eq!(fs::read(&history).unwrap(), before);
    }
}
