//! The configuration of the node, for administrators alone, since it names files and addresses.

use axum::{
    Json,
    extract::State,
    response::{IntoResponse, Response},
};

use super::{App, Settings};
use crate::listen::socket_path;

pub(super) async fn show(State(app): State<App>) -> Response {
    Json(with_listen_addresses(&app.settings)).into_response()
}

/// Returns the settings as programs of release 0.3 read them: with `host:port` or nothing in `listen`. The result still loads as a
/// file, and runs the same node.
fn with_listen_addresses(settings: &Settings) -> Settings {
    let mut shown = settings.clone().into_file_form();
    let listen = &mut shown.config.listen;
    for address in [&mut listen.client, &mut listen.peer, &mut listen.metrics] {
        // A Unix socket has no `host:port` that a program could use.
        address.take_if(|address| socket_path(address).is_some());
    }
    shown
}
