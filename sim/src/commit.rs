//! The commit that is checked out, and its range of seeds.
//!
//! A campaign that starts at the first seed of its commit can be repeated on any checkout of that commit. The
//! next commit is tested with other seeds.

use std::{path::Path, process::Command};

/// The number of seeds per commit.
const SEEDS: u64 = 1_000_000;

/// The working directory.
const HERE: &str = ".";

/// Returns the first seed of the commit. Errors: the message of git.
pub fn first_seed() -> Result<u64, String> {
    let hash = git(HERE, &["rev-parse", "HEAD"])?;
    seed_of(&hash).ok_or_else(|| format!("git rev-parse HEAD: {hash:?} is not a hash"))
}

/// Returns whether no tracked file differs from the commit; false without git.
pub fn is_unchanged() -> bool {
    git(HERE, &["diff", "--quiet", "HEAD"]).is_ok()
}

/// Returns the abbreviated hash of the commit; empty without git.
pub fn short() -> String {
    short_of(Path::new(HERE))
}

/// Returns the abbreviated hash of the commit that this program was built from, if the build names it in the variable
/// `SIM_COMMIT`; otherwise that of the working directory. An image has no repository.
pub fn built() -> String {
    option_env!("SIM_COMMIT").map_or_else(short, str::to_owned)
}

/// Returns the abbreviated hash of the commit of the repository at `root`; empty without git.
pub(crate) fn short_of(root: &Path) -> String {
    git(root, &["rev-parse", "--short", "HEAD"]).unwrap_or_default()
}

/// Returns the day of a commit, such as `2026-12-31`; empty without git.
pub(crate) fn day_of(root: &Path, commit: &str) -> String {
    git(root, &["log", "-1", "--format=%cs", commit]).unwrap_or_default()
}

/// Runs git in a directory, and returns its trimmed output. Errors: the command, and the message of git.
pub(crate) fn git(root: impl AsRef<Path>, arguments: &[&str]) -> Result<String, String> {
    let told = |error: &dyn std::fmt::Display| format!("git {}: {error}", arguments.join(" "));
    let output = Command::new("git")
        .args(arguments)
        .current_dir(root)
        .output();
    let output = output.map_err(|error| told(&error))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
        false => Err(told(&String::from_utf8_lossy(&output.stderr).trim())),
    }
}

fn seed_of(hash: &str) -> Option<u64> {
    let head = u64::from_str_radix(hash.get(..10)?, 16).ok()?;
    Some(head * SEEDS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_commit_has_a_million_seeds_of_its_own() {
        assert_eq!(seed_of("00000000012345"), Some(1_000_000));
        assert_eq!(seed_of("0000000002"), Some(2_000_000));
        assert_eq!(seed_of("ffffffffffff"), Some(1_099_511_627_775_000_000));
        assert_eq!(seed_of("xyz"), None);
    }

    #[test]
    fn an_error_of_git_names_the_command() {
        let error = git(HERE, &["rev-parse", "no-such-name"]).unwrap_err();
        assert!(error.starts_with("git rev-parse no-such-name: "), "{error}");
    }
}
