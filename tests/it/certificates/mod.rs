//! Certificates, their restrictions, and changes of the cluster secret.

#![expect(
    clippy::disallowed_methods,
    reason = "the tests write files and open sockets"
)]

mod kinds;
mod members;
pub mod openssl;
mod secret;
pub mod settings;

use std::time::{Duration, Instant};

use sisyphus::env::Clock;

use crate::support::{Cluster, PATIENCE};

/// Waits until a condition holds.
async fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < PATIENCE, "timeout: {what}");
        Clock::system().sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until the log of a node contains a text.
pub async fn logged(cluster: &Cluster, at: usize, text: &str) {
    wait_until(text, || cluster.log(at).contains(text)).await;
}

/// Starts a node, or restarts it, with these arguments, which are separated by spaces. The directory of the test is its
/// working directory.
fn start(cluster: &mut Cluster, at: usize, arguments: &str) {
    if cluster.running().contains(&at) {
        cluster.kill(at);
    }
    cluster.launch.prepare = format!("cd '{}'", cluster.dir().display());
    cluster.launch.arguments = arguments.split_whitespace().map(str::to_owned).collect();
    cluster.restart(at);
}

/// Writes through every running node.
async fn write_through_all(cluster: &Cluster) {
    for at in cluster.running() {
        let written = cluster.client_of(at).put("a".into(), "1".into()).await;
        written.unwrap_or_else(|error| panic!("node {}: {error}", at + 1));
    }
}

/// Asserts that the first node does not start with these arguments, and gives this reason.
async fn assert_invalid(cluster: &mut Cluster, arguments: &str, reason: &str) {
    let before = match cluster.dir().join("node-1.log").exists() {
        true => cluster.log(0).len(),
        false => 0,
    };
    start(cluster, 0, arguments);
    assert_eq!(cluster.ended(0).await, Some(2), "{arguments}");
    let log = &cluster.log(0)[before..];
    assert!(log.contains(reason), "{arguments}: {log}");
}
