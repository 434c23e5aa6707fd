//! The request to stop, for commands that have something to finish.

use std::future::pending;

use tokio::signal::unix::{SignalKind, signal};

use crate::env::task::select;

/// Waits for Ctrl-C or SIGTERM. From the first call on, neither ends the process.
pub(super) async fn stop_requested() {
    select! {
        biased;
        () = received(SignalKind::interrupt()) => {}
        () = received(SignalKind::terminate()) => {}
    }
}

async fn received(kind: SignalKind) {
    match signal(kind) {
        Ok(mut signals) => _ = signals.recv().await,
        // Without a handler, the signal ends the process as usual.
        Err(_) => pending().await,
    }
}
