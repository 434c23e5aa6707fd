//! The log of slow requests. Followers that are paused make writes slow.

use std::time::Duration;

use sisyphus::env::Clock;

use crate::{
    robustness::wait_until,
    support::{Cluster, PATIENCE},
};

/// The election timeout is 3 seconds or more, so that the leader waits for the paused followers.
const ARGUMENTS: [&str; 6] = [
    "--limit",
    "tick_ms=200",
    "--limit",
    "slow_request_ms=100",
    "--log",
    "warn",
];

/// The time for which the followers are paused.
const PAUSE: Duration = Duration::from_millis(1_200);

/// Maximum number of lines about writes in the first minute: ten of the leader, and ten of each gateway.
const LINES_MAX: usize = 20;

#[tokio::test(flavor = "multi_thread")]
async fn the_log_says_which_followers_a_slow_write_waited_for() {
    let cluster = Cluster::start_with("slow-requests", 3, &ARGUMENTS);
    let leader = cluster.leader().await;
    let followers: Vec<usize> = cluster.running();
    let followers: Vec<usize> = followers.into_iter().filter(|at| *at != leader).collect();
    // A client that knows the followers may ask one of them first, and wait there for most of the pause.
    let mut client = cluster.client_of(leader);
    client
        .put("warm".into(), vec![1].into())
        .await
        .expect("the write succeeds");
    for at in &followers {
        cluster.signal(*at, "-STOP");
    }
    let write = client.put("slow".into(), vec![1].into());
    let resume = async {
        Clock::system().sleep(PAUSE).await;
        for at in &followers {
            cluster.signal(*at, "-CONT");
        }
    };
    let (written, ()) = tokio::join!(tokio::time::timeout(PATIENCE, write), resume);
    written
        .expect("the followers continue")
        .expect("the write succeeds");
    wait_until("the write is reported", || {
        cluster.log(leader).contains("a write took")
    })
    .await;
    let log = cluster.log(leader);
    let waiting = log.lines().find(|line| line.contains("a write has waited"));
    let waiting = waiting.unwrap_or_else(|| panic!("{log}"));
    for at in followers {
        let culprit = format!("n{} has not stored it", at + 1);
        assert!(waiting.contains(&culprit), "{culprit}: {log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn many_slow_requests_do_not_flood_the_log() {
    let arguments = ["--limit", "slow_request_ms=1", "--log", "warn"];
    let cluster = Cluster::start_with("many-slow-requests", 1, &arguments);
    let leader = cluster.leader().await;
    let mut client = cluster.client(leader);
    for _ in 0..50 {
        // Large enough to take more than a millisecond.
        let written = client.put("k".into(), vec![7; 4 << 20].into()).await;
        written.expect("the write succeeds");
    }
    wait_until("a write is reported", || {
        cluster.log(leader).contains("a write took")
    })
    .await;
    let log = cluster.log(leader);
    let lines = log.lines().filter(|line| line.contains("a write took"));
    let lines = lines.count();
    assert!((1..=LINES_MAX).contains(&lines), "{lines} lines: {log}");
}
