//! Errors are types: the server draws no conclusion from their words.

use super::{none, sources};

/// The ends of expressions that stand for the text of an error.
const TEXTS: [&str; 8] = [
    "error",
    "failure",
    "failures",
    "message()",
    "reason",
    "refusal",
    "to_string()",
    "why",
];

/// The calls that look into a text.
const SEARCHES: [&str; 9] = [
    " == \"",
    ".contains(",
    ".ends_with(",
    ".find(\"",
    ".rsplit_once(",
    ".split_once(",
    ".starts_with(",
    ".strip_prefix(",
    ".strip_suffix(",
];

/// The files that may, because others have written the texts.
const READERS: [&str; 3] = [
    // Those of earlier releases.
    "src/cluster/former_texts.rs",
    // The client, which also talks to etcd. Its protocol defines errors by their messages.
    "src/cli/sicli/",
    // `serde` has no type for an unknown field.
    "src/server/json/methods.rs",
];

/// Returns the code before the tests in one line, since a chain of calls may take several.
fn joined_code(source: &str) -> String {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    code.lines().map(str::trim).collect()
}

/// Returns the expressions that look into the text of an error, outside of tests.
fn searches(source: &str) -> Vec<String> {
    let code = joined_code(source);
    let all = TEXTS
        .iter()
        .flat_map(|text| SEARCHES.map(|search| [text, search].concat()));
    all.filter(|expression| code.contains(expression)).collect()
}

#[test]
fn no_error_is_recognised_by_its_text() {
    let mut breaches = Vec::new();
    for (file, text) in sources(&["src", "sim/core/src/world"]) {
        if !file.contains("tests") && !READERS.iter().any(|it| file.starts_with(it)) {
            breaches.extend(searches(&text).iter().map(|it| format!("{file}: {it}")));
        }
    }
    none(
        &breaches,
        "give the error a type (`Reason`, `RejectionKind`, `FailureCause`), and match on that",
    );
}

#[test]
fn a_search_is_found_across_lines_and_not_in_tests() {
    let search = "error\n    .to_string()\n    .starts_with(SHARD)";
    assert_eq!(searches(search), ["to_string().starts_with("]);
    assert!(searches(&format!("#[cfg(test)]\nmod tests {{\n{search}")).is_empty());
}

#[test]
fn the_protocols_call_no_method_that_turns_a_reason_into_text() {
    let former = &sources(&["src/gateway"])["src/gateway/former.rs"];
    let wrappers = former
        .lines()
        .filter(|line| line.contains(") -> ") && line.ends_with(';'));
    let names = Vec::from_iter(wrappers.filter_map(|line| Some(line.trim().split_once('(')?.0)));
    assert!(names.contains(&"write"), "{names:?}");
    let mut breaches = Vec::new();
    for (file, text) in sources(&["src/api", "src/resp", "src/server"]) {
        let code = joined_code(&text).replace("gateway).", "gateway.");
        let called = names
            .iter()
            .filter(|name| code.contains(&format!("gateway.{name}(")));
        breaches.extend(called.map(|name| format!("{file}: {name}")));
    }
    none(
        &breaches,
        "call the method that `src/gateway/former.rs` names",
    );
}
