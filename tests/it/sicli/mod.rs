//! Tests of the command-line client: arguments, output, exit codes.

mod certificates;
mod contexts;
mod errors;
mod input;
mod keys;
mod shell;

use std::{
    io::{BufRead, BufReader, Write},
    process::{Command, Output, Stdio},
};

use crate::support::Cluster;

fn sicli(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_sicli"))
        .args(args)
        .env_remove("SISYPHUS_ENDPOINTS")
        .output()
        .unwrap()
}

/// Returns exit code, standard output and standard error.
fn output(result: Output) -> (Option<i32>, String, String) {
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (
        result.status.code(),
        text(result.stdout),
        text(result.stderr),
    )
}

fn history(name: &str, lines: &[&str]) -> String {
    let file = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    #[expect(clippy::disallowed_methods, reason = "the program reads a real file")]
    std::fs::write(&file, lines.join("\n") + "\n").unwrap();
    file.display().to_string()
}

/// Runs a command with this standard input.
fn with_input(command: &mut Command, input: &[u8]) -> Output {
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = command.stderr(Stdio::piped()).spawn().unwrap();
    // A program may end before it has read everything.
    let _ = process.stdin.take().unwrap().write_all(input);
    process.wait_with_output().unwrap()
}

const PUT: &str =
    r#"{"process":0,"op":0,"time_us":1,"kind":"invoke","call":"put","key":"k","value":"v"}"#;
const PUT_OK: &str = r#"{"process":0,"op":0,"time_us":2,"kind":"ok","call":"put","revision":2}"#;
const GET: &str = r#"{"process":1,"op":1,"time_us":3,"kind":"invoke","call":"get","key":"k"}"#;
const GET_NOTHING: &str =
    r#"{"process":1,"op":1,"time_us":4,"kind":"ok","call":"get","value":null}"#;

#[test]
fn the_exit_code_of_check_is_its_verdict() {
    let good = history("good.jsonl", &[PUT, PUT_OK, GET]);
    let (code, out, _) = output(sicli(&["check", &good]));
    assert_eq!(
        (code, out.trim()),
        (Some(0), "linearizable: 2 operations on 1 key")
    );

    let bad = history("bad.jsonl", &[PUT, PUT_OK, GET, GET_NOTHING]);
    let (code, out, _) = output(sicli(&["check", &bad, "--output", "json"]));
    assert_eq!(code, Some(1));
    let verdict: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert_eq!(verdict["verdict"], "violation");
    assert_eq!(verdict["violation"]["op"], 1);

    let broken = history("broken.jsonl", &[PUT, "{}"]);
    let (code, _, error) = output(sicli(&["check", &broken]));
    assert_eq!(code, Some(2));
    assert!(
        error.contains("broken.jsonl: line 2, column 1: field `kind`"),
        "{error}"
    );
    assert_eq!(output(sicli(&["check", "/nonexistent"])).0, Some(2));
    let unreadable = history("unreadable.jsonl", &["hello"]);
    assert_eq!(output(sicli(&["check", &unreadable])).0, Some(2));
}

#[test]
fn an_unreachable_endpoint_is_reported_with_a_remedy() {
    let args = ["--endpoints", "127.0.0.1:1", "--timeout", "100ms"];
    let (code, _, error) = output(sicli(&[&args[..], &["get", "k"]].concat()));
    assert_eq!(code, Some(3));
    assert!(
        error.contains("127.0.0.1:1") && error.contains("--endpoints"),
        "{error}"
    );
    assert_eq!(error.lines().count(), 1, "{error}");
    let (code, out, _) = output(sicli(&[&args[..], &["cluster", "status"]].concat()));
    assert_eq!(code, Some(3));
    assert!(out.contains("unreachable"), "{out}");
}

