//! The section `[api]`.

use serde::Deserialize;

use crate::config::ConfigError;

/// Behaviour of the protocols for clients.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ApiOptions {}

impl ApiOptions {
    /// Validates the section.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        Ok(())
    }
}
