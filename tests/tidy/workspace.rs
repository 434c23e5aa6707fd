//! The rules for the packages of the workspace: all tests run, and no simulated crate reaches the machine.

use std::collections::{BTreeMap, BTreeSet};

use toml::{Table, Value};

use crate::{code, manifests::manifest, none, sources};

/// The items of `env` that reach the real machine. The compiler would let a simulated crate use them.
const PRODUCTION_ONLY: [&str; 13] = [
    "OsDisk",
    "ProcessUsage",
    "free_bytes(&",
    "log_output",
    "machine_rng",
    "measure_syncs",
    "memory_limit(",
    "open_file(",
    "raise_open_files",
    "read_file",
    "run_blocking",
    "start_background_threads",
    "start_on_new_thread",
];

/// The places that may use some of them: they are not simulated, or the simulation replaces their threads.
const ON_MACHINE: [&str; 14] = [
    "src/api/auth/hashing_simulated.rs",
    "src/api/auth/passwords.rs",
    "src/api/auth/tokens/jwt_keys.rs",
    "src/api/offload.rs",
    "src/api/resp.rs",
    "src/backup/claim.rs",
    "src/backup/contain.rs",
    "src/backup/directory.rs",
    "src/cli/",
    "src/env/",
    "src/facade/",
    "src/migration/format1/on_machine.rs",
    "src/rpc/",
    "src/server/",
];

/// Returns the folders in a list of the workspace.
fn folders(list: &str) -> Vec<String> {
    let workspace = &manifest("Cargo.toml")["workspace"];
    let folders = workspace[list].as_array().unwrap().iter();
    folders.map(|one| one.as_str().unwrap().into()).collect()
}

/// Returns the manifests of all packages, by their folders.
fn packages() -> BTreeMap<String, Table> {
    let folders = folders("members").into_iter().chain([".".to_owned()]);
    let read = |folder: String| (folder.clone(), manifest(&format!("{folder}/Cargo.toml")));
    folders.map(read).collect()
}

/// Returns the manifests of the packages that can be published, by their names.
pub fn shipped() -> BTreeMap<String, Table> {
    let all = packages().into_values();
    all.filter(|manifest| manifest["package"].get("publish").is_none())
        .map(|manifest| {
            (
                manifest["package"]["name"].as_str().unwrap().into(),
                manifest,
            )
        })
        .collect()
}

#[test]
fn cargo_test_covers_every_package_with_tests() {
    let tested = folders("default-members");
    let mut forgotten = Vec::new();
    for folder in packages().into_keys() {
        // The twin has no files of its own.
        if tested.contains(&folder) || folder == "sim/product" {
            continue;
        }
        let files = sources(&[&folder]).into_iter();
        let with_tests = files.filter(|(_, text)| text.contains("test]"));
        forgotten.extend(with_tests.map(|(file, _)| file));
    }
    none(&forgotten, "add the package to default-members");
}

#[test]
fn every_test_program_belongs_to_a_package() {
    let mut declared = BTreeSet::new();
    for manifest in packages().into_values() {
        let tests = manifest.get("test").and_then(Value::as_array);
        let names = tests.into_iter().flatten().map(|test| &test["name"]);
        declared.extend(names.map(|name| name.as_str().unwrap().to_owned()));
    }
    let forgotten = sources(&["tests"]).into_keys().filter(|file| {
        let name = file["tests/".len()..].trim_end_matches(".rs");
        let name = name.trim_end_matches("/main");
        !name.contains('/') && !declared.contains(name)
    });
    none(
        &forgotten.collect::<Vec<_>>(),
        "cargo does not run this test: make it a module of tests/it",
    );
}

#[test]
fn no_shipped_package_depends_on_madsim() {
    let simulated = shipped()
        .into_iter()
        .filter(|(_, manifest)| manifest["dependencies"].to_string().contains("madsim"));
    let simulated: Vec<String> = simulated.map(|(name, _)| name).collect();
    none(&simulated, "only the packages in sim/ use madsim");
    let shared = manifest("Cargo.toml")["workspace"]["dependencies"].to_string();
    assert!(!shared.contains("madsim"));
}

#[test]
fn a_simulated_crate_does_not_reach_the_machine() {
    let mut breaches = Vec::new();
    for (file, text) in sources(&["src"]) {
        let is_on_machine = ON_MACHINE.iter().any(|place| file.starts_with(place));
        if !is_on_machine && !file.contains("/tests") {
            // The method of Lua's interpreter is no item of `env`.
            let code = code(&text).replace(".set_memory_limit(", "");
            let used = PRODUCTION_ONLY.iter().filter(|item| code.contains(**item));
            breaches.extend(used.map(|item| format!("{file}: {item}")));
        }
    }
    none(&breaches, "take a Disk, Clock or Rng from the caller");
}
