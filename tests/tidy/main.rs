//! The project's rules that a program can check: layers, dependencies, file lengths, wording. A rule
//! that is repeated in reviews belongs here.

#![expect(clippy::disallowed_methods, reason = "the rules are about files")]

mod bounds;
mod errors;
mod layers;
mod links;
mod manifests;
mod routes;
mod wording;
mod workspace;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// The most lines of a file. Lower it when the longest file becomes shorter.
const LINES_MAX: usize = 450;

/// Files that may use tokio directly: the environment interfaces, and what is compiled for production only.
const TOKIO: [&str; 8] = [
    "src/env/",
    "src/facade/env.rs",
    "src/rpc/peers/",
    "src/rpc/tls/",
    "src/server/connections/",
    "src/server/listen",
    "src/server/server.rs",
    "src/cli/",
];

/// The only unsafe code: the arena and the skip list, and the allocator that tests their allocations.
const UNSAFE: [&str; 2] = ["src/lsm/memtable/", "tests/fixtures/allocator.rs"];

/// Calls and paths that macOS lacks, or that mean something else there.
const LINUX_ONLY: [&str; 8] = [
    "\"/proc/",
    "Advice::Linux",
    "TMPFILE",
    "fadvise",
    "fallocate",
    "setpriority",
    "sysinfo",
    "target_os",
];

/// Words that no source file may contain, with the remedy.
const BANNED: [(&str, &str); 7] = [
    ("todo!(", "finish it, or list it in mod.rs as left out"),
    ("TODO", "finish it, or list it in mod.rs as left out"),
    ("FIXME", "fix it"),
    ("dbg!(", "use tracing"),
    ("#[ignore", "fix the test or delete it"),
    ("unbounded_channel", "every queue has a bound"),
    (
        "process::exit",
        "return an exit code, so that destructors run",
    ),
];

fn root() -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap().to_owned()
}

/// Reads all Rust files below some folders. Returns their texts by their paths from the root.
fn sources(dirs: &[&str]) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut open: Vec<PathBuf> = dirs.iter().map(|dir| root().join(dir)).collect();
    while let Some(path) = open.pop() {
        if path.is_dir() {
            open.extend(
                std::fs::read_dir(&path)
                    .unwrap()
                    .map(|entry| entry.unwrap().path()),
            );
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let name = path
                .strip_prefix(root())
                .unwrap()
                .to_string_lossy()
                .into_owned();
            found.insert(name, std::fs::read_to_string(&path).unwrap());
        }
    }
    assert!(!found.is_empty(), "no sources in {dirs:?}");
    found
}

/// Panics with the rule and one line for each breach, if there are any.
fn none(breaches: &[String], rule: &str) {
    assert!(breaches.is_empty(), "{rule}:\n  {}", breaches.join("\n  "));
}

/// Returns the code of a file without its comments, which may mention anything.
fn code(text: &str) -> String {
    let lines = text
        .lines()
        .map(|line| match line.trim_start().starts_with("//") {
            true => "",
            false => line.split(" // ").next().unwrap_or_default(),
        });
    lines.collect::<Vec<_>>().join("\n")
}

/// Reads the page on the architecture.
fn overview() -> String {
    std::fs::read_to_string(root().join("docs/architecture.md")).unwrap()
}

/// Returns the spans of code in Markdown.
fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

#[test]
fn every_path_in_the_overview_exists() {
    let overview = overview();
    let paths: Vec<&str> = code_spans(&overview)
        .filter(|span| span.contains('/') && !span.contains(char::is_whitespace))
        .collect();
    assert!(paths.len() > 20, "the overview names the file of each step");
    let missing = paths.iter().filter(|path| !root().join(path).exists());
    none(
        &missing.map(ToString::to_string).collect::<Vec<_>>(),
        "docs/architecture.md names existing files",
    );
}

#[test]
fn files_have_few_lines() {
    let long = sources(&["src", "checker", "client", "proto", "sim", "tests"])
        .into_iter()
        .map(|(file, text)| (file, text.lines().count()))
        .filter(|(_, lines)| *lines > LINES_MAX)
        .map(|(file, lines)| format!("{file}: {lines} lines"));
    none(
        &long.collect::<Vec<_>>(),
        &format!("a file has at most {LINES_MAX} lines: split it"),
    );
}

#[test]
fn each_role_is_named_in_one_place() {
    let homes = [
        ("ShardRole::", vec!["src/machine/sharding/"]),
        // The task that takes a node from one phase to the next.
        (
            "ShardPhase::",
            vec!["src/machine/sharding/", "src/node/sharding/split.rs"],
        ),
        ("Duties::", vec!["src/node/replica/duties.rs"]),
    ];
    let mut breaches = Vec::new();
    for (file, text) in sources(&["src"]) {
        for (name, homes) in &homes {
            let is_at_home = homes.iter().any(|home| file.starts_with(home));
            let is_variant = |rest: &str| rest.starts_with(char::is_uppercase);
            if !is_at_home && code(&text).split(name).skip(1).any(is_variant) {
                breaches.push(format!("{file}: {name}"));
            }
        }
    }
    none(&breaches, "other code asks for what follows from a role");
}

