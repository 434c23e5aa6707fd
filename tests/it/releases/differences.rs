//! The exceptions to the promise: `docs/support.md` lists them, with the limits that the programs enforce.

#![expect(
    clippy::disallowed_methods,
    reason = "tests start processes and write files"
)]

use std::{fs, process::Command};

use crate::api::{
    client::send,
    node::{SingleNode, TempDir},
};

/// Asserts that the differences from a release mention something.
#[track_caller]
fn assert_listed(release: &str, words: &str) {
    let page = include_str!("../../../docs/support.md");
    let heading = format!("Differences from {release}");
    let section = page.split("\n## ").find(|it| it.starts_with(&heading));
    assert!(section.unwrap().contains(words), "{words} is not listed");
}

#[test]
fn a_configuration_file_has_the_listed_limit() {
    assert_listed("0.3", "A configuration file may have 1 MiB");
    let dir = TempDir::new();
    let file = dir.path().join("sisyphus.toml");
    let settings = "node = 1\nmembers = [{ id = 1, peer = '127.0.0.1:1', client = '127.0.0.1:2' }]";
    for (bytes, code) in [(1 << 20, 0), ((1 << 20) + 1, 2)] {
        let padding = " ".repeat(bytes - settings.len());
        fs::write(&file, format!("{settings}{padding}")).unwrap();
        let mut serve = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
        serve.args(["serve", "--check", "--config"]).arg(&file);
        let checked = serve.current_dir(dir.path()).output().unwrap();
        assert_eq!(checked.status.code(), Some(code), "{checked:?}");
    }
}

#[tokio::test]
async fn a_url_has_the_listed_limit() {
    assert_listed("0.3", "more than 256 parameters");
    let node = SingleNode::start().await;
    for (count, status) in [(256, 200), (257, 400)] {
        let request = format!("GET /put?key=k&val=v{}", "&unknown".repeat(count - 2));
        let response = send(node.addresses.client, &request, &[], b"").await;
        assert_eq!(response.status, status, "{}", response.text());
    }
}

#[test]
fn the_changes_for_operators_are_listed() {
    for words in ["`memory.high`", "`etcd_server_has_leader`", "BuildKit"] {
        assert_listed("0.3", words);
    }
    for words in [
        "`NOSPACE`",
        "two voters",
        "backup",
        "without a report",
        "lag_entries",
    ] {
        assert_listed("0.4", words);
    }
}
