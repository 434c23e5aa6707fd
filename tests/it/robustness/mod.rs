//! Real processes in situations that ordinary operation, careless clients and strangers cause. None of them may
//! stop a node that could continue.

#![allow(
    clippy::disallowed_methods,
    reason = "the tests measure time and use processes"
)]

mod connections;
mod costly_requests;
mod damage;
mod descriptors;
mod earlier_releases;
mod memory;
mod memory_budget;
mod output;
mod overload;
mod pipes;
mod rivals;
mod slow_requests;
mod strangers;
pub mod tls;

use std::{
    process::Command,
    time::{Duration, Instant},
};

use crate::support::{Cluster, PATIENCE};
use sisyphus::env::Clock;

/// Time in which a small write succeeds, whatever other clients do. A calm machine needs a few milliseconds.
const SMALL_WRITE_TIME_MAX: Duration = Duration::from_secs(5);

/// Writes a few keys through every node.
async fn write_through_all(cluster: &Cluster, keys: usize) {
    for at in cluster.running() {
        let mut client = cluster.client(at);
        for key in 0..keys {
            let written = client.put(format!("{at}/{key}").into(), vec![7; 1_000].into());
            let written = tokio::time::timeout(SMALL_WRITE_TIME_MAX, written).await;
            written
                .expect("the write is not delayed")
                .expect("the write succeeds");
        }
    }
}

/// Waits until a condition holds.
async fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < PATIENCE, "timeout: {what}");
        Clock::system().sleep(Duration::from_millis(50)).await;
    }
}

/// Runs a program and returns its output. It must succeed.
pub fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{command:?}: {text}");
    text
}
