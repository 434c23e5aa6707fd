//! The layers of the product and the simulator: which modules a module may import.

use std::{collections::BTreeSet, path::Path};

use crate::{code, code_spans, manifests::manifest, none, overview, sources, workspace::shipped};

/// The layer of every crate of the server. It depends on crates of lower layers.
const LAYERS: [(&str, u32); 28] = [
    ("base", 0),
    ("config", 0),
    ("input", 0),
    ("checker", 1),
    ("env", 1),
    ("proto", 1),
    ("raft", 1),
    ("cli", 2),
    ("tls", 2),
    ("wal", 2),
    ("cluster", 3),
    ("lsm", 3),
    ("machine", 4),
    ("store", 4),
    ("wire", 5),
    ("peers", 6),
    ("node", 7),
    ("backup", 8),
    ("client", 8),
    ("gateway", 8),
    ("migration", 8),
    ("resp", 9),
    ("api", 10),
    ("lifecycle", 10),
    ("admin", 11),
    ("server", 12),
    ("server-cli", 13),
    ("sicli", 14),
];

/// Imports within layer 0: a configuration consists of basic types, has a seed, and is typed by users.
const WITHIN_LAYER_0: [(&str, &str); 2] = [("config", "base"), ("config", "input")];

/// Modules that may import less than their layer allows, with everything that they may import. The
/// protocol stays pure, and the checker independent of the database.
const RESTRICTED: [(&str, &[&str]); 2] = [("raft", &["base"]), ("checker", &["input"])];

/// The layer of every module in `checker/src/`.
const CHECKER_LAYERS: [(&str, u32); 9] = [
    ("history", 0),
    ("generate", 1),
    ("guarantees", 1),
    ("input", 1),
    ("page", 1),
    ("check", 2),
    ("models", 3),
    ("command", 4),
    ("bin", 5),
];

/// The layer of every module in `sim/core/src/`. Plans, faults and oracles do not depend on the cluster.
const SIM_LAYERS: [(&str, u32); 20] = [
    ("draw", 0),
    ("retry", 0),
    ("rare", 1),
    ("plan", 1),
    ("trace", 1),
    ("api", 2),
    ("runtime", 3),
    ("disk", 4),
    ("net", 4),
    ("oracle", 5),
    ("stored_state", 5),
    ("workbench", 5),
    ("coverage", 6),
    ("server", 6),
    ("migration", 7),
    ("mirror", 7),
    ("scaling", 7),
    ("world", 7),
    ("client", 8),
    ("scenario", 9),
];

/// Returns the modules that `code` imports: the names that follow `crate::` (the library's name in a program).
fn imports(code: &str, from: &str) -> BTreeSet<String> {
    let mut names = imported_names(code, from);
    names.retain(|name| name.starts_with(char::is_lowercase));
    names
}

/// Returns the names of modules and items that follow `from` in the paths of `code`.
fn imported_names(code: &str, from: &str) -> BTreeSet<String> {
    let mut modules = BTreeSet::new();
    for (at, _) in code.match_indices(from) {
        let rest = &code[at + from.len()..];
        match rest.strip_prefix('{') {
            Some(group) => modules.extend(group_names(group)),
            None => modules.extend(leading_name(rest)),
        }
    }
    modules
}

/// Returns the first name of each item of a `{…}` group, whose opening brace has been read.
fn group_names(group: &str) -> Vec<String> {
    let (mut depth, mut names, mut item_begins) = (0, Vec::new(), true);
    for (at, char) in group.char_indices() {
        if item_begins && !char.is_whitespace() {
            names.extend(leading_name(&group[at..]));
            item_begins = false;
        }
        match char {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => item_begins = true,
            _ => {}
        }
    }
    names
}

/// Returns the name at the beginning of a text, if there is one.
fn leading_name(text: &str) -> Option<String> {
    let name: String = text
        .chars()
        .take_while(|c| c.is_alphanumeric() || *c == '_')
        .collect();
    (!name.is_empty()).then_some(name)
}

fn layer(layers: &[(&str, u32)], module: &str) -> Option<u32> {
    let found = layers.iter().find(|(name, _)| *name == module);
    found.map(|(_, layer)| *layer)
}

/// Returns the top-level module of a file, by its path from the source folder.
fn module(file: &str) -> &str {
    file.split(['/', '.']).next().unwrap_or(file)
}

/// Returns true if `module` is `other` or lies in a higher layer.
fn is_above(layers: &[(&str, u32)], module: &str, other: &str) -> bool {
    module == other || layer(layers, other).is_some_and(|other| Some(other) < layer(layers, module))
}

fn may_import(module: &str, other: &str) -> bool {
    match RESTRICTED.iter().find(|(name, _)| *name == module) {
        Some((_, allowed)) => module == other || allowed.contains(&other),
        None => is_above(&LAYERS, module, other) || WITHIN_LAYER_0.contains(&(module, other)),
    }
}

/// Returns the imports of all modules in a source folder that `may_import` rejects.
fn breaches(folder: &str, may_import: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let mut breaches = Vec::new();
    for (file, text) in sources(&[folder]) {
        let module = module(file[folder.len()..].trim_start_matches('/'));
        if module == "lib" {
            continue;
        }
        // A program imports its library by name.
        let from = if module == "bin" {
            " sisyphus_checker::"
        } else {
            "crate::"
        };
        for other in imports(&code(&text), from) {
            if !may_import(module, &other) {
                breaches.push(format!("{file}: {module} imports {other}"));
            }
        }
    }
    breaches
}

