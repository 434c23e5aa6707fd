//! `sisyphus migrate` on the directories that release 0.1 wrote (`tests/data/0.1.0/keep` describes them).

#![allow(
    clippy::disallowed_methods,
    reason = "the tests use processes and files"
)]

mod nodes;
mod refusals;
mod store;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::support::empty_dir;

/// Unpacks a sample into a new directory of this test.
fn unpack(archive: &str, test: &str) -> PathBuf {
    let dir = empty_dir(&format!("format-1-{test}"));
    let archive = format!(
        "{}/tests/data/0.1.0/{archive}.tar.gz",
        env!("CARGO_MANIFEST_DIR")
    );
    let unpacked = Command::new("tar")
        .args(["-xzf", &archive, "-C"])
        .arg(&dir)
        .status();
    assert!(unpacked.unwrap().success());
    dir
}

/// Returns everything below a directory: the files with their contents, and the directories.
fn files(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        }
        found.insert(path.clone(), fs::read(path).ok());
    }
    found
}

/// Runs `sisyphus migrate`, which must leave the source unchanged. Returns its output, or its error.
fn migrate(from: &Path, to: &Path) -> Result<String, String> {
    let before = files(from);
    let mut command = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
    command
        .args(["migrate", "--from"])
        .arg(from)
        .arg("--to")
        .arg(to);
    let output = command.output().unwrap();
    assert!(files(from) == before, "{} has changed", from.display());
    match output.status.code() {
        Some(0) => Ok(String::from_utf8(output.stdout).unwrap()),
        Some(1) => Err(String::from_utf8(output.stderr).unwrap()),
        _ => panic!("{output:?}"),
    }
}
