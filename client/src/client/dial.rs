//! Connections to servers, encrypted if the endpoint's scheme is `https`.

use tonic::transport::{self, Channel};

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