#[test]
fn a_module_imports_lower_layers_only() {
    none(
        &breaches("checker/src", |module, other| {
            is_above(&CHECKER_LAYERS, module, other)
        }),
        "a module imports lower layers only (CHECKER_LAYERS in tests/tidy/layers.rs)",
    );
    none(
        &breaches("sim/core/src", |module, other| {
            is_above(&SIM_LAYERS, module, other)
        }),
        "a module imports lower layers only (SIM_LAYERS in tests/tidy/layers.rs)",
    );
}

#[test]
fn a_part_of_the_node_imports_lower_parts_only() {
    let files = sources(&["src/node"]);
    let root = &files["src/node/mod.rs"];
    let table = root.lines().skip_while(|line| !line.contains("| part |"));
    let rows = table.take_while(|line| line.starts_with("//! |"));
    let rows = Vec::from_iter(rows.filter_map(|row| row.split('|').nth(1)));
    let layers = rows.iter().rev().zip(0..);
    let layers = layers.flat_map(|(row, layer)| code_spans(row).map(move |part| (part, layer)));
    let layers = Vec::from_iter(layers);
    // A part may also be imported through the names that the root re-exports from it.
    let exports = Vec::from_iter(
        root.split("pub use ")
            .skip(1)
            .filter_map(|it| it.split(';').next()),
    );
    let part_of = |name: &str| {
        let has_name = |export: &&&str| {
            export
                .split(|c: char| !c.is_alphanumeric() && c != '_')
                .any(|it| it == name)
        };
        match layer(&layers, name) {
            Some(_) => Some(name.to_owned()),
            None => leading_name(exports.iter().find(has_name)?),
        }
    };
    let mut breaches = Vec::new();
    for (file, text) in &files {
        let path = &file["src/node/".len()..];
        if path == "mod.rs" || path.contains("tests") {
            continue;
        }
        let (part, code) = (module(path), code(text));
        assert!(
            layer(&layers, part).is_some(),
            "src/node/mod.rs lacks {part}"
        );
        let code = code.split("mod tests {").next().unwrap();
        let depth = path.trim_end_matches("/mod.rs").split('/').count();
        let names =
            ["node::", "crate::", &"super::".repeat(depth)].map(|from| imported_names(code, from));
        for other in names.iter().flatten().filter_map(|name| part_of(name)) {
            if !is_above(&layers, part, &other) {
                breaches.push(format!("{file}: {part} imports {other}"));
            }
        }
    }
    none(
        &breaches,
        "a part of the node imports only those below it in the table of src/node/mod.rs",
    );
}

#[test]
fn a_crate_depends_on_lower_layers_only() {
    let mut breaches = Vec::new();
    for (name, manifest) in shipped() {
        let Some(name) = name.strip_prefix("sisyphus-") else {
            continue;
        };
        let dependencies = manifest["dependencies"].as_table().unwrap().keys();
        let own = dependencies.filter_map(|other| other.strip_prefix("sisyphus-"));
        let higher = own.filter(|other| !may_import(name, other));
        breaches.extend(higher.map(|other| format!("{name} depends on {other}")));
    }
    none(
        &breaches,
        "a crate depends on lower layers only (LAYERS, RESTRICTED in tests/tidy/layers.rs)",
    );
}

#[test]
fn imports_are_found_in_every_form() {
    let text = "use crate::{env::{self, task::{a, b}}, Loose, raft::Entry,\n    wal};\n\
                let x = crate::codec::f(); use crate::types::NodeId; // crate::lsm";
    let found = imports(&code(text), "crate::");
    let found: Vec<&str> = found.iter().map(String::as_str).collect();
    assert_eq!(found, ["codec", "env", "raft", "types", "wal"]);
    assert!(may_import("wal", "env") && may_import("wal", "wal"));
    assert!(!may_import("wal", "lsm") && !may_import("env", "raft") && !may_import("raft", "env"));
    assert!(
        !may_import("input", "base"),
        "modules of layer 0 import each other only as listed"
    );
}

#[test]
fn every_crate_has_a_layer() {
    let names = shipped().into_keys();
    let missing = names.filter(|name| {
        let name = name.strip_prefix("sisyphus-");
        name.is_some_and(|name| layer(&LAYERS, name).is_none())
    });
    none(
        &missing.collect::<Vec<_>>(),
        "add the crate to LAYERS in tests/tidy/layers.rs",
    );
}

#[test]
fn the_overview_lists_every_crate_in_its_layer() {
    let overview = overview();
    let crates = &manifest("Cargo.toml")["workspace"]["dependencies"];
    let is_listed = |name: &str, layer: u32| {
        let folder = crates[format!("sisyphus-{name}")]["path"].as_str().unwrap();
        let start = format!("| {layer} |");
        let rows = overview.lines().filter(|line| line.starts_with(&start));
        rows.flat_map(code_spans)
            .any(|path| Path::new(path) == Path::new(folder))
    };
    let missing: Vec<String> = LAYERS
        .iter()
        .filter(|(name, layer)| !is_listed(name, *layer))
        .map(|(name, layer)| format!("{name} in layer {layer}"))
        .collect();
    none(&missing, "docs/architecture.md has the table LAYERS");
}
