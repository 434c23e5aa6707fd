//! The dependency lists of the product and of its simulated twin, which must agree.

use toml::{Table, Value};

use crate::{none, root};

/// The packages that the twin compiles again.
const COMPILED_TWICE: [&str; 4] = ["client", "src/api", "src/backup", "src/lifecycle"];

/// Dependencies of those that the twin must not have, because only production uses them.
const PRODUCTION_ONLY: [&str; 13] = [
    "bcrypt",
    "der",
    "h2",
    "http-body-util",
    "hyper",
    "object_store",
    "pkcs8",
    "rand",
    "reqwest",
    "tokio-rustls",
    "tokio-stream",
    "webpki-root-certs",
    "x509-parser",
];

/// The dependency that the twin takes from madsim under the same name.
const RENAMED: &str = "tonic";

/// Files that name the release, and the text around its version.
const VERSIONED: [(&str, &str); 6] = [
    ("CHANGELOG.md", "\n## {} "),
    ("deploy/helm/sisyphus/Chart.yaml", "\nappVersion: {}\n"),
    ("deploy/k8s/Kustomization", "newTag: {}\n"),
    ("deploy/k8s/sisyphus.yaml", "image: sisyphus:{}\n"),
    ("docs/install.md", "sisyphusdb_{}-1_amd64.deb"),
    ("docs/openapi.json", "\"version\": \"{}\""),
];

pub fn manifest(path: &str) -> Table {
    std::fs::read_to_string(root().join(path))
        .unwrap()
        .parse()
        .unwrap()
}

/// Compares the libraries of the product and its twin. Returns one line per difference.
fn differences(product: &Table, twin: &Table) -> Vec<String> {
    let is_library = |name: &str| !name.starts_with("sisyphus-");
    let mut found = Vec::new();
    for (name, dependency) in product.iter().filter(|(name, _)| is_library(name)) {
        let only_here = PRODUCTION_ONLY.contains(&&name[..]);
        match twin.get(name) {
            None if only_here => {}
            None => found.push(format!("{name} is missing in the twin")),
            Some(_) if only_here => found.push(format!("{name} is for production only")),
            Some(other) if name == RENAMED && other.get("package").is_none() => {
                found.push(format!("{name} must come from madsim"));
            }
            Some(other) if name != RENAMED && dependency != other => {
                found.push(format!(
                    "{name} is {dependency} here and {other} in the twin"
                ));
            }
            Some(_) => {}
        }
    }
    let extra = twin
        .keys()
        .filter(|name| is_library(name) && *name != "madsim" && !product.contains_key(*name));
    found.extend(extra.map(|name| format!("{name} is in the twin only")));
    found
}

#[test]
fn the_product_and_its_twin_have_the_same_dependencies() {
    let list = |folder: &str, name: &str| {
        let manifest = manifest(&format!("{folder}/Cargo.toml"));
        manifest[name].as_table().unwrap().clone()
    };
    let lists = COMPILED_TWICE.map(|folder| list(folder, "dependencies"));
    let product = Table::from_iter(lists.into_iter().flatten());
    none(
        &differences(&product, &list("sim/product", "dependencies")),
        "sim/product/Cargo.toml repeats the libraries of the packages that it compiles",
    );
    for name in PRODUCTION_ONLY {
        assert!(
            product.contains_key(name),
            "{name} is no longer a dependency"
        );
    }
    let mut generators = list("sim/product", "build-dependencies");
    generators.remove("madsim-tonic-build");
    assert_eq!(list("proto", "build-dependencies"), generators);
}

#[test]
fn all_files_name_the_same_release() {
    let version = env!("CARGO_PKG_VERSION");
    let others = VERSIONED.iter().filter(|(file, text)| {
        let content = std::fs::read_to_string(root().join(file)).unwrap();
        !content.contains(&text.replace("{}", version))
    });
    let others: Vec<String> = others.map(|(file, _)| (*file).to_owned()).collect();
    none(&others, &format!("these files name release {version}"));
}

#[test]
fn rand_brings_no_generator_that_is_not_seeded() {
    let product = manifest("Cargo.toml");
    let rand = product["workspace"]["dependencies"]["rand"]
        .as_table()
        .unwrap();
    assert_eq!(rand.get("default-features"), Some(&Value::Boolean(false)));
    assert_eq!(rand.get("features"), None, "`rng::Rng` is the generator");
}

#[test]
fn a_difference_between_the_twins_is_found() {
    let table = |text: &str| text.parse::<Table>().unwrap();
    let product = table("bytes = \"1\"\nhyper = \"1\"\ntonic = \"1\"");
    let twin = "bytes = \"1\"\ntonic = { package = \"madsim-tonic\" }\nmadsim = \"1\"";
    assert_eq!(differences(&product, &table(twin)), Vec::<String>::new());
    for (from, to) in [
        ("bytes = \"1\"", "bytes = \"2\""),
        ("bytes = \"1\"", ""),
        ("package", "version"),
        ("madsim = \"1\"", "hyper = \"1\""),
        ("madsim = \"1\"", "axum = \"1\""),
    ] {
        assert_eq!(
            differences(&product, &table(&twin.replacen(from, to, 1))).len(),
            1,
            "{from}"
        );
    }
}
