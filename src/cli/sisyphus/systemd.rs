//! The messages to systemd, for a service of `Type=notify`. Without `NOTIFY_SOCKET` nothing is sent.

use std::time::Duration;

use sd_notify::NotifyState;

use crate::{env::task::sleep, gateway::Gateway};

/// The interval at which the node's state is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The time in which the replicas of data shards must reach what their leaders have applied.
const REPLICA_TIMEOUT: Duration = Duration::from_millis(500);

/// The polls without a leader after which a node counts as started: five seconds. The first node of a cluster has no leader
/// until the operator starts the next one.
const LEADERLESS_POLLS_MAX: u32 = 250;

/// Reports that the start is complete, once the node has caught up with a leader. So `systemctl restart` on one machine
/// after the other keeps the majority. The unit's `TimeoutStartSec` bounds the wait for a leader's data.
pub(super) async fn report_ready(gateway: &Gateway) {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }
    let mut leaderless = 0;
    while leaderless < LEADERLESS_POLLS_MAX && !has_caught_up(gateway).await {
        leaderless += u32::from(!gateway.has_leader());
        sleep(POLL_INTERVAL).await;
    }
    if leaderless == LEADERLESS_POLLS_MAX {
        tracing::info!("reporting the start to systemd without a leader");
    }
    notify(NotifyState::Ready);
}

async fn has_caught_up(gateway: &Gateway) -> bool {
    let context = gateway.context(REPLICA_TIMEOUT);
    gateway.has_leader()
        && gateway.has_caught_up()
        && gateway.await_replicas(&context).await.is_ok()
}

/// Reports that the process is going to end.
pub(super) fn report_stopping() {
    notify(NotifyState::Stopping);
}

fn notify(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(false, &[state]) {
        tracing::warn!("cannot notify systemd at NOTIFY_SOCKET: {error}");
    }
}
