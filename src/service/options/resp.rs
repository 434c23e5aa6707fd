//! The section `[resp]`.

use serde::Deserialize;

use crate::{config::ConfigError, types::Endpoint};

/// The settings of the Redis protocol.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct RespOptions {
    /// The address for Redis clients; `None` if they are not served.
    pub listen: Option<String>,
    /// True if FLUSHDB and FLUSHALL may delete all keys.
    pub allow_flush: bool,
    /// True if any free port will do when that of `listen` is taken.
    #[serde(skip)]
    pub has_fallback: bool,
}

impl RespOptions {
    /// Validates the section.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        match &self.listen {
            Some(text) if text.contains("://") || !is_address(text) => Err(ConfigError::new(
                "resp.listen",
                format!("{text:?}"),
                "is not an address",
                "use --listen-resp HOST:PORT, for example 127.0.0.1:6379",
            )),
            None if self.allow_flush => Err(ConfigError::new(
                "resp.allow_flush",
                true,
                "has no effect without Redis clients",
                "set --listen-resp, or remove --resp-allow-flush",
            )),
            _ => Ok(()),
        }
    }
}

fn is_address(text: &str) -> bool {
    text.parse::<std::net::SocketAddr>().is_ok() || text.parse::<Endpoint>().is_ok()
}
