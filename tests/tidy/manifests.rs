//! The dependency lists of the product and of its simulated twin, which must agree.

use toml::{Table, Value};

use crate::{none, root};

/// Dependencies of the root package that its twin must not have, because only production uses them.
const PRODUCTION_ONLY: [&str; 41] = [
    "axum",
    "bcrypt",
    "chrono",
    "clap",
    "clap_complete",
    "der",
    "flate2",
    "futures-util",
    "h2",
    "hdrhistogram",
    "http-body-util",
    "hyper",
    "hyper-util",
    "indicatif",
    "mimalloc",
    "object_store",
    "pkcs8",
    "prometheus-client",
    "prost-reflect",
    "rand",
    "rcgen",
    "redis-protocol",
    "reqwest",
    "rustix",
    "rustyline",
    "sd-notify",
    "serde_norway",
    "sisyphus-checker",
    "sisyphus-client",
    "sisyphus-input",
    "sisyphus-tls",
    "strsim",
    "tempfile",
    "tokio-rustls",
    "tokio-stream",
    "toml",
    "tonic-health",
    "tonic-reflection",
    "tracing-subscriber",
    "webpki-root-certs",
    "x509-parser",
];

/// Dependencies that the twin takes from madsim under the same name.
const RENAMED: [&str; 2] = ["tokio", "tonic"];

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

/// Returns the version and the features of a dependency, which is a text or a table.
fn parts(dependency: &Value) -> (Option<&str>, Vec<&str>) {
    let features = dependency.get("features").and_then(Value::as_array);
    let features = features
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect();
    let version = dependency
        .as_str()
        .or_else(|| dependency.get("version")?.as_str());
    (version, features)
}

/// Compares the dependency lists of the product and its twin. Returns one line per difference.
fn differences(product: &Table, twin: &Table) -> Vec<String> {
    let mut found = Vec::new();
    for (name, dependency) in product {
        let only_here = PRODUCTION_ONLY.contains(&&name[..]);
        match twin.get(name) {
            None if only_here => {}
            None => found.push(format!("{name} is missing in the twin")),
            Some(_) if only_here => found.push(format!("{name} is for production only")),
            Some(other) if RENAMED.contains(&&name[..]) => {
                // The simulated tonic has no features to choose.
                if name == "tokio" && parts(dependency).1 != parts(other).1 {
                    found.push(format!("{name} has other features in the twin"));
                }
            }
            Some(other) if dependency != other => {
                found.push(format!(
                    "{name} is {dependency} here and {other} in the twin"
                ));
            }
            Some(_) => {}
        }
    }
    let extra = twin
        .keys()
        .filter(|name| *name != "madsim" && !product.contains_key(*name));
    found.extend(extra.map(|name| format!("{name} is in the twin only")));
    found
}

#[test]
fn the_product_and_its_twin_have_the_same_dependencies() {
    let (mut product, twin) = (manifest("Cargo.toml"), manifest("sim/product/Cargo.toml"));
    product["dependencies"]["tokio"] = product["workspace"]["dependencies"]["tokio"].clone();
    let list = |manifest: &Table, name: &str| manifest[name].as_table().unwrap().clone();
    let found = differences(
        &list(&product, "dependencies"),
        &list(&twin, "dependencies"),
    );
    none(
        &found,
        "sim/product/Cargo.toml repeats the list of Cargo.toml",
    );
    for name in PRODUCTION_ONLY {
        assert!(
            product["dependencies"].get(name).is_some(),
            "{name} is no longer a dependency"
        );
    }
    for name in RENAMED {
        assert!(
            twin["dependencies"][name].get("package").is_some(),
            "{name} must come from madsim"
        );
    }
    let mut generators = list(&twin, "build-dependencies");
    generators.remove("madsim-tonic-build");
    assert_eq!(
        list(&manifest("proto/Cargo.toml"), "build-dependencies"),
        generators
    );
    assert_eq!(product["package"]["edition"], twin["package"]["edition"]);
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
    let product =
        table("bytes = \"1\"\naxum = \"1\"\ntokio = { version = \"1\", features = [\"rt\"] }");
    let twin = "bytes = \"1\"\ntokio = { package = \"madsim-tokio\", features = [\"rt\"] }\nmadsim = \"1\"";
    assert_eq!(differences(&product, &table(twin)), Vec::<String>::new());
    for (from, to) in [
        ("bytes = \"1\"", "bytes = \"2\""),
        ("bytes = \"1\"", ""),
        ("[\"rt\"]", "[]"),
        ("madsim = \"1\"", "axum = \"1\""),
        ("madsim = \"1\"", "rand = \"1\""),
    ] {
        assert_eq!(
            differences(&product, &table(&twin.replacen(from, to, 1))).len(),
            1,
            "{from}"
        );
    }
}
