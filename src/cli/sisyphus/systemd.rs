//! The messages to systemd, for a service of `Type=notify`. Without `NOTIFY_SOCKET` nothing is sent.

use std::{
    ffi::OsStr,
    io,
    os::unix::{
        ffi::OsStrExt,
        net::{SocketAddr, UnixDatagram},
    },
};

use sisyphus_env::platform::abstract_socket;

/// The variable with the socket of the service manager.
const SOCKET: &str = "NOTIFY_SOCKET";

/// Reports that the start is complete.
pub(super) fn report_ready() {
    notify("READY=1\n");
}

/// Does the same for a node that has found no leader.
pub(super) fn report_leaderless() {
    if std::env::var_os(SOCKET).is_some() {
        tracing::info!("reporting the start to systemd without a leader");
        report_ready();
    }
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
