//! Connections to servers, encrypted if the endpoint's scheme is `https`.

use std::{error::Error, iter::successors};

use h2::Reason;
use tonic::{
    Status,
    transport::{self, Channel},
};

use super::ClientSecurity;
pub use crate::rpc::tls::TlsContext;
use crate::{rpc::tls, types::Endpoint};

/// Connects to `endpoint`. Errors: the cause in words.
pub(super) async fn open(
    endpoint: &Endpoint,
    security: &ClientSecurity,
    configure: impl Fn(transport::Endpoint) -> transport::Endpoint,
) -> Result<Channel, String> {
    tls::connect(endpoint, security.tls.as_ref(), configure).await
}

/// Returns true if a request has certainly not reached the server, because its connection was closing. A server that
/// stops gracefully does that to its connections.
pub fn was_not_sent(status: &Status) -> bool {
    let mut causes = successors(status.source(), |cause| (*cause).source());
    causes.any(|cause| match cause.downcast_ref::<h2::Error>() {
        // The stream is refused, or lies beyond the last one that the server's GOAWAY accepts (RFC 9113 §8.7).
        Some(error) if error.is_remote() => match error.reason() {
            Some(Reason::NO_ERROR) => error.is_go_away(),
            reason => reason == Some(Reason::REFUSED_STREAM),
        },
        _ => cause.downcast_ref().is_some_and(hyper::Error::is_canceled),
    })
}