#[test]
fn only_the_replica_loop_has_all_components_of_a_replica() {
    let extending = sources(&["src"])
        .into_iter()
        .filter(|(file, text)| file.contains("node/replica/") && text.contains("impl Replica {"))
        .map(|(file, _)| file)
        .filter(|file| !file.ends_with("replica/mod.rs"));
    none(
        &extending.collect::<Vec<_>>(),
        "a subject of a replica is a component with its own state, which acts through the group",
    );
}

#[test]
fn every_folder_documents_its_design() {
    let undocumented = sources(&["src", "checker", "client", "proto", "sim"])
        .into_iter()
        .filter(|(file, _)| file.ends_with("/mod.rs") && !file.ends_with("/tests/mod.rs"))
        .filter(|(_, text)| {
            text.lines()
                .take_while(|line| line.starts_with("//!"))
                .count()
                < 3
        })
        .map(|(file, _)| file);
    none(
        &undocumented.collect::<Vec<_>>(),
        "mod.rs begins with the design of its folder, in three lines or more",
    );
}

#[test]
fn every_file_begins_with_a_summary() {
    let undocumented = sources(&["src", "checker", "client", "proto", "sim", "tests"])
        .into_iter()
        .filter(|(file, text)| !text.starts_with("//!") && !file.ends_with("/tests.rs"))
        .map(|(file, _)| file);
    none(
        &undocumented.collect::<Vec<_>>(),
        "a file begins with a sentence about its content",
    );
}

#[test]
fn no_file_contains_a_banned_word() {
    let mut breaches = Vec::new();
    for (file, text) in sources(&["src", "checker", "client", "proto", "sim", "tests"]) {
        if file.starts_with("tests/tidy/") {
            continue;
        }
        for (word, instead) in BANNED {
            for (at, _) in text
                .lines()
                .enumerate()
                .filter(|(_, line)| line.contains(word))
            {
                breaches.push(format!("{file}:{}: {word} — {instead}", at + 1));
            }
        }
    }
    none(&breaches, "banned words");
}

#[test]
fn the_simulation_feature_selects_whole_modules_only() {
    let mut breaches = Vec::new();
    for (file, text) in sources(&["src", "client/src"]) {
        let lines: Vec<&str> = text.lines().collect();
        for (at, line) in lines.iter().enumerate() {
            let place = format!("{file}:{}", at + 1);
            if line.contains("cfg(") && line.contains("madsim") {
                breaches.push(format!(
                    "{place}: cfg(madsim) is set in both builds: use the feature"
                ));
            }
            if line.contains("feature = \"simulated\"") && !select_a_module(&lines[at..]) {
                breaches.push(format!("{place}: the feature may select modules only"));
            }
        }
    }
    none(
        &breaches,
        "production and simulation compile the same source",
    );
}

/// Returns true if the attributes at the beginning of `lines` belong to a `mod` or `use` item.
fn select_a_module(lines: &[&str]) -> bool {
    let item = lines
        .iter()
        .find(|line| !line.trim_start().starts_with("#["));
    item.is_some_and(|line| {
        let line = line.trim_start();
        let line = line.strip_prefix("pub ").unwrap_or(line);
        let line = line.strip_prefix("pub(crate) ").unwrap_or(line);
        line.starts_with("mod ") || line.starts_with("use ")
    })
}

#[test]
fn tokio_is_used_through_env_only() {
    let mut breaches = Vec::new();
    for (file, text) in sources(&["src", "client/src"]) {
        let free = TOKIO.iter().any(|place| file.starts_with(place)) || file.ends_with("tests.rs");
        let code = code(&text).replace("#[tokio::test]", "");
        if !free && code.contains("tokio::") {
            breaches.push(format!("{file}: use env::task"));
        }
        let raw = code.matches("select! {").count();
        let biased = code
            .split("select! {")
            .skip(1)
            .filter(|rest| rest.trim_start().starts_with("biased;"));
        if biased.count() != raw {
            breaches.push(format!(
                "{file}: select! chooses a branch at random unless it is biased"
            ));
        }
    }
    none(
        &breaches,
        "env/ is the only access to what the simulation must control",
    );
}

#[test]
fn calls_that_only_linux_has_are_in_one_module() {
    let mut breaches = Vec::new();
    for (file, text) in sources(&["src", "checker/src", "client/src"]) {
        if !file.starts_with("src/env/platform/") {
            let code = code(&text);
            let used = LINUX_ONLY.iter().filter(|call| code.contains(**call));
            breaches.extend(used.map(|call| format!("{file}: {call}")));
        }
    }
    none(&breaches, "add the call to both variants of env::platform");
}

#[test]
fn only_the_memtable_has_unsafe_code() {
    let files: Vec<String> = sources(&["src", "checker", "client", "proto", "sim", "tests"])
        .into_iter()
        .filter(|(file, text)| !file.starts_with("tests/tidy/") && code(text).contains("unsafe "))
        .map(|(file, _)| file)
        .collect();
    let breaches = files
        .iter()
        .filter(|file| !UNSAFE.iter().any(|allowed| file.starts_with(allowed)));
    none(
        &breaches.cloned().collect::<Vec<_>>(),
        "only the arena and the skip list may be unsafe",
    );
    for allowed in UNSAFE {
        assert!(
            files.iter().any(|file| file.starts_with(allowed)),
            "{allowed} needs no exception any more"
        );
    }
}
