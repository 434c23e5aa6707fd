//! The documented Rust examples of each release, unchanged. Never edit one: if it fails, repair the library.
//!
//! A file is the example followed by the test that runs it. `v0_2_counter` and `v0_2_generate` are only compiled, because
//! one connects to the default ports and the other reads the arguments of the process. The example for the package
//! `etcd-client` uses nothing of this library; `tests/clients/examples.sh` runs it.
//!
//! An example is kept under the first release that has it. `v0_3_migrate_comment` is only compiled, because it needs a store
//! of release 0.1.

#![allow(
    clippy::disallowed_methods,
    reason = "examples use tokio as applications do, and run in processes of their own"
)]

#[rustfmt::skip]
mod v0_1_embedded;
#[rustfmt::skip]
mod v0_1_storage_page;
#[rustfmt::skip]
mod v0_1_store_comment;
#[rustfmt::skip]
#[expect(dead_code, reason = "it is only compiled")]
mod v0_2_counter;
#[rustfmt::skip]
mod v0_2_custom_model;
#[rustfmt::skip]
mod v0_2_embedded;
#[rustfmt::skip]
#[expect(dead_code, reason = "it is only compiled")]
mod v0_2_generate;
#[rustfmt::skip]
mod v0_2_storage_page;
#[rustfmt::skip]
mod v0_2_store_comment;
#[rustfmt::skip]
#[expect(dead_code, unused_variables, reason = "it is only compiled")]
mod v0_3_migrate_comment;

use std::{env, error::Error, fs, process::Command};

use crate::support::empty_dir;

/// The variable that is set in the process of an example.
const IN_OWN_PROCESS: &str = "EXAMPLE_IN_OWN_PROCESS";

/// Runs an example that writes below the working directory. That belongs to the process, so the test `runs` of `module`
/// starts itself again in an empty one.
fn run_in_empty_directory(module: &str, example: fn()) {
    if env::var_os(IN_OWN_PROCESS).is_some() {
        return example();
    }
    let (_, module) = module
        .split_once("::")
        .expect("the path begins with the crate");
    let dir = empty_dir(&module.replace("::", "-"));
    let mut process = Command::new(env::current_exe().unwrap());
    let process = process.args(["--exact", &format!("{module}::runs")]);
    let output = process.env(IN_OWN_PROCESS, "1").current_dir(&dir).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
    let has_written = fs::read_dir(&dir).unwrap().next().is_some();
    assert!(has_written, "the example has not run: {output:?}");
}

#[tokio::main]
async fn block_on(example: impl Future<Output = Result<(), Box<dyn Error>>>) {
    example.await.unwrap();
}
