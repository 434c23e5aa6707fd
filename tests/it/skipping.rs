//! A test that lacks a tool is skipped visibly, or fails in CI. These tests run a real one on a machine without programs.

use std::process::Command;

/// A test that needs etcd, and looks for it first.
const TEST: &str = "etcd::random_requests::random_requests_are_answered_as_by_etcd";

/// Runs `TEST` with captured output, as `cargo test` does. Returns true if it has passed, and all that a user sees.
fn run_without_tools(ci: Option<&str>) -> (bool, String) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", TEST, "--test-threads=2"]);
    command.env("PATH", "/nonexistent");
    command.env_remove("RUST_TEST_NOCAPTURE").env_remove("CI");
    let output = command.envs(ci.map(|ci| ("CI", ci))).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(text.contains("running 1 test"), "{text}");
    (output.status.success(), text)
}

#[test]
fn a_test_without_its_tool_passes_and_says_that_it_was_skipped() {
    for ci in [None, Some("")] {
        let (has_passed, text) = run_without_tools(ci);
        let note = format!("SKIPPED {TEST}: etcd is not installed");
        assert!(has_passed && text.contains(&note), "{text}");
        assert!(text.contains("apt-get install etcd-server"), "{text}");
    }
}

#[test]
fn a_test_without_its_tool_fails_in_ci_and_names_the_remedy() {
    let (has_passed, text) = run_without_tools(Some("true"));
    assert!(!has_passed && !text.contains("SKIPPED"), "{text}");
    assert!(text.contains("etcd is not installed"), "{text}");
    assert!(text.contains("apt-get install etcd-server"), "{text}");
}
