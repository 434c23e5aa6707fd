//! Connections in the simulated network, which are never encrypted: there can be no certificates.

pub use std::convert::Infallible as TlsContext;

use tonic::transport::{self, Channel};

use super::{ClientSecurity, error::root};
use crate::types::Endpoint;

/// Connects to `endpoint`. Errors: the cause in words.
pub(super) async fn open(
    endpoint: &Endpoint,
    _: &ClientSecurity,
    configure: impl Fn(transport::Endpoint) -> transport::Endpoint,
) -> Result<Channel, String> {
    let endpoint = transport::Endpoint::from_shared(endpoint.to_string());
    let endpoint = endpoint.map_err(|error| root(&error))?;
    let channel = configure(endpoint).connect().await;
    channel.map_err(|error| root(&error))
}

/// Returns false: a simulated connection does not close gracefully.
pub fn was_not_sent(_: &tonic::Status) -> bool {
    false
}
