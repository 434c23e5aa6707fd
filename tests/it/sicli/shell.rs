//! Tests of what `sicli` offers to people: the shell, an editor, statistics, completions, progress bars.

#![expect(clippy::disallowed_methods, reason = "the programs use real files")]

use std::{
    fs,
    io::{Read, Write},
    path::Path,
    process::{Command, Stdio},
};

use crate::{
    sicli::{output, with_input},
    support::{Cluster, needs},
};

#[tokio::test(flavor = "multi_thread")]
async fn the_shell_executes_the_commands_of_a_pipe() {
    let cluster = Cluster::start("sicli-shell", 1);
    cluster.leader().await;
    let shell = |input: &str| output(with_input(cluster.sicli().arg("repl"), input.as_bytes()));
    let original =
        "PUT greeting 'hello world'\nGET greeting\nDELETE greeting\nSTATS\nQUIT\nPUT late 1\n";
    let (code, out, error) = shell(original);
    assert_eq!((code, &error[..]), (Some(0), ""), "{out}");
    let lines: Vec<&str> = out.lines().collect();
    assert_eq!(lines.len(), 5, "{out}");
    assert!(lines[0].starts_with("stored at revision "), "{out}");
    assert_eq!(lines[1], "hello world");
    assert!(lines[2].starts_with("deleted at revision "), "{out}");
    assert!(lines[3].contains("memtable_size") && lines[4].starts_with(cluster.address(0)));

    // An error does not end the shell; the first one is its exit code.
    let (code, out, error) = shell("# a comment\n\nget late\nfly\nput a 1\nget a\n");
    assert_eq!(code, Some(1), "{error}");
    assert!(error.contains("not found: late") && error.contains("fly"));
    assert_eq!(out.lines().count(), 2, "{out}");
    assert!(out.ends_with("\n1\n"), "{out}");
    let (code, out, _) = shell("help put");
    assert!(code == Some(0) && out.contains("--lease"), "{out}");
}

/// Returns true if [`on_terminal`] works here. Otherwise the test is skipped.
pub fn has_terminal() -> bool {
    needs::linux("the `script` of util-linux") && needs::tool(&needs::SCRIPT).is_some()
}

/// Returns a command line that executes a script on a terminal of its own, for a minute at most.
pub fn on_terminal(script: &str, state: &Path) -> Command {
    let mut command = Command::new("timeout");
    command.args(["60", "script", "-qec", script, "/dev/null"]);
    command.env("XDG_STATE_HOME", state).env("TERM", "xterm");
    command
}

