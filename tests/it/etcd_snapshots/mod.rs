//! Snapshots that etcd's tools verify and restore. The tests use `etcdutl` if the PATH has it, and otherwise `etcdctl` 3.4.
//!
//! * `saving`: the file has everything, for etcd and for `sicli`, and costs a node little;
//! * `restored`: nodes start from the directories that etcd's tools restore, and from no others;
//! * `kubeadm`: so do nodes with the flags of kubeadm;
//! * `way_back`: a cluster with our own settings returns to etcd.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the tests start processes and change files"
)]

mod kubeadm;
mod restored;
mod saving;
mod way_back;

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    etcd::migration::run,
    support::{Cluster, needs},
};

/// The arguments of a node that sends etcd's format.
const ETCD_FORMAT: [&str; 2] = ["--snapshot-format", "etcd"];

/// Starts a node that sends etcd's format. `None` if the test is skipped for lack of etcd's tools.
async fn start(name: &str) -> Option<Cluster> {
    needs::tool(&needs::ETCDCTL)?;
    let cluster = Cluster::start_with(name, 1, &ETCD_FORMAT);
    cluster.leader().await;
    Some(cluster)
}

/// Returns a command of `etcdctl` for a server.
pub fn etcdctl(address: &str, command: &str) -> Command {
    let mut etcdctl = Command::new("etcdctl");
    etcdctl.args(["--endpoints", address, "--command-timeout", "60s"]);
    etcdctl.args(command.split(' '));
    etcdctl
}

/// Saves a snapshot of the first node. Returns the file.
pub fn save(cluster: &Cluster) -> PathBuf {
    let file = cluster.dir().join("snapshot.db");
    run(etcdctl(cluster.address(0), "snapshot save").arg(&file));
    file
}

/// Returns a command that works on a snapshot file.
fn snapshot_tool(command: &str, file: &Path) -> Command {
    let has_etcdutl = Command::new("etcdutl").arg("--help").output().is_ok();
    let mut tool = Command::new(if has_etcdutl { "etcdutl" } else { "etcdctl" });
    tool.args(["snapshot", command]).arg(file);
    tool
}

/// Returns the command that restores a file into a directory.
pub fn restore(file: &Path, dir: &Path) -> Command {
    let mut tool = snapshot_tool("restore", file);
    tool.arg("--data-dir").arg(dir);
    tool
}

/// Runs `sicli` at a node and returns its output.
fn sicli(cluster: &Cluster, at: usize, command: &str) -> String {
    let output = run(cluster.sicli_at(at).args(command.split(' ')));
    output.trim().to_owned()
}
