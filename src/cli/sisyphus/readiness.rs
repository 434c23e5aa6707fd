//! The announcement that a node serves: to systemd, and in the log.

use std::time::Duration;

use super::systemd;
use crate::{env::task::sleep, gateway::Gateway, server::Server};

/// The interval at which the node's state is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The time in which the replicas of data shards must reach what their leaders have applied.
const REPLICA_TIMEOUT: Duration = Duration::from_millis(500);

/// The polls without a leader after which a node counts as started for systemd: five seconds. The first node of a cluster
/// has no leader until the operator starts the next one.
const LEADERLESS_POLLS_MAX: u32 = 250;

/// Announces the node once it has caught up with a leader. So `systemctl restart` on one machine after the other keeps the
/// majority. The unit's `TimeoutStartSec` bounds the wait for a leader's data.
pub(super) async fn announce(server: &Server) {
    let mut leaderless = 0;
    while !has_caught_up(&server.present_gateway()).await {
        if leaderless < LEADERLESS_POLLS_MAX && !server.present_gateway().has_leader() {
            leaderless += 1;
            if leaderless == LEADERLESS_POLLS_MAX {
                systemd::report_leaderless();
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    if leaderless < LEADERLESS_POLLS_MAX {
        systemd::report_ready();
    }
    // Test containers and other launchers of etcd wait for these words.
    tracing::info!("ready to serve client requests");
}

async fn has_caught_up(gateway: &Gateway) -> bool {
    let context = gateway.context(REPLICA_TIMEOUT);
    gateway.has_leader()
        && gateway.has_caught_up()
        && gateway.await_replicas(&context).await.is_ok()
}
