//! The messages to systemd, for a service of `Type=notify`. Without `NOTIFY_SOCKET` nothing is sent.

use std::{
    ffi::OsStr,
    io,
    os::unix::{
        ffi::OsStrExt,
        net::{SocketAddr, UnixDatagram},
    },
    time::Duration,
};

use sisyphus_env::platform::abstract_socket;

use crate::{env::task::sleep, gateway::Gateway, server::Server};

/// The variable with the socket of the service manager.
const SOCKET: &str = "NOTIFY_SOCKET";

/// The interval at which the node's state is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The time in which the replicas of data shards must reach what their leaders have applied.
const REPLICA_TIMEOUT: Duration = Duration::from_millis(500);

/// The polls without a leader after which a node counts as started: five seconds. The first node of a cluster has no leader
/// until the operator starts the next one.
const LEADERLESS_POLLS_MAX: u32 = 250;

/// Reports that the start is complete, once the node has caught up with a leader. So `systemctl restart` on one machine
/// after the other keeps the majority. The unit's `TimeoutStartSec` bounds the wait for a leader's data.
pub(super) async fn report_ready(server: &Server) {
    if std::env::var_os(SOCKET).is_none() {
        return;
    }
    let mut leaderless = 0;
    while leaderless < LEADERLESS_POLLS_MAX && !has_caught_up(&server.present_gateway()).await {
        leaderless += u32::from(!server.present_gateway().has_leader());
        sleep(POLL_INTERVAL).await;
    }
    if leaderless == LEADERLESS_POLLS_MAX {
        tracing::info!("reporting the start to systemd without a leader");
    }
    notify("READY=1\n");
}

async fn has_caught_up(gateway: &Gateway) -> bool {
    let context = gateway.context(REPLICA_TIMEOUT);
    gateway.has_leader()
        && gateway.has_caught_up()
        && gateway.await_replicas(&context).await.is_ok()
}

/// Reports that the process is going to end.
pub(super) fn report_stopping() {
    notify("STOPPING=1\n");
}

fn notify(state: &str) {
    if let Some(socket) = std::env::var_os(SOCKET)
        && let Err(error) = send(&socket, state)
    {
        tracing::warn!("cannot notify systemd at {SOCKET}: {error}");
    }
}

/// Sends a datagram to a path, or to the abstract name behind an `@`. The crate `sd-notify` knows paths only.
fn send(socket: &OsStr, state: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => abstract_socket(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    let sent = UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address);
    sent.map(drop)
}