/// Reads until a text has arrived.
fn await_text(output: &mut impl Read, text: &str) {
    let mut seen = Vec::new();
    while !seen.ends_with(text.as_bytes()) {
        let mut next = [0];
        let length = output.read(&mut next).unwrap();
        let before = String::from_utf8_lossy(&seen);
        assert_eq!(length, 1, "the end instead of {text:?}: {before}");
        seen.extend(next);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn passwords_are_asked_for_and_not_shown() {
    if !has_terminal() {
        return;
    }
    let cluster = Cluster::start("sicli-passwords", 1);
    cluster.leader().await;
    let sicli = format!(
        "{} --endpoints {}",
        env!("CARGO_BIN_EXE_sicli"),
        cluster.address(0)
    );
    let script = format!(
        "{sicli} user add root && {sicli} user grant root root && {sicli} auth enable && {sicli} --user root put k v </dev/null"
    );
    let mut terminal = on_terminal(&script, cluster.dir());
    let terminal = terminal.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut terminal = terminal.spawn().unwrap();
    let mut keys = terminal.stdin.take().unwrap();
    let mut screen = terminal.stdout.take().unwrap();
    for question in ["New password: ", "The same again: ", "Password of root: "] {
        await_text(&mut screen, question);
        keys.write_all(b"sesame\r").unwrap();
    }
    let mut rest = String::new();
    screen.read_to_string(&mut rest).unwrap();
    assert!(
        rest.contains("stored at") && !rest.contains("sesame"),
        "{rest}"
    );
    assert!(terminal.wait().unwrap().success());
}

#[tokio::test(flavor = "multi_thread")]
async fn both_lines_of_a_new_password_can_be_pasted_at_once() {
    if !has_terminal() {
        return;
    }
    let cluster = Cluster::start("sicli-pasted", 1);
    cluster.leader().await;
    let sicli = env!("CARGO_BIN_EXE_sicli");
    let script = format!("{sicli} --endpoints {} user add ann", cluster.address(0));
    let mut terminal = on_terminal(&script, cluster.dir());
    let terminal = terminal.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut terminal = terminal.spawn().unwrap();
    let mut keys = terminal.stdin.take().unwrap();
    let mut screen = terminal.stdout.take().unwrap();
    await_text(&mut screen, "New password: ");
    keys.write_all(b"sesame\rsesame\r").unwrap();
    await_text(&mut screen, "The same again: ");
    assert!(terminal.wait().unwrap().success());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_shell_completes_commands_and_keeps_a_history_without_passwords() {
    if !has_terminal() {
        return;
    }
    let cluster = Cluster::start("sicli-terminal", 1);
    cluster.leader().await;
    let (sicli, state) = (env!("CARGO_BIN_EXE_sicli"), cluster.dir().join("state"));
    let script = format!("{sicli} --endpoints {} repl", cluster.address(0));
    let mut terminal = on_terminal(&script, &state);
    let terminal = terminal.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut terminal = terminal.spawn().unwrap();
    let mut keys = terminal.stdin.take().unwrap();
    let mut screen = terminal.stdout.take().unwrap();
    for (typed, expected) in [
        ("pu\tgreeting hello\r", "stored at revision 2\r\n"),
        // Several lines, in the way in which terminals mark a pasted text.
        (
            "\x1b[200~user add ann secret\nget greeting\x1b[201~\r",
            "\nhello\r\n",
        ),
        // The key for the line before.
        ("\x1b[A\r", "\nhello\r\n"),
        ("quit\r", "quit"),
    ] {
        await_text(&mut screen, "sisyphus> ");
        keys.write_all(typed.as_bytes()).unwrap();
        await_text(&mut screen, expected);
    }
    assert!(terminal.wait().unwrap().success());
    let history = fs::read_to_string(state.join("sicli/history")).unwrap();
    let lines: Vec<&str> = history.lines().skip(1).collect();
    assert_eq!(lines[..2], ["put greeting hello", "get greeting"]);
    assert!(!history.contains("secret"), "{history}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_progress_bar_is_drawn_in_the_foreground_only() {
    if !has_terminal() {
        return;
    }
    let cluster = Cluster::start("sicli-progress", 1);
    cluster.leader().await;
    let (sicli, address) = (env!("CARGO_BIN_EXE_sicli"), cluster.address(0));
    let load = format!("{sicli} --endpoints {address} workload --clients 1 --duration 1s");
    for (script, is_drawn) in [
        (format!("bash -c 'set -m; {load}'"), true),
        (format!("bash -c 'set -m; {load} & wait'"), false),
    ] {
        let mut terminal = on_terminal(&script, cluster.dir());
        let (code, out, _) = output(terminal.stdin(Stdio::null()).output().unwrap());
        assert_eq!(code, Some(0), "{out}");
        assert_eq!(out.contains('█'), is_drawn, "{script}: {out}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_is_changed_in_an_editor_unless_another_client_was_faster() {
    let cluster = Cluster::start("sicli-edit", 1);
    cluster.leader().await;
    let run = |args: &[&str]| output(cluster.sicli().args(args).output().unwrap());
    let edit = |editor: &str| {
        let mut sicli = cluster.sicli();
        let sicli = sicli.args(["edit", "greeting"]).env_remove("VISUAL");
        let sicli = sicli.env("EDITOR", editor).env("TMPDIR", cluster.dir());
        output(sicli.output().unwrap())
    };
    let texts = || {
        let files = fs::read_dir(cluster.dir())
            .unwrap()
            .map(|file| file.unwrap().path());
        let left = files.filter(|file| file.to_string_lossy().contains("sicli-edit-"));
        left.map(|file| fs::read_to_string(file).unwrap())
            .collect::<Vec<_>>()
    };
    assert_eq!(run(&["put", "greeting", "hello"]).0, Some(0));
    let script = cluster.dir().join("editor");
    let editor = format!("sh {}", script.display());
    // The editor ends the last line, and the value had no newline.
    let text = "text=$(sed s/hello/world/ \"$1\")\necho \"$text\" >\"$1\"\n";
    fs::write(&script, text).unwrap();
    let (code, out, error) = edit(&editor);
    assert_eq!(code, Some(0), "{error}");
    assert!(out.starts_with("stored at revision "), "{out}");
    assert_eq!(run(&["get", "greeting"]).1, "world");
    assert_eq!(edit("true").1, "not changed\n");
    assert_eq!(texts(), Vec::<String>::new());

    let (sicli, address) = (env!("CARGO_BIN_EXE_sicli"), cluster.address(0));
    let text = format!("{sicli} --endpoints {address} put greeting theirs\nprintf mine >\"$1\"\n");
    fs::write(&script, text).unwrap();
    let (code, _, error) = edit(&editor);
    assert_eq!(code, Some(1), "{error}");
    assert!(error.contains("another client") && error.contains("your text is in"));
    assert_eq!(run(&["get", "greeting"]).1, "theirs");
    assert_eq!(texts(), ["mine"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_passes_through_a_pipe_unchanged() {
    let cluster = Cluster::start("sicli-pipe", 1);
    cluster.leader().await;
    for value in [&b"\xff\0 binary\n\n"[..], b"", b"no newline"] {
        let stored = with_input(cluster.sicli().args(["put", "k"]), value);
        assert!(stored.status.success(), "{stored:?}");
        let got = cluster.sicli().args(["get", "k"]).output().unwrap();
        assert_eq!(got.stdout, value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_report_their_figures_and_their_configuration() {
    let mut cluster = Cluster::start_with("sicli-inspect", 1, &["--limit", "cache_bytes=12345678"]);
    cluster.leader().await;
    let run = |args: &[&str]| output(cluster.sicli().args(args).output().unwrap());
    assert_eq!(run(&["put", "k", "v"]).0, Some(0));
    let (code, out, error) = run(&["stats", "--output", "json"]);
    assert_eq!(code, Some(0), "{error}");
    let stats: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert_eq!(stats[0]["revision"], 2, "{out}");
    assert!(
        stats[0]["storage"]["memtable_size"].as_u64() > Some(0),
        "{out}"
    );
    let (_, out, _) = run(&["metrics", "raft_current_term"]);
    assert!(out.lines().count() > 0, "{out}");
    assert!(
        out.lines().all(|line| line.contains("raft_current_term")),
        "{out}"
    );

    // The configuration can be used as a file.
    let (code, config, error) = run(&["config", "show"]);
    assert_eq!(code, Some(0), "{error}");
    assert!(config.contains("cache_bytes = 12345678"), "{config}");
    let file = cluster.dir().join("sisyphus.toml");
    fs::write(&file, &config).unwrap();
    cluster.kill(0);
    let mut server = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
    let server = server.arg("serve").arg("--config").arg(&file);
    let server = server.stdout(Stdio::null()).stderr(Stdio::null());
    let mut server = server.spawn().unwrap();
    let (_, value, error) = output(
        cluster
            .sicli()
            .args(["--timeout", "30s", "get", "k"])
            .output()
            .unwrap(),
    );
    let (_, again, _) = output(cluster.sicli().args(["config", "show"]).output().unwrap());
    server.kill().unwrap();
    server.wait().unwrap();
    assert_eq!((&value[..], &error[..]), ("v", ""));
    assert_eq!(again, config);
}

#[test]
fn a_shell_loads_the_completions() {
    // The old bash of macOS cannot `source` a pipe.
    let script = "eval \"$(\"$0\" completions bash)\" && complete -p sicli";
    let mut bash = Command::new("bash");
    let bash = bash.args(["-c", script, env!("CARGO_BIN_EXE_sicli")]);
    let (code, out, error) = output(bash.output().unwrap());
    assert_eq!(code, Some(0), "{error}");
    assert!(out.contains("_sicli"), "{out}");
}
