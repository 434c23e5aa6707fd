//! The simulator draws the bounds of the server small, since no run would reach them otherwise.

use std::collections::BTreeSet;

use super::{code, none, root, sources};

/// The folders whose code runs in the simulator.
const SIMULATED: [&str; 12] = [
    "src/api",
    "src/backup",
    "src/cluster",
    "src/gateway",
    "src/lifecycle",
    "src/lsm",
    "src/machine",
    "src/node",
    "src/raft",
    "src/resp",
    "src/wal",
    "src/wire",
];

/// The list of the bounds that are not drawn, with the reasons.
const UNDRAWN: &str = "sim/undrawn.toml";

/// Returns the constants of a file that are named as bounds, and are no argument of a function of `rare`.
fn undrawn_in(source: &str) -> Vec<String> {
    let code = code(source.split("#[cfg(test)]\nmod tests {").next().unwrap());
    let words = |text: &str| {
        let words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
        Vec::from_iter(words.map(str::to_owned))
    };
    let arguments = |call: &str| {
        let mut depth = 0;
        let closes = |c| {
            depth += i32::from(c == '(') - i32::from(c == ')');
            c == ')' && depth == 0
        };
        words(call.split(closes).next().unwrap())
    };
    let drawn = BTreeSet::from_iter(code.split("rare::").skip(1).flat_map(arguments));
    let constants = code
        .split("const ")
        .skip(1)
        .map(|rest| words(rest.split(':').next().unwrap()).concat());
    constants
        .filter(|name| name.ends_with("_MAX") && !drawn.contains(name))
        .collect()
}

fn listed() -> BTreeSet<String> {
    let text = std::fs::read_to_string(root().join(UNDRAWN)).unwrap();
    let table: toml::Table = text.parse().unwrap();
    let reasons = table["reason"].as_array().unwrap().iter();
    let bounds = reasons.flat_map(|reason| reason["bounds"].as_array().unwrap());
    bounds
        .map(|bound| bound.as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn every_bound_is_drawn_small_or_listed_with_a_reason() {
    let mut undrawn = BTreeSet::new();
    for (file, text) in sources(&SIMULATED) {
        if !file.contains("tests") {
            undrawn.extend(
                undrawn_in(&text)
                    .iter()
                    .map(|name| format!("{file} {name}")),
            );
        }
    }
    let listed = listed();
    let unlisted = Vec::from_iter(undrawn.difference(&listed).cloned());
    none(
        &unlisted,
        &format!("use these bounds through `rare::bound`, or give a reason in {UNDRAWN}"),
    );
    let outdated = Vec::from_iter(listed.difference(&undrawn).cloned());
    none(
        &outdated,
        &format!("these are drawn or gone: remove them from {UNDRAWN}"),
    );
}

#[test]
fn a_bound_beside_a_drawn_one_is_found() {
    let source = "const A_MAX: usize = 9; const B_MAX: usize = 9; fn f() { g(rare::bound(\"a\", h(A_MAX), 1), B_MAX) }";
    assert_eq!(undrawn_in(source), ["B_MAX"]);
}
