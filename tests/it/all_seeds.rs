//! The seeds and kept plans of `sim/tests/seeds.rs`, in the time for which the other tests wait for their servers.
//!
//! Cargo runs one test program after another, so this one starts the other. Tests start in the order of their names,
//! and this module comes first. `cargo test --test it -- --skip all_seeds` leaves it out.

use std::{env, path::Path, process::Command, thread};

/// The prefixes of the variables that cargo sets for a test. Build scripts read them, so they would be run again.
const SET_BY_CARGO: [&str; 3] = ["CARGO_MANIFEST_", "CARGO_PKG_", "OUT_DIR"];

/// Returns `cargo test` at the lowest priority, with the profile and the target directory of this program.
fn cargo_test_in_background() -> Command {
    let program = Path::new(env!("CARGO_BIN_EXE_sisyphus"));
    let profile = program.parent().and_then(Path::file_name).unwrap();
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap();
    let mut cargo = Command::new("nice");
    cargo.args(["-n", "19", env!("CARGO"), "test"]);
    cargo.arg("--target-dir").arg(target);
    if profile != "debug" {
        cargo.arg("--profile").arg(profile);
    }
    for (name, _) in env::vars_os() {
        let is_set_by_cargo = |prefix| name.to_string_lossy().starts_with(prefix);
        if SET_BY_CARGO.into_iter().any(is_set_by_cargo) {
            cargo.env_remove(name);
        }
    }
    cargo
}

#[test]
fn fresh_seeds_and_kept_plans_pass() {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let output = cargo_test_in_background()
        .args(["--test", "seeds", "--", &format!("--test-threads={cores}")])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    assert!(
        output.status.success() && text.contains("test result: ok"),
        "{text}\n`cargo test --test seeds` repeats these tests alone"
    );
    println!("{text}");
}