#[test]
fn invalid_arguments_are_usage_errors() {
    for args in [
        &["get"][..],
        &["fly"],
        &["scan", "--limit", "0"],
        &["--endpoints", "x:y", "get", "k"],
    ] {
        assert_eq!(output(sicli(args)).0, Some(2), "{args:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_written_read_listed_and_deleted() {
    let cluster = Cluster::start("sicli", 3);
    cluster.leader().await;
    let run = |args: &[&str]| output(cluster.sicli().args(args).output().unwrap());
    for (key, value) in [("a/1", "one"), ("a/2", ""), ("b", "three")] {
        assert_eq!(run(&["put", key, value]).0, Some(0));
    }
    let value = (Some(0), "one".to_owned(), String::new());
    assert_eq!(run(&["get", "a/1"]), value);
    assert_eq!(
        run(&["get", "a/2"]),
        (Some(0), String::new(), String::new())
    );
    assert_eq!(run(&["scan", "a/"]).1, "a/1\tone\na/2\t\n");
    assert_eq!(run(&["scan", "--from", "a/2", "--keys-only"]).1, "a/2\nb\n");
    assert_eq!(run(&["scan", "--limit", "1"]).1, "a/1\tone\n");
    assert_eq!(run(&["delete", "a/1"]).0, Some(0));
    let (code, _, error) = run(&["get", "a/1"]);
    assert_eq!((code, error.trim()), (Some(1), "sicli: key not found: a/1"));
    assert_eq!(run(&["delete", "a/1"]).0, Some(1));
    let (code, table, _) = run(&["cluster", "status"]);
    assert_eq!((code, table.lines().count()), (Some(0), 4), "{table}");
    assert_eq!(table.matches("leader").count(), 1, "{table}");
    assert_eq!(table.matches("follower").count(), 2, "{table}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_can_begin_in_the_past_and_continues() {
    let cluster = Cluster::start("sicli-watch", 1);
    cluster.leader().await;
    let run = |args: &[&str]| output(cluster.sicli().args(args).output().unwrap());
    for (key, value) in [("a/1", "old"), ("a/2", "one"), ("b", "other")] {
        assert_eq!(run(&["put", key, value]).0, Some(0));
    }
    let mut watch = cluster.sicli();
    let watch = watch.args(["watch", "a/", "--prefix", "--from", "3"]);
    let mut watch = watch.stdout(Stdio::piped()).spawn().unwrap();
    let mut events = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut next = || events.next().unwrap().unwrap();
    assert_eq!(next(), "put\ta/2\tone");
    assert_eq!(run(&["delete", "a/1"]).0, Some(0));
    assert_eq!(next(), "delete\ta/1");
    watch.kill().unwrap();
    watch.wait().unwrap();
    assert_eq!(run(&["compact", "5"]).0, Some(0));
    let (code, _, error) = run(&["watch", "a/1", "--from", "2"]);
    assert_eq!(code, Some(2), "{error}");
    assert!(error.contains("begin with --from 5"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_transactions_and_locks_work_from_the_command_line() {
    let cluster = Cluster::start("sicli-leases", 1);
    cluster.leader().await;
    let run = |args: &[&str]| output(cluster.sicli().args(args).output().unwrap());
    let (code, lease, error) = run(&["lease", "grant", "600"]);
    assert_eq!(code, Some(0), "{error}");
    let lease = lease.trim();
    assert_eq!(run(&["put", "--lease", lease, "a", "1"]).0, Some(0));
    let (_, shown, _) = run(&["lease", "show", lease]);
    assert!(shown.ends_with("of 600 seconds left\na\n"), "{shown}");
    assert_eq!(run(&["lease", "keep-alive", "--once", lease]).0, Some(0));
    assert_eq!(run(&["lease", "list"]).1.trim(), lease);

    let txn = |text: &str| output(with_input(cluster.sicli().arg("txn"), text.as_bytes()));
    let text = "value(\"a\") = \"1\"\n\nget a\nput b 2\n\nget b\n";
    assert_eq!(txn(text).1, "succeeded\na\t1\nstored\n");
    assert_eq!(run(&["lease", "revoke", lease]).0, Some(0));
    let (code, failed, _) = txn(text);
    assert_eq!((code, &failed[..]), (Some(1), "failed\nb\t2\n"));
    assert_eq!(run(&["lease", "show", lease]).0, Some(1));

    let holder = [
        "lock",
        "door",
        "sh",
        "-c",
        "echo $SISYPHUS_LOCK_KEY; exit 7",
    ];
    let (code, key, _) = run(&holder);
    assert!(
        code == Some(7) && key.starts_with("door/"),
        "{code:?} {key}"
    );
    assert_eq!(run(&["get", key.trim()]).0, Some(1), "the lock is released");
    assert_eq!(run(&["compact", "3"]).0, Some(0));
    assert_eq!(run(&["compact", "99"]).0, Some(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn users_may_do_what_their_roles_permit() {
    let cluster = Cluster::start("sicli-users", 3);
    cluster.leader().await;
    let run = |args: &[&str]| output(cluster.sicli().args(args).output().unwrap());
    for args in [
        &["user", "add", "root", "secret"][..],
        &["user", "grant", "root", "root"],
        &["role", "add", "orders"],
        &[
            "role",
            "grant",
            "orders",
            "readwrite",
            "orders/",
            "--prefix",
        ],
        &["user", "add", "shop", "pass:word"],
        &["user", "grant", "shop", "orders"],
        &["auth", "enable"],
    ] {
        let (code, _, error) = run(args);
        assert_eq!(code, Some(0), "{args:?}: {error}");
    }
    let shop = ["--user", "shop:pass:word"];
    assert_eq!(
        run(&[&shop[..], &["put", "orders/1", "book"]].concat()).0,
        Some(0)
    );
    let locked = run(&[&shop[..], &["lock", "orders/lock", "true"]].concat());
    assert_eq!(locked.0, Some(0), "{}", locked.2);
    let (code, _, error) = run(&[&shop[..], &["put", "other", "book"]].concat());
    assert!(
        code == Some(2) && error.contains("permission denied"),
        "{error}"
    );
    let (code, _, error) = run(&["get", "orders/1"]);
    assert!(
        code == Some(2) && error.contains("user name is empty") && error.contains("--user"),
        "{error}"
    );
    let (_, _, error) = run(&["--user", "shop:wrong", "get", "orders/1"]);
    assert!(error.contains("authentication failed"), "{error}");
    let root = ["--user", "root:secret"];
    let (_, shown, _) = run(&[&root[..], &["role", "show", "orders"]].concat());
    assert_eq!(shown, "read and write orders/ to orders0\n");
    assert_eq!(run(&[&root[..], &["auth", "disable"]].concat()).0, Some(0));
    assert_eq!(run(&["get", "orders/1"]).1, "book");
}
