//! The configuration of the node, for administrators alone, since it names files and addresses.

use axum::{
    Json,
    extract::State,
    response::{IntoResponse, Response},
};

use super::App;

pub(super) async fn show(State(app): State<App>) -> Response {
    Json(&*app.settings).into_response()
}
