//! The messages to systemd, for a service of `Type=notify`. Without `NOTIFY_SOCKET` nothing is sent.

use std::time::Duration;

use sd_notify::NotifyState;

use crate::{env::task::sleep, gateway::Gateway};

/// The interval at which the node's state is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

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
    while leaderless < LEADERLESS_POLLS_MAX && !(gateway.has_leader() && gateway.has_caught_up()) {
        leaderless += u32::from(!gateway.has_leader());
        sleep(POLL_INTERVAL).await;
    }
    if leaderless == LEADERLESS_POLLS_MAX {
        tracing::info!("reporting the start to systemd without a leader");
    }
    notify(NotifyState::Ready);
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
