//! The members of a cluster of processes.

use std::time::{Duration, Instant};

use sisyphus::env::Clock;

use super::{Cluster, PATIENCE};

/// Waits until all members are introduced, so that backups have their ids.
pub async fn introduced(cluster: &Cluster) {
    let began = Instant::now();
    let mut client = cluster.client(0);
    while !client
        .members()
        .await
        .unwrap()
        .members
        .iter()
        .all(|it| it.started)
    {
        assert!(began.elapsed() < PATIENCE, "a member is not introduced");
        Clock::system().sleep(Duration::from_millis(50)).await;
    }
    cluster.caught_up().await;
}
